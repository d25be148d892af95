//! Option letters, alone, with their text, or several together.

use super::Form;
use crate::answer::pattern::{group, pattern};

/// The letter that an answer begins with, and the text after it.
pub(in crate::answer) fn lettered(text: &str) -> Option<(&str, &str)> {
    let layouts = [
        pattern!(
            r"^(?i:(?:option|choice) |故?选[项择]? ?)?[(\[【]?(?<l>[A-Z])[)\]】]?(?i: is (?:correct|the (?:correct |best )?(?:answer|option|choice))|选项|正确)?$"
        ),
        pattern!(
            r"(?s)^(?i:option |choice |选项? ?)?(?:[(\[](?<l>[A-Z])[)\]][.:]?\s|(?<m>[A-Z])(?:[.:)]\s|\n))\s*(?<t>.+)$"
        ),
        pattern!(r"^\(?(?<l>[A-J])[.:)、] ?(?<t>[一-龥].*)$"),
        pattern!(r"^(?<l>[A-J])(?:[.)]| [-—] )(?<t>[A-Z]?[a-z]{3}[a-z ]*|[A-Z]{4}[A-Z ]*)$"),
        pattern!(r"^(?<l>[A-J])(?:、 ?(?<t>\d.*)|,? (?i:because|since) .+)$"),
        pattern!(r"^(?<l>[A-J]) \((?<t>[A-Za-z][A-Za-z ]{2,})\)$"),
    ];
    let found = layouts.iter().find_map(|layout| layout.captures(text))?;
    let content = group(&found, "t");
    let goes_on = pattern!(
        r"^(?:(?i:and|or|to|not|is|sin|cos|tan|log)\b|[+*/=<>^&,]|\([^\d-]|\\(?:c[ua]p|times|cdot|in|to|land|lor)\b)"
    );
    let letter = found.name("l").or_else(|| found.name("m"))?.as_str();
    (!goes_on.is_match(content)).then_some((letter, content))
}

/// Recognises a single option. If its letter could be an initial, the text after it is retained to distinguish
/// different names.
pub(super) fn single(text: &str) -> Option<Form> {
    let (letter, content) = lettered(text)?;
    let initial = pattern!(r"^[A-Z]\. ?[A-Za-zÀ-ž'-]{2,}(?:,? [A-Za-zÀ-ž&.'-]+){0,3}$").is_match(text);
    let words = crate::answer::text::key(content).filter(|_| initial);
    Some(Form::Spelling(letter.to_owned(), words.unwrap_or_default()))
}

/// The letters of `A and C`, `(A)(C)` or `A. red, C. blue`.
fn letters(text: &str) -> Option<Vec<&str>> {
    let bare = pattern!(
        r"^(?i:both )?(?i:options? |choices |选项?)?(?:\(?[A-J]\)?(?:(?: ?[,;&、和与或] ?|,? (?i:and|or) )(?i:option )?\(?[A-J]\)?)+|(?:\([A-J]\) ?){2,})(?i: are correct)?$"
    );
    if bare.is_match(text) && (!text.starts_with('(') || text.get(2..3) == Some(")")) {
        return Some(pattern!(r"\b[A-J]\b").find_iter(text).map(|letter| letter.as_str()).collect());
    }
    lettered(text)?;
    let item = pattern!(r"(?:^|[,;\n、] ?| (?i:and|or) )\(?([A-J])[.):] ?[^\s,;]| \(([A-J])\) ");
    let letters: Vec<&str> = item.captures_iter(text).map(|found| found.extract::<1>().1[0]).collect();
    (letters.len() > 1 && letters.is_sorted_by(|a, b| a < b)).then_some(letters)
}

/// Several options, in any order.
pub(in crate::answer) fn several(text: &str) -> Option<Form> {
    let mut letters = letters(text)?;
    let order = letters.concat().to_lowercase();
    letters.sort_unstable();
    let repeats = letters.windows(2).any(|pair| pair[0] == pair[1]);
    if repeats || super::name::with_initials(text).is_some() {
        return Some(Form::literal(text));
    }
    Some(match letters.len() {
        _ if pattern!(r"(?:(?i: or (?:option )?)|或 ?)\(?[A-J]\b").is_match(text) => {
            Form::spelling(letters.join(" or "))
        }
        // Keep the comma: "AC" would be read as a line segment.
        2 => Form::spelling(letters.join(", ")),
        // Three or more letters can also be an ordering of panels, so retain their order.
        _ => Form::Spelling(letters.concat(), order),
    })
}
