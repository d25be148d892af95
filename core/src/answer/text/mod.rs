//! Keys of [`Notation::Text`](super::Notation::Text): lower-case singular words without punctuation and articles.
//! Nothing is computed.

mod plural;

use unicode_normalization::UnicodeNormalization;

/// Punctuation that separates words, unless it is part of a number.
const PUNCTUATION: &str = ".,;:!?\"`*_-/\\|()[]{}“”„«»‹›…—‐‑•·¡¿。，、；：！？（）「」『』《》【】،؟।";
/// Dropped without splitting the word.
const APOSTROPHES: &str = "'’‘";
/// Symbols that count as separate words, so that the spacing around them does not matter.
const SYMBOLS: &str = "+=<>%&#^$€£°×÷";

/// The key; `None` if the answer is only punctuation.
pub(super) fn key(answer: &str) -> Option<String> {
    let composed = String::from_iter(answer.nfc());
    let lower = composed.to_lowercase().replace(['−', '–'], "-").replace("\\text{", "{");
    let tokens: Vec<&str> = lower.split_whitespace().collect();
    let retained = tokens.iter().enumerate().filter(|(i, token)| !is_article(token, tokens.get(i + 1).copied()));
    let plain: Vec<String> = retained.map(|(_, token)| without_punctuation(token)).collect();
    let words: Vec<String> = plain.iter().flat_map(|token| token.split_whitespace()).map(plural::singular).collect();
    (!words.is_empty()).then(|| words.join(" "))
}

/// Whether `token` is an article, which needs a word after it.
/// The "a" of "A", "vitamin A", "A, B" and "A or B" is a letter.
fn is_article(token: &str, next: Option<&str>) -> bool {
    let next = next.unwrap_or_default().trim_matches(|c: char| !c.is_alphanumeric());
    let is_letter = next.len() == 1 && next.starts_with(char::is_alphabetic);
    match token.trim_start_matches(|c| PUNCTUATION.contains(c) || APOSTROPHES.contains(c)) {
        "a" => !is_letter && !matches!(next, "" | "and" | "or"),
        "an" | "the" => !next.is_empty(),
        _ => false,
    }
}

/// Replaces punctuation with spaces, except where it changes a number: `3.5`, `.5`, `-5`, `1/2`, `3:30`.
fn without_punctuation(token: &str) -> String {
    let mut plain = String::new();
    let mut previous = ' ';
    for (at, c) in token.char_indices() {
        let rest = &token[at + c.len_utf8()..];
        let digits = |text: &str| text.bytes().take(4).take_while(u8::is_ascii_digit).count();
        let after_digit = previous.is_ascii_digit();
        let after_word = previous.is_alphabetic();
        match c {
            // A thousands separator.
            ',' if after_digit && digits(rest) == 3 => {}
            '/' | ':' | '*' | '\'' | '’' if after_digit && digits(rest) > 0 => plain.push(c),
            '.' if !after_word && previous != '.' && digits(rest) > 0 => plain.push(c),
            '-' if !after_word && digits(rest.strip_prefix(['.', '$', '€', '£']).unwrap_or(rest)) > 0 => {
                plain.push(c)
            }
            // An abbreviation: "U.S.A."
            '.' if after_word && is_initial(rest) => {}
            _ if APOSTROPHES.contains(c) => {}
            _ if PUNCTUATION.contains(c) => plain.push(' '),
            _ if SYMBOLS.contains(c) => plain.extend([' ', c, ' ']),
            _ => plain.push(c),
        }
        previous = c;
    }
    plain
}

/// Whether the text starts with a single letter.
fn is_initial(text: &str) -> bool {
    text.chars().take(2).take_while(char::is_ascii_alphabetic).count() == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accent_may_be_a_character_of_its_own() {
        assert_eq!(key("Cafe\u{301}").as_deref(), Some("café"));
    }
}
