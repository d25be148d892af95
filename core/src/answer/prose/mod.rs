//! Answers that are not mathematics: dates, names, options, sentences. They are recognised before anything is computed, from `vote.rules = 2` on.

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

/// What an answer is compared by.
pub(in crate::answer) enum Form {
    /// A finished key.
    Key(String),
    /// A spelling for the notation to read, and its [`Answer::unit`](super::Answer::unit).
    Spelling(String, String),
}

impl Form {
    fn spelling(text: impl Into<String>) -> Self {
        Self::Spelling(text.into(), String::new())
    }

    /// Equal only to the same characters, whatever the case and spacing.
    fn literal(text: &str) -> Self {
        Self::Key(super::shape::text_key(&text.to_lowercase().replace(char::is_whitespace, "")))
    }
}

/// The first kind of answer that fits decides.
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
            .or_else(|| word::verdict(&lower))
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
        _ => Form::Spelling(source, unit::of(&count::in_digits(&lower))),
    })
}
