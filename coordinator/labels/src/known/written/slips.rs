//! Tells a clearly new answer from a word that may be a reviewer's mark, a slip or a spreadsheet's doing.

use super::UnclearLabel;
use super::forms::{SIGNS, is_distinct, is_other_code, is_plural_of};
use super::listed::fold;
use crate::inputs::RunInputs;
use crate::known::{NONE_OF_THESE, Origin};
use quorum_data::Record;
use std::collections::{BTreeMap, BTreeSet};

/// What people write to judge a label rather than to give one, without spaces.
const MARKS: &str = "ok okay o.k k yes y yep yeah yup true t correct right good fine same ditto agree agreed accept \
                     accepted approve approved confirm confirmed checked done keep valid verified ja oui si sí v x xx \
                     no n nope false f wrong incorrect bad nok notok ng reject rejected nein non none neither nothing \
                     noneoftheabove noneofthem na unsure notsure uncertain unclear maybe idk dunno don'tknow dontknow \
                     can'ttell skip tbd delete remove looksgood lgtm +1";
/// Where one of a group is an answer, the others are answers too.
const OPPOSITES: [&[&str]; 8] = [
    &["yes", "no"],
    &["y", "n"],
    &["true", "false"],
    &["ok", "ng", "nok", "notok"],
    &["good", "bad"],
    &["left", "right", "up", "down"],
    &["correct", "incorrect", "wrong"],
    &["accept", "reject"],
];
/// Among this many single letters, even `X` and `Y` are answers.
const MANY_LETTERS: usize = 8;
/// Without a list, a text is compared with this many of the commonest answers.
const MOST_CLASSES: usize = 256;
/// Two wrong keys take two letters from a name and add two others.
const MOST_OTHER_LETTERS: u32 = 4;

/// The answers that rows already have.
#[derive(Debug, Clone)]
pub struct AnswersInUse {
    folded: BTreeSet<String>,
    /// Those that recur, as classes do and readings do not. `None` until the models have answered.
    classes: Option<Vec<String>>,
}

impl AnswersInUse {
    pub(super) const fn none() -> Self {
        Self { folded: BTreeSet::new(), classes: None }
    }

    /// From one answer for each row that has it.
    pub fn count<'a>(answers: impl IntoIterator<Item = &'a str>) -> Self {
        let mut rows = BTreeMap::<&str, usize>::new();
        for answer in answers {
            *rows.entry(answer).or_default() += 1;
        }
        // Where answers recur as a rule, one that does not is a rare class.
        let are_classes = 3 * rows.len() <= 2 * rows.values().sum::<usize>();
        let mut recurring = Vec::from_iter(rows.iter().filter(|(_, rows)| are_classes || **rows > 1));
        recurring.sort_by_key(|(_, rows)| std::cmp::Reverse(**rows));
        let classes = recurring.into_iter().take(MOST_CLASSES).map(|(answer, _)| (*answer).to_owned());
        Self { classes: Some(classes.collect()), folded: rows.keys().map(|answer| fold(answer)).collect() }
    }

    /// Adds an answer that a person has asked for.
    pub fn allow(&mut self, answer: &str) {
        self.folded.insert(fold(answer));
    }

    pub(super) fn has_spelling(&self, answer: &str) -> bool {
        self.folded.contains(&fold(answer))
    }

    /// Whether a row has this answer, or its opposite.
    pub fn has(&self, answer: &str) -> bool {
        let answer = fold(answer);
        let groups = OPPOSITES.iter().filter(|group| group.contains(&answer.as_str()));
        self.folded.contains(&answer) || groups.copied().flatten().any(|word| self.folded.contains(*word))
    }
}

/// What to ask before an unlisted text becomes an answer; `None` if it is clearly meant as one.
pub(super) fn query(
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
    let names = match list.is_empty() {
        true => Vec::from_iter(in_use.classes.as_ref()?),
        false => Vec::from_iter(list.iter().flatten()),
    };
    if is_mark(text) && !is_further_letter(text, &names) {
        let question =
            format!("looks like a mark, not an answer; did you mean the row's present label, or `{NONE_OF_THESE}`?");
        return Some(UnclearLabel::ask(text, &question));
    }
    if let Some(name) = inputs.listed_names().find_id(text) {
        return Some(UnclearLabel::suggest(text, "is an id, but other ids of the list are names", name));
    }
    let is_error = text.starts_with('#') && text.ends_with(['?', '!']);
    let is_like_a_date = |name: &&String| name.contains(['-', '/']) && !name.contains(char::is_alphabetic);
    if is_error
        || may_be_spreadsheet_date(text)
            && names.iter().any(is_like_a_date)
            && !names.iter().any(|name| may_be_spreadsheet_date(name))
    {
        let question =
            "may have been rewritten by a spreadsheet; did you mean another answer? Type it after an apostrophe.";
        return Some(UnclearLabel::ask(text, question));
    }
    if let Some(first) = first_of_several(inputs, text) {
        return Some(UnclearLabel::suggest(text, "names several answers, but a row has one", first));
    }
    query_spelling(inputs, record, text, names, origin)
}

/// What to ask about a text that is spelled nearly like one of the `names`.
fn query_spelling(
    inputs: &RunInputs,
    record: &Record,
    text: &str,
    mut names: Vec<&String>,
    origin: Origin,
) -> Option<UnclearLabel> {
    let list = &inputs.config.data.choices;
    // Codes and amounts that differ in a digit are no slips, and they are the bulk of what is read from images.
    if list.is_empty() && text.contains(char::is_numeric) {
        return None;
    }
    let letters = letter_set(text);
    names.retain(|name| (letters ^ letter_set(name)).count_ones() <= MOST_OTHER_LETTERS);
    let folded = fold(text);
    if names.iter().any(|name| is_distinct(text, name)) {
        return None;
    }
    let is_plural = |name: &&String| is_plural_of(&folded, &fold(name)) || is_plural_of(&fold(name), &folded);
    if let Some(name) =
        inputs.grader(Some(record)).choice(text).or_else(|| names.iter().copied().find(is_plural).cloned())
    {
        // The page shows the listed form beside a new answer. In a file, nothing tells which of them is meant.
        let is_unclear = origin == Origin::Given && !list.is_empty() && !is_other_code(text, &name);
        return is_unclear.then(|| UnclearLabel::suggest(text, "is not in --choices, even as a synonym", &name));
    }
    let mut names = names.into_iter().map(String::as_str).chain([NONE_OF_THESE, "confirm"]);
    names.find(|name| is_misspelling(text, name)).map(|name| UnclearLabel::suggest(text, "may be misspelt", name))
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

fn is_mark(text: &str) -> bool {
    let folded = fold(text);
    let word = folded.trim_end_matches(|c: char| !c.is_alphanumeric() && !SIGNS.contains(&c));
    !text.contains(char::is_alphanumeric) || MARKS.split(' ').any(|mark| mark == word)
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
    let words = |text: &str| Vec::from_iter(text.split([' ', '_', '-']).map(fold));
    let mut typed = words(text);
    let mut listed = words(name);
    let shared = Vec::from_iter(typed.iter().filter(|word| listed.contains(word)).cloned());
    typed.retain(|word| !shared.contains(word));
    listed.retain(|word| !shared.contains(word));
    let typed = typed.concat();
    let listed = listed.concat();
    let is_negation = ["un", "in", "ab", "no"]
        .iter()
        .any(|not| format!("{not}{listed}") == typed || format!("{not}{typed}") == listed);
    if listed.contains(char::is_numeric) || is_negation {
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
