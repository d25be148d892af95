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

/// A number as it is shown, if its format makes it a percentage or gives it leading zeros.
fn show_number(cell: &Cell, format: &str) -> Option<String> {
    let Cell::Number(digits) = cell else { return None };
    if strip_literal_text(format).contains('%') {
        let percent: f64 = format!("{digits}e2").parse().ok()?;
        return Some(format!("{}%", write_number_label(&percent.to_string())));
    }
    let is_padded = format.len() > digits.len() && format.bytes().all(|byte| byte == b'0');
    (is_padded && digits.parse::<u64>().is_ok()).then(|| format!("{digits:0>width$}", width = format.len()))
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
    fn only_a_percent_sign_that_scales_is_a_part_of_the_value() {
        let cell = Cell::number(0.19);
        assert_eq!(show_number(&cell, "0.0%").as_deref(), Some("19%"));
        for code in ["0.00_%", r"0.00\%", r#"0.00"%""#] {
            assert_eq!(show_number(&cell, code), None, "{code}");
        }
    }
}
