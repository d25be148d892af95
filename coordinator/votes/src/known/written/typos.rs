//! Tells a clearly new answer from a word that may be a remark such as "ok", a typo or a spreadsheet's doing.

use super::forms::{SIGNS, is_distinct, is_other_code, is_plural_of};
use super::listed::fold;
use super::{AnswersInUse, UnclearLabel};
use crate::inputs::RunInputs;
use crate::known::{NONE_OF_THESE, Origin};
use quorum_data::Record;

/// What people write to judge a label rather than to give one, without spaces.
const REMARKS: &str = "ok okay o.k k yes y yep yeah yup true t correct right good fine same ditto agree agreed accept \
                     accepted approve approved confirm confirmed checked done keep valid verified ja oui si sí v x xx \
                     no n nope false f wrong incorrect bad nok notok ng reject rejected nein non none neither nothing \
                     noneoftheabove noneofthem na unsure notsure uncertain unclear maybe idk dunno don'tknow dontknow \
                     can'ttell skip tbd delete remove looksgood lgtm +1";
/// Among this many single letters, even `X` and `Y` are answers.
const MANY_LETTERS: usize = 8;
/// Two wrong keys take two letters from a name and add two others.
const MAX_OTHER_LETTERS: u32 = 4;

/// What to ask before an unlisted text becomes an answer; `None` if it is clearly meant as one.
pub(super) fn find_doubt(
    inputs: &RunInputs,
    in_use: &AnswersInUse,
    record: &Record,
    text: &str,
    origin: Origin,
) -> Option<UnclearLabel> {
    let list = &inputs.config.data.choices;
    if list.is_empty() && in_use.has(text) {
        return None;
    }
    let names = if list.is_empty() { Vec::from_iter(in_use.classes()?) } else { Vec::from_iter(list.iter().flatten()) };

    if is_remark(text) && !is_further_letter(text, &names) {
        let question =
            format!("looks like a remark, not an answer; did you mean the row's present label, or `{NONE_OF_THESE}`?");
        return Some(UnclearLabel::ask(text, &question));
    }
    if let Some(name) = inputs.listed_names().find_id(text) {
        return Some(UnclearLabel::suggest(text, "is an id, but other ids of the list are names", name));
    }
    if may_be_rewritten_by_spreadsheet(text, &names) {
        let question =
            "may have been rewritten by a spreadsheet; did you mean another answer? Type it after an apostrophe.";
        return Some(UnclearLabel::ask(text, question));
    }
    if let Some(first) = first_of_several(inputs, text) {
        return Some(UnclearLabel::suggest(text, "names several answers, but a row has one", first));
    }
    find_spelling_doubt(inputs, record, text, names, origin)
}

/// What to ask about a text that is spelled nearly like one of the `names`.
fn find_spelling_doubt(
    inputs: &RunInputs,
    record: &Record,
    text: &str,
    mut names: Vec<&String>,
    origin: Origin,
) -> Option<UnclearLabel> {
    let list = &inputs.config.data.choices;
    // Codes and amounts that differ in a digit are no typos, and they are the bulk of what is read from images.
    if list.is_empty() && text.contains(char::is_numeric) {
        return None;
    }
    let letters = letter_set(text);
    names.retain(|name| (letters ^ letter_set(name)).count_ones() <= MAX_OTHER_LETTERS);
    if names.iter().any(|name| is_distinct(text, name)) {
        return None;
    }

    let similar = inputs.grader(Some(record)).choice(text).or_else(|| find_plural_or_singular(text, &names));
    if let Some(name) = similar {
        // The page shows the listed form beside a new answer. In a file, nothing tells which of them is meant.
        let is_unclear = origin == Origin::Given && !list.is_empty() && !is_other_code(text, &name);
        return is_unclear.then(|| UnclearLabel::suggest(text, "is not in --choices, even as a synonym", &name));
    }
    let mut names = names.into_iter().map(String::as_str).chain([NONE_OF_THESE, "confirm"]);
    let meant = names.find(|name| is_misspelling(text, name))?;
    Some(UnclearLabel::suggest(text, "may be misspelt", meant))
}

/// The first of the `names` that is the text's plural or singular.
fn find_plural_or_singular(text: &str, names: &[&String]) -> Option<String> {
    let typed = fold(text);
    for &name in names {
        let listed = fold(name);
        if is_plural_of(&typed, &listed) || is_plural_of(&listed, &typed) {
            return Some(name.clone());
        }
    }
    None
}

/// Whether the text is a letter among answers that are letters, such as the grade `F`.
fn is_further_letter(text: &str, names: &[&String]) -> bool {
    let is_letter = |text: &str| matches!(text.as_bytes(), [b'A'..=b'Z']);
    let needed = if matches!(text, "X" | "Y" | "N" | "V") { MANY_LETTERS } else { 1 };
    is_letter(text) && names.iter().filter(|name| is_letter(name)).count() >= needed
}

/// A bit for each ASCII letter that a text has, to rule out most names before the slower comparisons.
fn letter_set(text: &str) -> u32 {
    let mut set = 0;
    for byte in text.as_bytes() {
        if let letter @ b'a'..=b'z' = byte.to_ascii_lowercase() {
            set |= 1 << (letter - b'a');
        }
    }
    set
}

/// Whether people write this to judge a label rather than to give one.
pub fn is_remark(text: &str) -> bool {
    let folded = fold(text);
    let word = folded.trim_end_matches(|c: char| !c.is_alphanumeric() && !SIGNS.contains(&c));
    !text.contains(char::is_alphanumeric) || REMARKS.split(' ').any(|remark| remark == word)
}

/// Whether the text is a spreadsheet's error, such as `#NAME?`, or a date that it may have made of one of the `names`.
fn may_be_rewritten_by_spreadsheet(text: &str, names: &[&String]) -> bool {
    if text.starts_with('#') && text.ends_with(['?', '!']) {
        return true;
    }
    if !may_be_spreadsheet_date(text) {
        return false;
    }
    let has_convertible_names =
        names.iter().any(|name| name.contains(['-', '/']) && !name.contains(char::is_alphabetic));
    let has_real_dates = names.iter().any(|name| may_be_spreadsheet_date(name));
    has_convertible_names && !has_real_dates
}

/// Whether it is a date as spreadsheets write what they make of `4-6` or `1/2`.
fn may_be_spreadsheet_date(text: &str) -> bool {
    const MONTHS: [&str; 12] = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    let text = text.to_lowercase();
    let parts = Vec::from_iter(text.split(['-', '/', '.', ' ']).filter(|part| !part.is_empty()));
    let numbers = parts.iter().filter(|part| part.parse::<u16>().is_ok()).count();
    let months = parts.iter().filter(|part| MONTHS.contains(part)).count();
    numbers + months == parts.len() && matches!((numbers, months), (1 | 2, 1) | (3, 0))
}

/// The first answer of a text such as `lime, lemon`.
fn first_of_several<'a>(inputs: &'a RunInputs, text: &str) -> Option<&'a str> {
    let text = text.replace(" and ", ",").replace(" or ", ",");
    let parts = text.split([',', ';', '|', '/', '+', '&', '\n']);
    let names = parts.map(|part| inputs.listed_name(part.trim())).collect::<Option<Vec<_>>>()?;
    (names.len() > 1).then(|| names[0])
}

/// Whether the text is a key or two from the name. Numbers and short words, as in `type B`, differ on purpose.
fn is_misspelling(text: &str, name: &str) -> bool {
    if text.len().abs_diff(name.len()) > 4 {
        return false;
    }
    let (typed, listed) = remove_shared_words(text, name);
    if listed.contains(char::is_numeric) || is_negation_of(&typed, &listed) || is_negation_of(&listed, &typed) {
        return false;
    }
    let distance = strsim::osa_distance(&typed, &listed);
    match typed.chars().count().max(listed.chars().count()) {
        0..=2 => false,
        // Only swapped letters, since `cat`, `car` and `cap` are all words.
        3 => distance == 1 && strsim::levenshtein(&typed, &listed) == 2,
        4..=7 => distance == 1,
        _ => distance <= 2,
    }
}

/// What is left of each text, folded and joined, without the words that both have.
fn remove_shared_words(first: &str, second: &str) -> (String, String) {
    let split = |text: &str| Vec::from_iter(text.split([' ', '_', '-']).map(fold));
    let first = split(first);
    let second = split(second);
    let only_in_first = first.iter().filter(|word| !second.contains(word));
    let only_in_second = second.iter().filter(|word| !first.contains(word));
    (only_in_first.cloned().collect(), only_in_second.cloned().collect())
}

/// Whether the first word denies the second, as `undamaged` does `damaged`.
fn is_negation_of(negation: &str, word: &str) -> bool {
    matches!(negation.strip_suffix(word), Some("un" | "in" | "ab" | "no"))
}
