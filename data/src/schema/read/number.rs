//! Reads the one number in a text, with a decimal point and with a decimal comma. Pure.

use super::affixes::read_affixes;
use super::chars::{ARABIC_DECIMAL, is_letter, normalize};
use super::{Assumption, Context, Meaning, Meanings, Notation, pattern};

const WORDS: &str = "zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen \
                     sixteen seventeen eighteen nineteen twenty";
/// Marks that only ever separate thousands.
const SPACERS: [char; 2] = [' ', '\''];
const SECOND_NUMBER: &str = "its digits do not make one number";

/// The error says what keeps the text from being one number. It is empty if the text has none.
pub(in crate::schema) fn read_number(text: &str, context: &Context) -> Result<Meanings, &'static str> {
    // A space may part thousands, but a line break or a tab parts two numbers.
    if text.split(['\n', '\r', '\t']).filter(|line| line.contains(char::is_numeric)).count() > 1 {
        return Err("it has a second number");
    }
    let text = normalize(text);
    let text = text.trim();
    let bare = text.trim_end_matches('.');
    if let Some(value) = read_number_word(bare) {
        return Ok(Meanings::only(value.to_string()));
    }
    if pattern!(r"^[-+]?[0-9]+([.,][0-9]+)?[eE][-+]?[0-9]+$").is_match(bare).unwrap_or(false) {
        let value = bare.replace(',', ".").parse::<f64>().ok().filter(|value| value.is_finite());
        return value.map(|value| Meanings::only(write_label(&value.to_string()))).ok_or("it is too large");
    }
    let first_digit = text.find(|c: char| c.is_ascii_digit()).ok_or("")?;
    let end = text.rfind(|c: char| c.is_ascii_digit()).ok_or("")? + 1;
    let start = find_start(text, first_digit, end)?;
    let digits = &text[start..end];

    let mut meanings = Vec::new();
    for (notation, decimal) in [(Notation::DecimalPoint, '.'), (Notation::DecimalComma, ',')] {
        if let Some(size) = read_digits(digits, decimal) {
            let is_padded =
                size.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3) && size.ends_with('0');
            meanings.push(Meaning { notation, label: size, is_unusual: is_padded, defies_currency: false });
        }
    }
    if meanings.is_empty() {
        return Err(SECOND_NUMBER);
    }
    let has_decimals = meanings.iter().all(|meaning| meaning.label.contains('.'));
    let affixes = read_affixes(&text[..start], &text[end..], has_decimals, context)?;
    // In `-,50 €` and `Fr. -.50`, the dash stands for a zero.
    let is_swiss = digits.starts_with('.') && ["Fr", "CHF"].iter().any(|franc| text.contains(franc));
    if text[..start].ends_with('-') && (digits.starts_with(',') || is_swiss) {
        return Err("its dash may be a zero or a minus sign");
    }
    if affixes.is_closed && !has_decimals {
        meanings.retain(|meaning| !meaning.label.contains('.'));
    }
    let sign = if affixes.is_negative { "-" } else { "" };
    for meaning in &mut meanings {
        let adds_decimals = !has_decimals && meaning.label.contains('.');
        meaning.defies_currency = adds_decimals && affixes.unlikely_marks.contains(&meaning.notation);
        meaning.label = write_label(&format!("{sign}{}", meaning.label));
    }
    let assumes_unit = affixes.may_be_scaled || affixes.has_unknown_word;
    let assumption =
        if affixes.may_be_rise { Some(Assumption::Triangle) } else { assumes_unit.then_some(Assumption::Unit) };
    Ok(Meanings::ByNotation { meanings, assumption })
}

/// The value of an English word from `zero` to `twenty`.
fn read_number_word(text: &str) -> Option<usize> {
    WORDS.split(' ').position(|word| text.eq_ignore_ascii_case(word))
}

/// Where the number begins. A point before its digits may be a decimal point, or end the name of its currency.
fn find_start(text: &str, first_digit: usize, end: usize) -> Result<usize, &'static str> {
    let Some(before) = text[..first_digit].strip_suffix('.') else {
        return Ok(include_leading_mark(text, first_digit));
    };
    // These signs have taken over the point of `Rs.` and `Tk.`, and `/-` closes a whole amount.
    if before.ends_with(['₹', '₨', '৳']) || text[end..].starts_with("/-") {
        return Ok(first_digit);
    }
    let word = before.rsplit(|c| !is_letter(c)).next().unwrap_or_default();
    let may_be_cents = end - first_digit <= 2;
    if may_be_cents && (word == "RM" || iso_currency::Currency::from_code(word).is_some()) {
        return Err("its point may belong to the currency or to the number");
    }
    Ok(include_leading_mark(text, first_digit))
}

/// `.50` and `,89` have no whole part, but the mark in `Rs.50` and `S/.50` belongs to the currency.
fn include_leading_mark(text: &str, first_digit: usize) -> usize {
    match text[..first_digit].strip_suffix(['.', ',', ARABIC_DECIMAL]) {
        Some(before) if !before.ends_with(|c| is_letter(c) || matches!(c, '.' | '/')) => before.len(),
        _ => first_digit,
    }
}

/// The digits with a point before any decimals, if `decimal` can be their decimal separator.
fn read_digits(digits: &str, decimal: char) -> Option<String> {
    let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, decimals) = digits.split_once([decimal, ARABIC_DECIMAL]).unwrap_or((digits, ""));
    let thousands = if decimal == '.' { ',' } else { '.' };
    let separator = whole.chars().find(|c| *c == thousands || SPACERS.contains(c)).unwrap_or(thousands);
    let groups = Vec::from_iter(whole.split(separator));
    if !is_digits(decimals) || !groups.iter().all(|group| is_digits(group)) {
        return None;
    }
    if let [first, middle @ .., last] = &groups[..] {
        // India groups by two after the first thousand.
        let is_indian = separator == ',' && first.len() <= 2 && middle.iter().all(|group| group.len() == 2);
        let is_regular = is_indian || middle.iter().all(|group| group.len() == 3);
        if !is_regular || last.len() != 3 || !(1..=3).contains(&first.len()) || first.starts_with('0') {
            return None;
        }
    }
    let whole = groups.concat();
    Some(if decimals.is_empty() { whole } else { format!("{whole}.{decimals}") })
}

/// The label of a number that has a decimal point and no other marks. It has no needless zeros, except that three
/// decimals get a fourth, so that no reader can take the point for a mark between thousands.
pub(crate) fn write_label(number: &str) -> String {
    let size = number.trim_start_matches('-');
    let (whole, decimals) = size.split_once('.').unwrap_or((size, ""));
    let whole = Some(whole.trim_start_matches('0')).filter(|digits| !digits.is_empty()).unwrap_or("0");
    let decimals = decimals.trim_end_matches('0');
    let size = match decimals.len() {
        0 => whole.to_owned(),
        3 if whole.len() <= 3 && whole != "0" => format!("{whole}.{decimals}0"),
        _ => format!("{whole}.{decimals}"),
    };
    if number.starts_with('-') && size != "0" { format!("-{size}") } else { size }
}
