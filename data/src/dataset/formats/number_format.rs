//! What the number format of a workbook's cell, such as `0.0%`, adds to its value. Pure.

use crate::dataset::cells::Cell;
use crate::schema::write_number_label;
use calamine::DataRef;

/// A cell as it is shown, if its format is a part of its value.
pub(super) fn show_cell(stored: &DataRef, cell: &Cell, format: &str) -> Option<String> {
    match (stored, cell.as_str()) {
        (DataRef::DateTime(_), Some(day)) if !day.contains(':') && format.contains(':') => Some(format!("{day} 00:00")),
        _ => show_number(cell, format),
    }
}

/// A number as it is shown, if its format makes it a percentage, or a code such as `00123` or `02134-1234`.
fn show_number(cell: &Cell, format: &str) -> Option<String> {
    let Cell::Number(digits) = cell else { return None };
    if strip_literal_text(format).contains('%') {
        let percent: f64 = format!("{digits}e2").parse().ok()?;
        return Some(format!("{}%", write_number_label(&percent.to_string())));
    }
    let mask = format.replace(['\\', '"'], "");
    let places = mask.matches('0').count();
    let has_groups = mask.contains("0-0") && mask.chars().all(|c| "0-() ".contains(c));
    let is_code = if has_groups { places >= digits.len() } else { places == format.len() && places > digits.len() };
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
    strip_literal_text(format).contains(['%', 'y', 'm', 'd', 'h', 's'])
}

/// The characters of a format that say how the number is shown, in lower case.
fn strip_literal_text(format: &str) -> String {
    let mut codes = String::new();
    let mut letters = format.chars().map(|letter| letter.to_ascii_lowercase());
    while let Some(letter) = letters.next() {
        match letter {
            '\\' | '_' | '*' => _ = letters.next(),
            '"' => _ = letters.find(|letter| *letter == '"'),
            '[' => {
                // Brackets hold a colour, a condition or a currency, or the unit of a duration.
                let inside = String::from_iter(letters.by_ref().take_while(|letter| *letter != ']'));
                if inside.chars().all(|letter| matches!(letter, 'h' | 'm' | 's')) {
                    codes += &inside;
                }
            }
            _ => codes.push(letter),
        }
    }
    codes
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
