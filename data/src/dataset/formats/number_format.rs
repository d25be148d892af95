//! What the number format of a workbook's cell, such as `0.0%`, adds to its value. Pure.

use crate::dataset::cells::Cell;
use crate::schema::write_number_label;
use calamine::DataRef;
use std::cmp::Ordering;

const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// A cell as it is shown, if its format is a part of its value.
pub(super) fn show_cell(stored: &DataRef, cell: &Cell, format: &str) -> Option<String> {
    match stored {
        DataRef::DateTime(_) | DataRef::DateTimeIso(_) => show_day(cell.as_str()?, format),
        _ => show_number(cell, format),
    }
}

/// A day in ISO form as it is shown, if its format adds midnight to it, or hides a part that nobody may have typed.
/// A spreadsheet completes `March 2024` with the first day, and `4 March` with the current year.
fn show_day(date: &str, format: &str) -> Option<String> {
    let parts: Vec<usize> = date.split('-').map(|part| part.parse().ok()).collect::<Option<_>>()?;
    let [year, month, day] = parts[..] else { return None };
    let month = MONTHS.get(month.checked_sub(1)?)?;
    let sections = split_sections(format);
    let codes = &sections.first()?.codes;
    // `e` and `b` are the years of an era and of the Buddhist calendar.
    let has_year = codes.contains(['y', 'e', 'b']);
    if codes.contains('h') {
        Some(format!("{date} 00:00"))
    } else if codes == "general" {
        None
    } else if has_year {
        (day == 1 && !codes.contains('d')).then(|| format!("{month} {year}"))
    } else {
        codes.contains('m').then(|| format!("{day} {month}"))
    }
}

/// A number as it is shown, if its format makes it a percentage, or a code such as `00123` or `02134-1234`.
fn show_number(cell: &Cell, format: &str) -> Option<String> {
    let Cell::Number(digits) = cell else { return None };
    let sections = split_sections(format);
    let section = select_section(&sections, digits.parse().ok()?)?;
    if section.codes.contains('%') {
        let percent: f64 = format!("{digits}e2").parse().ok()?;
        return Some(format!("{}%", write_number_label(&percent.to_string())));
    }
    let mask = &section.mask;
    let places = mask.matches('0').count();
    let has_groups = mask.contains("0-0") && mask.chars().all(|c| "0-() ".contains(c));
    let is_code = if has_groups { places >= digits.len() } else { places == mask.len() && places > digits.len() };
    if !is_code || digits.parse::<u64>().is_err() {
        return None;
    }
    let padded = format!("{digits:0>places$}");
    let mut padded = padded.chars();
    mask.chars().map(|c| if c == '0' { padded.next() } else { Some(c) }).collect()
}

/// Whether a format shows a number as a percentage, a date or a time.
#[doc(hidden)]
pub fn shows_percentage_or_date(format: &str) -> bool {
    split_sections(format).iter().any(|section| section.codes.contains(['%', 'y', 'm', 'd', 'h', 's']))
}

/// The part of a format between two semicolons, which serves some of the numbers.
#[derive(Default)]
struct Section {
    /// The characters that say how the number is shown, in lower case.
    codes: String,
    /// The same with the literal text among them.
    mask: String,
    /// The numbers that it serves, such as `<=99`, if it names them.
    condition: Option<String>,
}

fn split_sections(format: &str) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut section = Section::default();
    let mut letters = format.chars().map(|letter| letter.to_ascii_lowercase());
    while let Some(letter) = letters.next() {
        match letter {
            ';' => sections.push(std::mem::take(&mut section)),
            '_' | '*' => _ = letters.next(),
            '\\' => section.mask.extend(letters.next()),
            '"' => section.mask.extend(letters.by_ref().take_while(|letter| *letter != '"')),
            '[' => {
                // Brackets hold a colour, a condition or a currency, or the unit of a duration.
                let inside = String::from_iter(letters.by_ref().take_while(|letter| *letter != ']'));
                if inside.starts_with(['<', '>', '=']) {
                    section.condition = Some(inside);
                } else if inside.chars().all(|letter| matches!(letter, 'h' | 'm' | 's')) {
                    section.codes += &inside;
                }
            }
            _ => {
                section.codes.push(letter);
                section.mask.push(letter);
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
    Some(section).filter(shows_digits).or_else(|| numeric.into_iter().find(shows_digits))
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
            assert_eq!(show_number(&Cell::number(number), code).as_deref(), shown, "{number} as {code}");
        }
    }

    #[test]
    fn a_date_lacks_what_a_spreadsheet_may_have_filled_in() {
        let cases = [
            ("2024-03-01", "mmm-yy", Some("Mar 2024")),
            ("2024-03-01", r#"[$-C0A]mmmm" de "yyyy;@"#, Some("Mar 2024")),
            ("2024-03-15", "mmm-yy", None),
            ("2024-03-04", "d-mmm", Some("4 Mar")),
            ("2024-03-01", "DD.MM.YY", None),
            ("2024-03-01", "General", None),
            ("2024-03-01", "m/d/yy h:mm", Some("2024-03-01 00:00")),
            ("2024-03-01 09:30", "mmm-yy", None),
        ];
        for (date, code, shown) in cases {
            assert_eq!(show_day(date, code).as_deref(), shown, "{date} as {code}");
        }
    }

    #[test]
    fn a_code_keeps_its_zeros_and_dashes() {
        assert_eq!(show_number(&Cell::number(21_341_234), r"00000\-0000").as_deref(), Some("02134-1234"));
        assert_eq!(show_number(&Cell::number(123), "00000").as_deref(), Some("00123"));
        assert_eq!(show_number(&Cell::number(123), "0"), None);
    }

    #[test]
    fn only_a_percent_sign_that_scales_is_a_part_of_the_value() {
        let cell = Cell::number(0.19);
        assert_eq!(show_number(&cell, "0.0%").as_deref(), Some("19%"));
        for code in ["0.00_%", r"0.00\%", r#"0.00"%""#] {
            assert_eq!(show_number(&cell, code), None, "{code}");
        }
    }
}
