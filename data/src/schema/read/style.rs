//! Tells apart the ways of writing that show where a number or a date comes from. Pure.

use crate::schema::SchemaField;

pub(super) const STYLES: usize = 3;
const CURRENCIES: [[&str; 2]; STYLES] = [["$", "USD"], ["€", "EUR"], ["£", "GBP"]];
const SEPARATORS: [char; STYLES] = ['.', '/', '-'];

/// The index of an amount's currency, or of the mark between a date's numbers. Other texts have no style.
pub(super) fn find_style(field: &SchemaField, text: &str) -> Option<usize> {
    if field.is_number() {
        return CURRENCIES.iter().position(|names| names.iter().any(|name| text.contains(name)));
    }
    let from_first_digit = &text[text.find(char::is_numeric)?..];
    let separator = from_first_digit.chars().find(|c| !c.is_numeric())?;
    SEPARATORS.iter().position(|mark| *mark == separator)
}
