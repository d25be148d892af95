//! Tells a form's formatted value from an earlier one, without running the script that formats it. Pure.

use quorum_data::schema::read_month;

use super::times::{has_time, may_share_times, strip_times};

/// `script` is the text of the field's format script, of which only Acrobat's own functions are understood.
pub(super) fn may_be_formatted_from(shown: &str, value: &str, script: &str) -> bool {
    if value.is_empty() {
        // A script may show a hint or a zero.
        return is_zero(shown);
    }
    if shown == value {
        return true;
    }
    let is_date = script.contains("AFDate");
    let has_named_month = is_date && find_named_month(shown).is_some() && !list_parts(value).is_empty();
    if !has_named_month && (keep_digits(shown).is_empty() || keep_digits(value).is_empty()) {
        return keep_comparable(shown).eq_ignore_ascii_case(&keep_comparable(value));
    }
    let shown = &strip_currency(shown, script);
    if !may_share_sign(shown, value, script) || !may_share_symbols(shown, value) {
        return false;
    }
    let decimals = find_argument(script, "AFNumber_Format", 0).and_then(|decimals| decimals.parse().ok());
    if let Ok(number) = value.parse::<f64>()
        && number.is_finite()
    {
        if script.contains("AFPercent_Format") && shown.contains('%') {
            // This format shows a stored 5 as 500%, and never as 5%.
            return is_rounded_from(&shown.replace('%', ""), decimals, 100.0 * number);
        }
        let without_power = shown.trim_end().trim_end_matches("m2").trim_end_matches("m3");
        return is_rounded_from(without_power, decimals, number);
    }
    if !may_share_month(shown, value, script) || !may_share_times(shown, value) {
        return false;
    }
    let stores_date = find_month(&strip_times(value), true).is_some();
    // A date's format may add a weekday, and a stored date may have a `th` or a zone.
    let may_differ_in_letters = is_date && stores_date;
    if !may_differ_in_letters && !may_share_letters(shown, value) {
        return false;
    }
    if has_time(shown) && list_parts(shown).is_empty() {
        // A format may show only the time of a date.
        return has_time(value) && (stores_date || list_parts(value).is_empty());
    }
    let has_grouped_digits = value.split(',').skip(1).any(|rest| rest.starts_with(char::is_numeric));
    let is_amount = decimals.is_some() || has_grouped_digits && !is_date;
    let may_be_date = !is_amount && (is_date || stores_date);
    may_share_amount(shown, decimals, value) || may_be_date && may_share_date(shown, value)
}

/// For a stored `value` with separators, which may be read in several ways.
fn may_share_amount(shown: &str, decimals: Option<i32>, value: &str) -> bool {
    let mut amounts = list_decimals(value).into_iter().map(|decimals| read_number(value, decimals));
    amounts.any(|amount| is_rounded_from(shown, decimals, amount))
}

/// A format may reorder the parts of a date, and add some or leave some out.
fn may_share_date(shown: &str, value: &str) -> bool {
    let find_year =
        |date: &str| date.split(|c: char| !c.is_ascii_digit()).find(|part| part.len() == 4)?.parse::<u32>().ok();
    if find_year(shown).zip(find_year(value)).is_some_and(|(shown, stored)| shown != stored) {
        return false;
    }
    let shown_parts = list_parts(shown);
    let stored_parts = list_parts(value);
    // A date has only three parts, so more belong to a second date.
    let has_second_date = shown_parts.len().abs_diff(stored_parts.len()) >= 3;
    if shown_parts.is_empty() || stored_parts.is_empty() || has_second_date {
        return false;
    }
    has_all(&shown_parts, &stored_parts) || has_all(&stored_parts, &shown_parts)
}

/// A currency or a unit may have digits and dashes of its own.
fn strip_currency(shown: &str, script: &str) -> String {
    let currency =
        script.split_once("AFNumber_Format").and_then(|(_, call)| call.split('"').nth(1)).unwrap_or_default();
    shown.strip_suffix(currency).map_or_else(|| shown.replacen(currency, "", 1), str::to_owned)
}

/// Keeps the characters that all usual encodings share. Quotes and question marks may stand in for other characters.
pub(super) fn keep_comparable(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_graphic() || "'\"`?".contains(c), "")
}

/// The letters of a text, without those of its times and months.
fn keep_other_letters(text: &str) -> String {
    let text = strip_times(text);
    let words = text.split(|c: char| !c.is_alphabetic());
    let other_words = String::from_iter(words.filter(|word| read_month(word).is_none()));
    other_words.replace(|c: char| !c.is_ascii(), "").to_lowercase()
}

/// A format may add a unit or drop one, but does not replace it.
fn may_share_letters(shown: &str, value: &str) -> bool {
    let shown_letters = keep_other_letters(shown);
    let stored_letters = keep_other_letters(value);
    shown_letters.is_empty() || stored_letters.is_empty() || shown_letters == stored_letters
}

/// A format may add or drop the symbol of a unit, but leaves that of a bound alone.
fn may_share_symbols(shown: &str, value: &str) -> bool {
    let keep = |text: &str, symbols: &str| text.replace(|c: char| !symbols.contains(c), "");
    let shown_units = keep(shown, "$%");
    let stored_units = keep(value, "$%");
    let may_share_units = shown_units.is_empty() || stored_units.is_empty() || shown_units == stored_units;
    may_share_units && keep(shown, "<>") == keep(value, "<>")
}

/// The argument with this index, if the script calls the function.
fn find_argument<'a>(script: &'a str, function: &str, index: usize) -> Option<&'a str> {
    let (_, call) = script.split_once(function)?;
    let argument = call.split(',').nth(index)?;
    Some(argument.trim_matches([' ', '(', '"', '\'']))
}

fn is_zero(text: &str) -> bool {
    keep_digits(text).trim_matches('0').is_empty()
}

fn is_negative(text: &str) -> bool {
    let mut around_digits = text.split(|c: char| c.is_ascii_digit());
    let before = around_digits.next().unwrap_or_default();
    let after = around_digits.next_back().unwrap_or_default();
    // A hyphen after a letter belongs to a code, such as `INV-12`.
    let has_minus = before.split_once('-').is_some_and(|(start, _)| !start.ends_with(char::is_alphabetic));
    has_minus || after.split(' ').next() == Some("-") || before.contains('(') && after.contains(')')
}

fn may_share_sign(shown: &str, value: &str, script: &str) -> bool {
    let shows_sign_by_colour = find_argument(script, "AFNumber_Format", 2) == Some("1") || script.contains("color");
    is_zero(shown) || is_negative(shown) == is_negative(value) || is_negative(value) && shows_sign_by_colour
}

/// A viewer reads a stored date in the order in which it shows it.
fn may_share_month(shown: &str, value: &str, script: &str) -> bool {
    let agree = |is_month_first: bool| {
        let months = find_month(shown, is_month_first).zip(find_month(value, is_month_first));
        months.is_none_or(|(shown, stored)| shown == stored)
    };
    let Some((_, call)) = script.split_once("AFDate_FormatEx") else { return agree(true) || agree(false) };
    let without_weekday = call.replace("dddd", "").replace("ddd", "");
    agree(without_weekday.matches(['d', 'm']).next() == Some("m"))
}

fn find_named_month(date: &str) -> Option<u32> {
    date.split(|c: char| !c.is_alphabetic()).filter_map(read_month).next_back()
}

fn find_month(date: &str, is_month_first: bool) -> Option<u32> {
    if let Some(digits) = date.strip_prefix("D:") {
        return digits.get(4..6)?.parse().ok();
    }
    if let Some(named) = find_named_month(date) {
        return Some(named);
    }
    let parts = Vec::from_iter(date.split(['-', '/', '.']).map(|part| part.trim().parse::<u32>().ok()));
    let [Some(first), Some(second @ 1..=31), _, ..] = parts[..] else { return None };
    Some(if first <= 12 && (is_month_first || second > 12) { first } else { second })
}

fn keep_digits(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_digit(), "")
}

fn read_number(text: &str, decimals: i32) -> f64 {
    keep_digits(text).parse::<f64>().unwrap_or_default() / 10_f64.powi(decimals)
}

/// How many of a text's digits may be decimals.
fn list_decimals(text: &str) -> Vec<i32> {
    let number = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let Some(point) = number.rfind(['.', ',']) else { return vec![0] };
    let whole = number[..point].trim_start_matches(|c: char| !c.is_ascii_digit());
    let decimals = keep_digits(&number[point..]).len() as i32;
    if whole.contains(&number[point..=point]) {
        vec![0]
    } else if decimals < 3 && !whole.is_empty() {
        vec![decimals]
    } else {
        vec![0, decimals]
    }
}

/// Signs are not compared. `decimals` are those that the format shows, if it states them.
fn is_rounded_from(shown: &str, decimals: Option<i32>, value: f64) -> bool {
    let fits = |value: f64, decimals| (read_number(shown, decimals) - value.abs()).abs() < 0.6 / 10_f64.powi(decimals);
    let is_percentage = shown.contains('%');
    let mut readings = list_decimals(shown);
    // A program that fills the form may show a number without its format.
    if let Some(stated) = decimals.filter(|stated| readings.contains(stated)) {
        readings = vec![stated];
    }
    readings.into_iter().any(|decimals| fits(value, decimals) || is_percentage && fits(100.0 * value, decimals))
}

/// The numbers of a date without its time of day, with its month as a number and a year of two digits.
fn list_parts(text: &str) -> Vec<u64> {
    // PDF's own dates have no separators.
    if let Some(date) = text.strip_prefix("D:") {
        return (2..8).step_by(2).filter_map(|at| date.get(at..at + 2)?.parse().ok()).collect();
    }
    let shorten = |number: u64| if (1900..2100).contains(&number) { number % 100 } else { number };
    let date = strip_times(text);
    let numbers = date.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok());
    numbers.map(shorten).chain(find_named_month(text).map(u64::from)).collect()
}

fn has_all(parts: &[u64], wanted: &[u64]) -> bool {
    let count = |list: &[u64], number: &u64| list.iter().filter(|other| *other == number).count();
    wanted.iter().all(|number| count(parts, number) >= count(wanted, number))
}

#[cfg(test)]
mod tests {
    use super::may_be_formatted_from;

    #[test]
    fn a_format_changes_no_value() {
        for (shown, current, other) in [
            ("100.00", "99.996", "1000"),
            ("100.00", "100", "10000"),
            ("100.00", "100,0", ""),
            ("$0.00", "", "5"),
            ("(1.234,50)", "-1234.5", "123.45"),
            ("Fr. 1,235.-", "1,234.56", "12350"),
            ("19.0%", "0.19", "1.9"),
            ("555.123.4567", "5551234567", "5551234568"),
            ("(555) 123-4567", "555 1234567", "555-123-4568"),
            ("555-123-4567", "555.123.4567", "123-555-4567"),
            ("01/01/2020", "2020-1-1", "01/03/2020"),
            ("Mar 15, 25", "03/15/2025", "03/15/2024"),
            ("15.03.2025", "March 15, 2025", "16.03.2025"),
            ("15.03.2025", "D:20250315", "D:20250316"),
            ("15-Mar", "15 March", "15-Apr"),
            ("5.0%", "5%", "$5"),
            ("<5.0 mg", "<5 mg", ">5 mg"),
            ("<5.0", "<5", "5"),
            ("A+", "a+", "A-"),
            ("SET OF 4", "Set of 4", "May of 4"),
            ("12.50 m2", "12.5", "12.6"),
            ("2:30 pm", "14:30", "15:30"),
        ] {
            assert!(may_be_formatted_from(shown, current, ""), "{shown} {current}");
            assert!(!may_be_formatted_from(shown, other, ""), "{shown} {other}");
        }
    }

    #[test]
    fn a_format_keeps_every_time_that_it_shows() {
        for (shown, current, other) in [
            ("08:00:10", "8:00:10", "08:00:30"),
            ("08:00:10", "8:00:10 a.m.", "08:00"),
            ("08:00:00", "8:00", "08:00:01"),
            ("08:00", "08:00:30", "08:00-17:00"),
            ("08:00", "8:00 Uhr", "08:00-17"),
            ("08:00", "8:00 a. m.", "8:00 p. m."),
            ("9 am", "09:00", "09:30"),
            ("12:05 am", "00:05", "12:05"),
            ("12:05 PM", "12:05", "00:05"),
            ("08:00-17:00", "8:00 to 17:00", "08:00-16:00"),
            ("08:00-17:00", "8 am - 5 pm", "08:00"),
            ("Mon 08:00", "mon 8:00", "Tue 08:00"),
            ("300:15", "300:15:00", "400:15"),
            ("08:00:10.25", "8:00:10.25", "08:00:10.75"),
            ("14:30:10", "D:20250315143010+01'00'", "D:20250315143011"),
            ("14:30", "2025-03-15T14:30:00-05:00", "2025-03-15T05:00:00+14:30"),
            ("15.03.2025 14:30", "2025-03-15T14:30:00+01:00", "2025-03-16T14:30:00+01:00"),
            ("15.03.2025 14:30 +01:00", "2025-03-15T14:30:00+01:00", "2025-03-15T14:30:00-01:00"),
            ("15.03.2025 14:30", "15.3.25 2:30pm", "15.03.2025"),
            ("15.03.2025 00:00", "2025-03-15", "00:00"),
            ("15.03.2025", "2025-03-15 14:30", "2025-03-14 15:30"),
        ] {
            assert!(may_be_formatted_from(shown, current, ""), "{shown} {current}");
            assert!(!may_be_formatted_from(shown, other, ""), "{shown} {other}");
        }
    }

    #[test]
    fn a_format_keeps_signs_months_hours_and_letters() {
        for (script, shown, current, other) in [
            ("", "03/04/2025", "3/4/25", "04/03/2025"),
            ("", "15.03.2025", "03/15/2025", "03/16/2025"),
            ("AFDate_FormatEx(\"dd.mm.yyyy\");", "03.04.2025", "2025-04-03", "2025-03-04"),
            ("AFDate_FormatEx(\"mmm d, yyyy\");", "Mar 4, 2025", "03/04/2025", "04/03/2025"),
            ("AFNumber_Format(2, 0, 0, 0)", "5.00", "5", "-5"),
            ("AFNumber_Format(2, 0, 0, 0)", "-$5.00", "-5", "5"),
            ("AFNumber_Format(2, 0, 1, 0)", "5.00", "-5", "-6"),
            ("AFPercent_Format(2, 0)", "5.00%", "0.05", "5"),
            ("", "(5,50)", "-5,5", "5,5"),
            ("AFNumber_Format(2, 0, 0, 0, \"CHF\", true)", "CHF-5.00", "-5", "5"),
            ("AFNumber_Format(0, 0, 0, 0, \" t CO2\", false)", "1,000 t CO2", "1000", "1"),
            ("AFDate_FormatEx(\"dddd, mmmm d, yyyy\")", "Monday, March 3, 2025", "3/3/2025", "3/14/2025"),
            ("", "250.00", "250,0", "1,250.00"),
            ("AFDate_Format(3)", "03/14/2025", "March 14,2025", "03/14/1925"),
            ("AFDate_FormatEx('mmmm')", "March", "03/14/2025", "04/03/2025"),
            ("", "SMITH", "Smith", "Jones"),
            ("", "8:00 am", "08:00", "8:00 pm"),
            ("", "08:00", "8 am", "9 am"),
            ("", "20:00", "8PM", "03/14/2025"),
            ("", "14:30", "D:20250315143000", "D:20250315153000"),
            ("", "INV-12", "12", "13"),
            ("", "INV-12", "inv-12", "CRN-12"),
            ("", "Approved 15 Mar 2025", "Approved 15 March 2025", "Rejected 15 March 2025"),
            ("", "SET OF 4 CHAIRS", "Set of 4 chairs", "Set of 4 tables"),
            ("", "03/15/2025", "3/15/25", "03/15/2025 - 03/20/2025"),
            ("AFDate_FormatEx('ddd, d mmm')", "Sat, 15 Mar", "March 15th", "March 16th"),
        ] {
            assert!(may_be_formatted_from(shown, current, script), "{shown} {current}");
            assert!(!may_be_formatted_from(shown, other, script), "{shown} {other}");
        }
    }
}
