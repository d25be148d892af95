//! Reads the one number in a text, whichever marks it has for decimals and thousands. Pure.

use crate::schema::read::number::read_number_word;

/// After a number, these change its value.
const MULTIPLIERS: [&str; 10] = ["k", "mio", "mn", "bn", "hundred", "thousand", "million", "billion", "lakh", "crore"];
/// Marks that only ever separate thousands.
const SPACERS: [char; 5] = [' ', '\'', '’', '\u{a0}', '\u{202f}'];

/// A number as it is written.
pub(super) struct WrittenNumber {
    is_negative: bool,
    /// Digits, points and commas.
    digits: String,
}

/// The number in the text, if there is exactly one.
pub(super) fn find_number(text: &str) -> Option<WrittenNumber> {
    let text = to_ascii(text);
    let text = text.trim().trim_end_matches('.');
    if let Some(value) = read_number_word(text) {
        return Some(WrittenNumber { is_negative: false, digits: value.to_string() });
    }
    if let Some(value) = text.parse::<f64>().ok().filter(|value| value.is_finite() && text.contains(['e', 'E'])) {
        return Some(WrittenNumber { is_negative: value < 0.0, digits: disambiguate(value.abs().to_string()) });
    }
    let start = text.find(|c: char| c.is_ascii_digit())?;
    let end = text.rfind(|c: char| c.is_ascii_digit())? + 1;
    let before = &text[..start];
    let after = &text[end..];
    let next_word = after.trim_start().split(|c: char| !c.is_alphabetic()).next().unwrap_or_default();
    if MULTIPLIERS.contains(&next_word.to_lowercase().as_str()) {
        return None;
    }
    let mut digits = join_groups(&text[start..end])?;
    // `.50` has no whole part, but `Rs.50` has.
    if before.strip_suffix('.').is_some_and(|rest| !rest.ends_with(char::is_alphabetic)) {
        digits.insert_str(0, "0.");
    }
    let currency = before.trim_end_matches(|c: char| c.is_uppercase() || "$€£¥₹.".contains(c));
    let has_minus = currency.strip_suffix(['-', '−']).is_some_and(|rest| !rest.ends_with(char::is_lowercase));
    let is_negative = has_minus || before.trim_end() == "-" || after == "-" || currency == "(" && after == ")";
    Some(WrittenNumber { is_negative, digits })
}

/// Replaces the full-width digits and marks of Chinese and Japanese text.
pub(super) fn to_ascii(text: &str) -> String {
    let narrow =
        |c: char| if ('！'..='～').contains(&c) { char::from((c as u32 - '！' as u32) as u8 + b'!') } else { c };
    text.chars().map(narrow).collect()
}

/// The text without the spaces between its thousands; `None` if it is not one number.
fn join_groups(text: &str) -> Option<String> {
    let groups = Vec::from_iter(text.split(SPACERS));
    let leading_digits = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count();
    let is_grouped = groups.len() == 1
        || (1..=3).contains(&groups[0].len()) && groups[1..].iter().all(|group| leading_digits(group) == 3);
    let digits = groups.concat();
    (is_grouped && digits.chars().all(|c| c.is_ascii_digit() || c == '.' || c == ',')).then_some(digits)
}

impl WrittenNumber {
    /// Its canonical text if `decimal` is the decimal separator; `None` if it cannot be written so.
    pub fn read(&self, decimal: char) -> Option<String> {
        let thousands = if decimal == '.' { ',' } else { '.' };
        let (whole, fraction) = self.digits.split_once(decimal).unwrap_or((&self.digits, "0"));
        let groups = Vec::from_iter(whole.split(thousands));
        if let [first, middle @ .., last] = &groups[..] {
            // India groups by two after the first thousand.
            let is_regular = middle.iter().all(|group| matches!(group.len(), 2 | 3)) && last.len() == 3;
            if !is_regular || !(1..=3).contains(&first.len()) || first.starts_with('0') {
                return None;
            }
        }
        if fraction.is_empty() || fraction.contains(['.', ',']) {
            return None;
        }
        let whole = groups.concat();
        let whole = Some(whole.trim_start_matches('0')).filter(|digits| !digits.is_empty()).unwrap_or("0");
        let fraction = fraction.trim_end_matches('0');
        let size = if fraction.is_empty() { whole.to_owned() } else { disambiguate(format!("{whole}.{fraction}")) };
        Some(if self.is_negative && size != "0" { format!("-{size}") } else { size })
    }
}

/// Adds a zero to a number with three decimals, whose point could otherwise be read as a mark for thousands.
pub(super) fn disambiguate(number: String) -> String {
    match number.trim_start_matches('-').split_once('.') {
        Some((whole, fraction)) if fraction.len() == 3 && whole.len() <= 3 && whole != "0" => number + "0",
        _ => number,
    }
}
