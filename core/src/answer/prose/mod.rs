//! Non-mathematical answers: dates, names, options and sentences.
//! They are recognised before any evaluation.

mod chinese;
mod count;
mod date;
mod name;
pub(super) mod option;
mod quantity;
pub(super) mod tidy;
pub(super) mod unit;
mod word;

pub(super) use date::digit_groups;

use super::Notation;

/// The form in which an answer is compared.
pub(in crate::answer) enum Form {
    /// A finished key.
    Key(String),
    /// Text that the notation still has to parse, and its [`Answer::unit`](super::Answer::unit).
    Spelling(String, String),
}

impl Form {
    fn spelling(text: impl Into<String>) -> Self {
        Self::Spelling(text.into(), String::new())
    }

    /// A key that matches only the same characters, ignoring case and whitespace.
    fn literal(text: &str) -> Self {
        Self::Key(super::shape::text_key(&text.to_lowercase().replace(char::is_whitespace, "")))
    }
}

/// Classifies an answer. The first recogniser that matches wins.
pub(super) fn form(answer: &str, notation: Notation) -> Form {
    let source = match notation {
        Notation::Common => answer.to_owned(),
        Notation::Wide => tidy::unwrapped(&tidy::with_backslashes(answer)),
        Notation::Text => tidy::unwrapped(&answer.to_lowercase()),
    };
    let plain = tidy::plain(&source);
    let lower = plain.to_lowercase();
    let dated = || date::date(&lower).or_else(|| date::telephone(&lower)).or_else(|| date::uncomputed(&lower));
    let spoken = |cased: &str| {
        option::several(cased)
            .or_else(|| name::with_initials(cased))
            .or_else(|| option::single(cased))
            .or_else(|| word::yes_or_no(&lower))
            .or_else(dated)
            .or_else(|| quantity::angle(&lower, notation))
            .or_else(|| quantity::scaled(&plain, notation))
            .or_else(|| count::ordinal(&lower))
            .or_else(|| count::in_sentence(&lower))
            .or_else(|| chinese::number(&lower))
    };
    let found = match notation {
        Notation::Common => dated(),
        Notation::Wide => spoken(&plain).or_else(|| word::code(&plain)).or_else(|| word::words(&plain)),
        Notation::Text => spoken(&plain.to_ascii_uppercase()).or_else(|| count::with_unit(&lower)),
    };
    found.unwrap_or_else(|| match notation {
        Notation::Text => Form::spelling(source),
        _ => Form::Spelling(source, unit::find(&count::in_digits(&lower))),
    })
}
