//! What the number format of a workbook's cell, such as `0.0%`, adds to its value. Pure.

use crate::dataset::cells::Cell;
use crate::schema::{PARTLY_HIDDEN, write_number_label};
use calamine::{DataRef, NumberFormat};
use std::cmp::Ordering;

/// Stands for the code `0`, to tell it from a zero in literal text.
const PLACE: char = '\0';
/// The same for the code `#`, which shows no leading zero.
const OPTIONAL_PLACE: char = '\u{1}';
/// The same for the code `@`, which shows the cell's text.
const TEXT_PLACE: char = '\u{2}';

/// A cell whose format is a part of its value, as it is shown.
pub(super) struct ShownCell {
    pub text: String,
    /// Whether it is a number that is shown as a code. Its marks, as in `Rs-12`, would change it as an amount.
    pub is_code: bool,
}

pub(super) fn show_cell(stored: &DataRef, cell: &Cell, format: &NumberFormat) -> Option<ShownCell> {
    match stored {
        DataRef::DateTime(_) | DataRef::DateTimeIso(_) => {
            show_date(cell.as_str()?, find_date_code(format)).map(|text| ShownCell { text, is_code: false })
        }
        _ => show_number(cell, &format.format_code),
    }
}

/// A built-in East Asian format has no code, and depends on the spreadsheet's language. Of those that Excel gives a
/// typed date, this is the one that shows least.
fn find_date_code(format: &NumberFormat) -> &str {
    match (format.format_code.as_str(), format.format_id) {
        ("General", Some(34 | 52 | 55 | 57)) => "yyyy-mm",
        ("General", Some(32 | 33 | 35 | 53 | 56 | 58)) => "mm-dd",
        ("General", _) => "yyyy-mm-dd",
        (code, _) => code,
    }
}

/// A date in ISO form as it is shown, if its format adds midnight to it, or hides a part that nobody may have typed.
/// A spreadsheet completes `March 2024` with the first day, and `4 March` with the current year.
fn show_date(date: &str, format: &str) -> Option<String> {
    let (_, day_and_time) = date.rsplit_once('-')?;
    let sections = split_sections(format);
    let codes = &sections.first()?.codes;
    // `e` and `b` are the years of an era and of the Buddhist calendar, and `ddd` is the day of the week.
    let has_year = codes.contains(['y', 'e', 'b']);
    let has_day = codes.split(|letter| letter != 'd').any(|run| matches!(run, "d" | "dd"));
    if !has_year || !has_day && day_and_time == "01" {
        return Some(format!("{date}{PARTLY_HIDDEN}"));
    }
    (codes.contains('h') && !date.contains(':')).then(|| format!("{date} 00:00"))
}

/// A number as it is shown, if its format makes it a percentage or a code.
fn show_number(cell: &Cell, format: &str) -> Option<ShownCell> {
    let Cell::Number(digits) = cell else { return None };
    let sections = split_sections(format);
    let section = select_section(&sections, digits.parse().ok()?)?;
    if section.codes.contains('%') {
        let percent: f64 = format!("{digits}e2").parse().ok()?;
        return Some(ShownCell { text: format!("{}%", write_number_label(&percent.to_string())), is_code: false });
    }
    show_code(digits, section).map(|text| ShownCell { text, is_code: true })
}

/// A cell under a format that counts only in a text, such as `"INV-"@`, `###-####` or `0.00`. No digit is lost.
pub(super) fn show_as_text(cell: &Cell, format: &str) -> Option<String> {
    let sections = split_sections(format);
    if let [only] = &sections[..]
        && only.codes.contains('@')
    {
        return (only.mask.trim().len() > 1).then_some(only.mask.replace(TEXT_PLACE, cell.as_str()?));
    }
    let Cell::Number(digits) = cell else { return None };
    if let Some(zeros) = format.strip_prefix("0.").filter(|zeros| zeros.bytes().all(|code| code == b'0')) {
        let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
        let padding = zeros.get(decimals.len()..).filter(|padding| !padding.is_empty())?;
        return Some(format!("{whole}.{decimals}{padding}"));
    }
    let section = select_section(&sections, digits.parse().ok()?)?;
    let place = PLACE.to_string();
    let unused = section.mask.matches([PLACE, OPTIONAL_PLACE]).count().saturating_sub(digits.len());
    let mut mask = section.mask.replacen(OPTIONAL_PLACE, "", unused).replace(OPTIONAL_PLACE, &place);
    if section.codes.contains("general") {
        let (before, after) = mask.rsplit_once("General")?;
        mask = format!("{before}{place}{after}");
    }
    let codes = section.codes.replace("general", "0").replace('#', "0");
    show_code(digits, &Section { codes, mask, condition: None })
}

/// A whole number as a code such as `00123`, `02134-1234` or `INV-0012`.
fn show_code(digits: &str, section: &Section) -> Option<String> {
    let mask = &section.mask;
    let places = mask.matches(PLACE).count();
    let has_text = places > 0 && places < mask.trim().len();
    let is_padded = places > digits.len();
    let has_other_codes = section.codes.contains(|code| !"0-/() ".contains(code));
    let is_fraction = section.codes.contains("0/0");
    if !(has_text || is_padded) || has_other_codes || is_fraction || digits.parse::<u64>().is_err() {
        return None;
    }
    // The first place takes the digits for which there is no other.
    let first_place = PLACE.to_string().repeat(1 + digits.len().saturating_sub(places));
    let padded = format!("{digits:0>places$}");
    let mut padded = padded.chars();
    mask.replacen(PLACE, &first_place, 1).chars().map(|c| if c == PLACE { padded.next() } else { Some(c) }).collect()
}

/// Whether a format shows a number as a percentage, a date or a time.
pub fn shows_percentage_or_date(format: &str) -> bool {
    split_sections(format).iter().any(|section| section.codes.contains(['%', 'y', 'm', 'd', 'h', 's']))
}

/// The part of a format between two semicolons, which serves some of the numbers.
#[derive(Default)]
struct Section {
    /// The characters that say how the number is shown, in lower case.
    codes: String,
    /// The same with the literal text among them, and with a [`PLACE`] for each digit.
    mask: String,
    /// The numbers that it serves, such as `<=99`, if it names them.
    condition: Option<String>,
}

fn split_sections(format: &str) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut section = Section::default();
    let mut letters = format.chars();
    while let Some(letter) = letters.next() {
        match letter {
            ';' => sections.push(std::mem::take(&mut section)),
            '_' | '*' => _ = letters.next(),
            '\\' => section.mask.extend(letters.next()),
            '"' => section.mask.extend(letters.by_ref().take_while(|letter| *letter != '"')),
            '[' => {
                // Brackets hold a colour, a condition or a currency, or the unit of a duration.
                let inside = String::from_iter(letters.by_ref().take_while(|letter| *letter != ']')).to_lowercase();
                if inside.starts_with(['<', '>', '=']) {
                    section.condition = Some(inside);
                } else if inside.chars().all(|letter| matches!(letter, 'h' | 'm' | 's')) {
                    section.codes += &inside;
                }
            }
            // After a zero, as in the `0#" "##` of a telephone number, each digit is always shown.
            '#' if section.codes.starts_with('0') => {
                section.codes.push('0');
                section.mask.push(PLACE);
            }
            '@' => {
                section.codes.push(letter);
                section.mask.push(TEXT_PLACE);
            }
            '#' => {
                section.codes.push(letter);
                section.mask.push(OPTIONAL_PLACE);
            }
            _ => {
                section.codes.push(letter.to_ascii_lowercase());
                section.mask.push(if letter == '0' { PLACE } else { letter });
            }
        }
    }
    sections.push(section);
    sections
}

/// The section that shows a number. Without conditions, they are for positive numbers, negative ones and zero.
fn select_section(sections: &[Section], number: f64) -> Option<&Section> {
    let numeric = Vec::from_iter(sections.iter().take(3).filter(|section| !section.codes.contains('@')));
    let serves = |at: &usize| match &numeric[*at].condition {
        Some(condition) => meets_condition(number, condition),
        None if at + 1 == numeric.len() => true,
        None if *at == 0 => number > 0.0 || number == 0.0 && numeric.len() == 2,
        None => number < 0.0,
    };
    let section = numeric[(0..numeric.len()).find(serves)?];
    // A section that hides its numbers, as in `0%;;`, leaves them what they are.
    let shows_digits =
        |section: &&Section| section.codes.contains(['0', '#', '?']) || section.codes.contains("general");
    Some(section)
        .filter(shows_digits)
        .or_else(|| numeric.into_iter().find(|other| other.condition.is_none() && shows_digits(other)))
}

fn meets_condition(number: f64, condition: &str) -> bool {
    let limit = condition.trim_start_matches(['<', '>', '=']).trim().parse::<f64>();
    match limit.ok().and_then(|limit| number.partial_cmp(&limit)) {
        Some(Ordering::Less) => condition.contains('<'),
        Some(Ordering::Equal) => condition.contains('='),
        Some(Ordering::Greater) => condition.contains('>'),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show_text(cell: &Cell, format: &str) -> Option<String> {
        show_number(cell, format).map(|shown| shown.text)
    }

    #[test]
    fn literal_text_makes_no_percentage_or_date() {
        for code in ["0.0%", r"DD\.MM\.YY", "[$-407]mmmm", "[h]", r#""x"0%"#] {
            assert!(shows_percentage_or_date(code), "{code}");
        }
        for code in ["General", "0.00E+00", r#"0" days""#, r"0\%", "[Red]0.00_m", "#,##0.00 [$USD]"] {
            assert!(!shows_percentage_or_date(code), "{code}");
        }
    }

    #[test]
    fn a_number_is_shown_by_its_own_section() {
        let cases = [
            (19.0, "[<1]0%;0", None),
            (19.0, "[<1]0%;;", None),
            (12.0, r#""INV-2020-"0000"#, Some("INV-2020-0012")),
            (123.0, r#""No. "00"#, Some("No. 123")),
            (12.0, r#""2024-"0000"#, Some("2024-0012")),
            (12.0, r#""INV"/0000"-A""#, Some("INV/0012-A")),
            (61_234.0, r###"0#" "##" "##"###, Some("06 12 34")),
            (12.0, "0.##", None),
            (12.0, "0/00", None),
            (12.0, r#""INV-"0"#, Some("INV-12")),
            (0.19, "[<1]0%;0", Some("19%")),
            (0.19, "[>=1]General;0%", Some("19%")),
            (1.0, "[>=1]General;0%", None),
            (-0.5, "0%;[Red]-0.0", None),
            (-0.5, "0%;@", Some("-50%")),
            (-0.5, "0%;;", Some("-50%")),
            (0.5, r#""a;b"0%"#, Some("50%")),
            (2134.0, r"[<=99999]00000;00000\-0000", Some("02134")),
            (21_341_234.0, r"[<=99999]00000;00000\-0000", Some("02134-1234")),
        ];
        for (number, code, shown) in cases {
            assert_eq!(show_text(&Cell::number(number), code).as_deref(), shown, "{number} as {code}");
        }
    }

    #[test]
    fn a_date_is_marked_if_a_spreadsheet_may_have_completed_it() {
        let cases = [
            ("2024-03-01", "mmm-yy", Some(PARTLY_HIDDEN)),
            ("2024-03-01", r#"[$-C0A]ddd mmmm" de "yyyy;@"#, Some(PARTLY_HIDDEN)),
            ("2024-03-04", "d-mmm", Some(PARTLY_HIDDEN)),
            ("2024-03-04 09:30", "d-mmm h:mm", Some(PARTLY_HIDDEN)),
            ("2024-03-15", "mmm-yy", None),
            ("2024-03-01", "DD.MM.YY", None),
            ("09:30", "h:mm", None),
            ("2024-03-01", "m/d/yy h:mm", Some(" 00:00")),
        ];
        for (date, code, ending) in cases {
            assert_eq!(show_date(date, code), ending.map(|ending| format!("{date}{ending}")), "{code}");
        }
    }

    #[test]
    fn a_code_keeps_its_zeros_and_dashes() {
        assert_eq!(show_text(&Cell::number(21_341_234), r"00000\-0000").as_deref(), Some("02134-1234"));
        assert_eq!(show_text(&Cell::number(123), "00000").as_deref(), Some("00123"));
        assert_eq!(show_text(&Cell::number(123), "0"), None);
    }

    #[test]
    fn a_text_is_shown_with_the_words_around_it() {
        let cell = Cell::Text("12".into());
        assert_eq!(show_as_text(&cell, r#""INV-"@"#).as_deref(), Some("INV-12"));
        assert_eq!(show_as_text(&cell, r#"@"@shop""#).as_deref(), Some("12@shop"));
        assert_eq!(show_as_text(&cell, "_(@_)"), None);
    }

    #[test]
    fn only_a_percent_sign_that_scales_is_a_part_of_the_value() {
        let cell = Cell::number(0.19);
        assert_eq!(show_text(&cell, "0.0%").as_deref(), Some("19%"));
        for code in ["0.00_%", r"0.00\%", r#"0.00"%""#] {
            assert_eq!(show_text(&cell, code), None, "{code}");
        }
    }
}
