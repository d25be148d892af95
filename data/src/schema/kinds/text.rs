//! A text. Its label is a spelling that somebody gave.
//!
//! Texts agree if they differ only in case, Unicode form, spaces and ordinary punctuation. Accents, symbols and
//! currencies count, and `ß` is not `ss`. So does a sign that changes a number, a grade or an address, as in `-5`,
//! `.5`, `1 1/2`, `A-1`, `O-` and `jo.ann@example.org`. A tie goes to the reading that is closest to all others by edit
//! distance, so the label is always something that a voter read. Of the spellings that agree, it has the commonest.

use super::{TEXT_TOKENS, ValueKind, split_scalar};
use crate::schema::ABSENT;
use crate::schema::read::chars::{is_letter, is_symbol, normalize};
use crate::schema::read::{Context, Meanings, pattern};
use serde_json::{Value, json};
use std::borrow::Cow;

/// Punctuation that counts wherever it stands.
const SIGNS: &str = "#%‰٪@&*§′″";
/// Spaces do not count in a number of so many digits, such as a telephone's or an account's.
const GROUPED_DIGITS: usize = 7;

/// Whether floating-point numbers of this size still hold every whole number.
pub(crate) fn is_exact(number: f64) -> bool {
    number.abs() < f64::from(f64::MANTISSA_DIGITS).exp2()
}

pub(super) struct Text;

impl ValueKind for Text {
    fn describe(&self) -> String {
        "text".to_owned()
    }

    fn to_property(&self) -> Value {
        json!({"type": "string"})
    }

    fn max_tokens(&self) -> usize {
        TEXT_TOKENS
    }

    fn is_free_text(&self) -> bool {
        true
    }

    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        match value.as_f64().filter(|_| value.is_f64()) {
            Some(number) if !is_exact(number) => {
                Err(format!("`{value}` has lost digits as a number; store it as text"))
            }
            Some(_) => {
                let text = value.to_string();
                Ok(vec![restore_identifier(&text).unwrap_or(&text).to_owned()])
            }
            None => split_scalar(self, value),
        }
    }

    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>> {
        if pattern!(r"^[0-9][.,][0-9]+[eE]\+[12][0-9]$").is_match(text).unwrap_or(false) {
            return Err("a tool has written it as a number, and may have lost digits".into());
        }
        let is_garbled = pattern!(r"\x00[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}").is_match(text).unwrap_or(false);
        if is_garbled {
            return Err("it has a broken escape in place of a letter".into());
        }
        if text == context.field.question {
            return Err("it repeats the question".into());
        }
        if self.is_label(text) { Ok(Meanings::only(text.to_owned())) } else { Err("".into()) }
    }

    fn is_label(&self, text: &str) -> bool {
        text.contains(|c: char| c.is_alphanumeric() || is_symbol(c) || SIGNS.contains(c))
    }

    fn key(&self, label: &str) -> String {
        let key = text_key(label);
        // The surname Null is not absent.
        if key == ABSENT && label != ABSENT { format!("'{key}") } else { key }
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        Some(labels[0].into())
    }
}

/// An identifier without the `.0` that it got as a floating-point number. A short one may be a version, and stays.
pub(crate) fn restore_identifier(text: &str) -> Option<&str> {
    text.strip_suffix(".0").filter(|digits| digits.len() >= 3 && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

/// What two readings of a text must share to be the same: its letters with their marks, its digits and its symbols, in
/// any case and any of Unicode's forms. Spaces and punctuation count only where they change a number, a grade or an
/// address, as in `-5`, `.5`, `1 1/2`, `A-1`, `O-` and `jo.ann@example.org`.
pub fn text_key(text: &str) -> String {
    let text = normalize(text).to_lowercase().replace('ς', "σ").replace("i\u{307}", "i").replace('—', "-");
    // These only stretch a word, or choose how a symbol is drawn.
    let text = text.replace(['ـ', '\u{fe0e}', '\u{fe0f}'], "");
    let words = Vec::from_iter(text.split(' ').filter(|word| !word.is_empty()));
    let chars = Vec::from_iter(words.join(" ").chars());
    let mark_inside = |word: &&str| {
        let length = word.chars().count();
        let is_address = is_address(word);
        // The last mark is for the space after the word.
        (0..=length).map(move |at| is_address && at > 0 && at + 1 < length)
    };
    let are_inside_addresses = Vec::from_iter(words.iter().flat_map(mark_inside));
    let mut key = String::new();
    for (at, &c) in chars.iter().enumerate() {
        if c.is_numeric()
            || is_letter(c)
            || is_symbol(c)
            || SIGNS.contains(c)
            || are_inside_addresses[at]
            || counts(&chars, at)
        {
            key.push(c);
        }
    }
    key
}

fn is_address(word: &str) -> bool {
    let has_domain = [".com", ".org", ".net"].iter().any(|domain| word.ends_with(domain));
    has_domain || word.contains('@') || word.contains("://") || word.starts_with("www.")
}

/// Whether the characters are a number with at most a currency's code.
fn is_amount(chars: &[char]) -> bool {
    chars.iter().any(|c| c.is_numeric()) && chars.iter().filter(|c| is_letter(**c)).count() <= "USD".len()
}

/// Whether the space or punctuation mark at this place carries meaning.
fn counts(chars: &[char], at: usize) -> bool {
    let before = &chars[..at];
    let after = &chars[at + 1..];
    let is_digit = |c: Option<&char>| c.is_some_and(|c| c.is_numeric());
    let touches_last_digit = is_digit(before.last());
    let touches_next_digit = is_digit(after.first());
    let follows_number = is_digit(before.iter().rfind(|c| **c != ' '));
    let precedes_number = is_digit(after.iter().find(|c| **c != ' '));
    let follows_word = before.last().is_some_and(|c| c.is_alphanumeric());
    let ends_word = after.first().is_none_or(|c| *c == ' ');
    match chars[at] {
        ' ' => touches_last_digit && touches_next_digit && !is_in_long_number(before, after),
        _ if follows_number && precedes_number => true,
        '-' => {
            let is_sign = touches_next_digit || before.is_empty() && (precedes_number || is_amount(after));
            let precedes_amount = after.first().is_some_and(|c| is_symbol(*c) || *c == '.');
            is_sign || precedes_amount || touches_last_digit || after.is_empty() || follows_word && ends_word
        }
        '.' | ',' => touches_next_digit && !follows_word && before.last() != Some(&'.'),
        // An accountant's negative amount.
        '(' => before.is_empty() && after.last() == Some(&')') && is_amount(after),
        // Feet and inches, unless they close a quotation.
        '\'' | '"' => touches_last_digit && chars[0] != chars[at],
        '?' => touches_last_digit || touches_next_digit,
        _ => false,
    }
}

/// Whether the digits around a space are groups of one long number, and no fraction follows.
fn is_in_long_number(before: &[char], after: &[char]) -> bool {
    let continues = |c: &&char| c.is_numeric() || **c == ' ';
    let nearby = before.iter().rev().take_while(continues).take(2 * GROUPED_DIGITS);
    let nearby = nearby.chain(after.iter().take_while(continues).take(2 * GROUPED_DIGITS));
    let begins_fraction = after.iter().find(|c| !c.is_numeric()) == Some(&'/');
    nearby.filter(|c| c.is_numeric()).count() >= GROUPED_DIGITS && !begins_fraction
}
