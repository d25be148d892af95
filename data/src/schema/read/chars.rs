//! Brings the digits, signs and spaces of any script into one form, and splits the text between numbers into tokens.

use unicode_normalization::UnicodeNormalization;
use unicode_properties::{GeneralCategory, GeneralCategoryGroup, UnicodeGeneralCategory};

/// Arabic's decimal separator, which never separates thousands.
pub(in crate::schema) const ARABIC_DECIMAL: char = '٫';

/// The text with ASCII digits, one kind of space, dash and apostrophe, and no invisible characters. Fractions and
/// superscripts stay as they are, because Unicode's own folding would join them to the digits beside them.
pub(in crate::schema) fn normalize(text: &str) -> String {
    if text.is_ascii() {
        return text.replace(char::is_whitespace, " ");
    }
    let mut plain = String::new();
    for c in text.chars() {
        match c.general_category() {
            GeneralCategory::Format => {}
            GeneralCategory::DecimalNumber => plain.push(to_ascii_digit(c)),
            GeneralCategory::OtherNumber => plain.push(c),
            _ if c.is_whitespace() => plain.push(' '),
            _ if matches!(c, '’' | '‘' | 'ʼ' | '´' | '٬') => plain.push('\''),
            // These would become a letter or several marks.
            _ if matches!(c, '…' | '″' | 'º' | 'ª' | '№' | '₨' | '﷼') => plain.push(c),
            _ => plain.extend(std::iter::once(c).nfkc().map(unify_sign)),
        }
    }
    plain.nfc().collect()
}

fn unify_sign(c: char) -> char {
    match c {
        '−' | '–' | '‐' | '‒' => '-',
        '،' => ',',
        _ => c,
    }
}

/// Unicode has the digits of each script in a run from 0 to 9, and some of these runs follow one another.
fn to_ascii_digit(digit: char) -> char {
    let is_digit = |c: &char| c.general_category() == GeneralCategory::DecimalNumber;
    let before = ('\0'..digit).rev().take_while(is_digit).count();
    char::from(b'0' + (before % 10) as u8)
}

/// Whether it is a letter, or a vowel sign, tone mark or accent that belongs to one.
pub(in crate::schema) fn is_letter(c: char) -> bool {
    matches!(c.general_category_group(), GeneralCategoryGroup::Letter | GeneralCategoryGroup::Mark)
}

pub(in crate::schema) fn is_symbol(c: char) -> bool {
    c.general_category_group() == GeneralCategoryGroup::Symbol
}

pub(super) fn is_currency_sign(c: char) -> bool {
    c.general_category() == GeneralCategory::CurrencySymbol
}

/// Whether its script is written without spaces, as Thai and Chinese are, so that a run of letters is several words.
pub(super) fn runs_together(word: &str) -> bool {
    word.starts_with(|c| matches!(c, '\u{e00}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{3000}'..='\u{d7ff}'))
}

/// A word in lower case, without accents or the marks of an abbreviation.
pub(super) fn fold(word: &str) -> String {
    let counts = |c: &char| !matches!(c, '.' | '\u{300}'..='\u{36f}');
    word.to_lowercase().nfd().filter(counts).nfc().collect()
}

/// Whether a list of words with spaces between them has this one.
pub(in crate::schema) fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token<'a> {
    /// Letters, with any full stops between them.
    Word(&'a str),
    Space,
    Sign(char),
}

pub(super) fn split_tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let mut length = first.len_utf8();
        if is_letter(first) {
            length = measure_word(rest);
            tokens.push(Token::Word(&rest[..length]));
        } else if first != ' ' {
            tokens.push(Token::Sign(first));
        } else if tokens.last() != Some(&Token::Space) {
            tokens.push(Token::Space);
        }
        rest = &rest[length..];
    }
    tokens
}

fn measure_word(text: &str) -> usize {
    let continues = |&(at, c): &(usize, char)| is_letter(c) || c == '.' && text[at + 1..].starts_with(is_letter);
    text.char_indices().find(|place| !continues(place)).map_or(text.len(), |(at, _)| at)
}

/// The words of a text, each as [`fold`] gives it.
pub(super) fn list_words(text: &str) -> Vec<String> {
    fold_words(&split_tokens(text))
}

pub(super) fn fold_words(tokens: &[Token]) -> Vec<String> {
    let mut words = Vec::new();
    for token in tokens {
        if let Token::Word(word) = token {
            words.push(fold(word));
        }
    }
    words
}
