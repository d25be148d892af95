//! Counts in sentences, and ordinals. All input is in lower case.

use super::{Form, unit};
use crate::answer::pattern::{group, listed, pattern};
use crate::answer::wide::spelt;

const ORDINALS: &str = "first second third fourth fifth sixth seventh eighth ninth tenth eleventh twelfth thirteenth \
                        fourteenth fifteenth sixteenth seventeenth eighteenth nineteenth twentieth";
/// Words that change the meaning of a number, so that the sentence is not a plain count.
const QUALIFIERS: &str = "not no never or and but plus minus than more fewer less least most except if half halves \
                          third thirds quarter quarters hundred thousand million billion trillion dozen pair pairs \
                          times each per too maybe";
/// Words that end the counted noun phrase.
const AFTER_NOUN: &str = "in on at is are was were can that which with near under behind inside visible shown present \
                          here there total altogether";

/// Replaces a leading number word with digits.
pub(super) fn in_digits(text: &str) -> String {
    spelt(text).unwrap_or_else(|| text.to_owned())
}

/// The number of "third" or "3rd".
pub(super) fn rank(word: &str) -> Option<usize> {
    let digits = || pattern!(r"^(\d+)(?:st|nd|rd|th)$").captures(word)?[1].parse().ok();
    ORDINALS.split(' ').position(|name| name == word).map(|at| at + 1).or_else(digits)
}

/// The key of an ordinal and the words after it.
pub(super) fn ranked(rank: impl std::fmt::Display, words: &str) -> Form {
    Form::Key(format!("ordinal:{rank}{words}"))
}

pub(super) fn ordinal(text: &str) -> Option<Form> {
    let (_, [word, rest]) = pattern!(r"^(?:the )?([a-z\d]+)((?:[ -][a-z]+)*)$").captures(text)?.extract();
    Some(ranked(rank(word)?, &crate::answer::text::key(rest).unwrap_or_default()))
}

/// Reads a count from a sentence such as "There are four apples on the table", if it is the only number there.
pub(super) fn in_sentence(text: &str) -> Option<Form> {
    let opening = pattern!(concat!(
        r"^(?:in (?:total|(?:the|this) [a-z]+),? )?",
        r"(?:there(?:'s| is| are| was| were| appears? to be) |(?:i|we|you) (?:can )?(?:see|count|counted) ",
        r"|(?:it|(?:the|this) [a-z]+) (?:shows|contains|has|depicts|features) ",
        r"|the (?:total )?(?:number of [a-z ]+|count) is )?",
        r"(?:a total of |only |exactly |just |about |approximately )?"
    ));
    let start = opening.find(text)?.end();
    let counted = in_digits(&text[start..]);
    let (_, [number, rest]) = pattern!(r"^(\d+(?:,\d{3})*)((?: [a-z][a-z-]*)*)$").captures(&counted)?.extract();
    let closing = pattern!(
        r" (?:(?:is|are|can be) (?:visible|shown|present|seen|in|on)\b|in (?:the|this) (?:image|picture|photo)$)"
    );
    let words: Vec<&str> = rest.split_whitespace().collect();
    let hedged = pattern!(r"^(?:only|exactly|just|about|approximately) ").is_match(text) && !rest.is_empty();
    if ((start == 0 || hedged) && !closing.is_match(rest))
        || words.iter().any(|w| listed(QUALIFIERS, w) || spelt(w).is_some())
    {
        return None;
    }
    let ends = |at: &usize| {
        listed(AFTER_NOUN, words[*at])
            || (*at > 0 && pattern!(r"(?:[^su]s|people|men|children)$").is_match(words[at - 1]))
    };
    let noun = words[..(0..words.len()).find(ends).unwrap_or(words.len())].join(" ");
    Some(Form::Spelling(number.to_owned(), unit::measure(&noun).unwrap_or_else(|| unit::counted(&noun))))
}

/// "two", "5 cm" or "3 dogs" as a short answer. Other words after a number may make it a name: "7 up".
pub(super) fn with_unit(text: &str) -> Option<Form> {
    let text = in_digits(text);
    let found = pattern!(r"^(?<n>-?\d+(?:[,./]\d+)*)(?<u> [a-z].*|[a-z]{2}.*| ?°.*)?$").captures(&text)?;
    let words = group(&found, "u").trim();
    let plural =
        pattern!(r"^[a-z]{3,}$").is_match(words) && !listed(QUALIFIERS, words) && unit::counted(words) != words;
    let unit = unit::measure(words).or_else(|| (plural || words.is_empty()).then(|| unit::counted(words)))?;
    Some(Form::Spelling(found["n"].to_owned(), unit))
}
