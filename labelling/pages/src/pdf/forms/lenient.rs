//! How `data.rules` 5 and 6 check a form's texts and choices. Their stored runs must keep the same documents.

use super::{Appearance, find_owner, inherit_text, is_legible, read_appearance};
use hayro::hayro_syntax::object::{Array, Dict, Number};

pub(super) fn shows_value(field: &Dict, may_be_stale: bool) -> bool {
    let value = inherit_text(field, b"V");
    if value.trim().is_empty() || find_owner(field, b"V").get::<Number>(b"V").is_some() {
        return true;
    }
    match read_appearance(field) {
        Appearance::Missing => false,
        Appearance::Unknown => true,
        Appearance::Text(shown) => is_legible(&shown, &value) && (!may_be_stale || is_current(field, &shown, &value)),
    }
}

fn is_current(field: &Dict, shown: &str, value: &str) -> bool {
    let options = find_owner(field, b"Opt").get::<Array>(b"Opt");
    let has_named_options = options.as_ref().is_some_and(|options| options.filter_iter::<Array>().count() > 0);
    if has_named_options {
        return true;
    }
    if !find_owner(field, b"AA").is_empty() {
        return value.trim().parse::<f64>().is_err() || has_same_digits(shown, value);
    }
    let shown = keep_comparable(shown);
    let value = keep_comparable(value);
    shown == value || options.is_some() && shown.contains(&value)
}

fn keep_comparable(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.,".contains(c), "")
}

/// Compares the significant digits, as far as they are shown.
fn has_same_digits(shown: &str, value: &str) -> bool {
    let keep_significant =
        |number: &str| String::from_iter(number.chars().filter(char::is_ascii_digit).skip_while(|digit| *digit == '0'));
    let to_fraction = |number: &str| format!("0.{}0", keep_significant(number)).parse::<f64>().unwrap_or_default();
    let digits = keep_significant(shown).len().clamp(1, 15) as i32;
    (to_fraction(shown) - to_fraction(value)).abs() < 0.6 * 0.1_f64.powi(digits)
}
