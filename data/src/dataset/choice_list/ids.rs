//! Tells the ids of answers from numbers that belong to them: `0 banana` has an id, and `2 doors` does not. Pure.

use quorum_core::answer::{Grader, Notation};
use std::collections::HashSet;

/// What may stand between an id and its name.
const GAPS: [char; 7] = [' ', '.', ':', ')', '-', '_', '='];
/// So many different numbers before different names are ids, whatever they are.
const MANY: usize = 5;

/// A number, or a code such as WordNet's `n01440764` or Freebase's `/m/01g317`.
pub(super) fn is_id(text: &str) -> bool {
    let digits = |text: &str, least: usize| text.len() >= least && text.bytes().all(|b| b.is_ascii_digit());
    let code = text.strip_prefix(|c: char| c.is_ascii_alphabetic()).is_some_and(|rest| digits(rest, 5));
    digits(text, 1) || code || ["/m/", "/g/"].iter().any(|start| text.starts_with(start)) && !text.contains(' ')
}

/// Whether these are the ids of these names, rather than numbers with their units (`2 stars`) or synonyms (`2, two`).
pub(super) fn belong_to(ids: &[String], names: &[String]) -> bool {
    if ids.len() < 2 || !ids.iter().all(|id| is_id(id)) || HashSet::<&String>::from_iter(ids).len() < ids.len() {
        return false;
    }
    let grader = Grader::from(Notation::Text);
    let words = Grader::from(Notation::Wide);
    let keys: HashSet<_> = names.iter().map(|name| grader.read(name).map(|answer| answer.key)).collect();
    let synonyms = ids.iter().zip(names).filter(|(id, name)| words.same(id, name)).count();
    10 * keys.len() >= 9 * names.len() && 2 * synonyms < ids.len()
}

/// The ids and the names, if every text is like `0 banana`, `1. pear` or `n02085620-Chihuahua`.
pub(in crate::dataset) fn before_names(texts: &[String]) -> Option<(Vec<String>, Vec<String>)> {
    let split = |text: &String| {
        let (id, rest) =
            text.trim_start_matches('(').split_once(if text.starts_with('/') { &[' '] } else { &GAPS[..] })?;
        // Not `1.5 litres`, `10-20` or `3:30`.
        let is_number = !text.contains(&format!("{id} ")) && rest.starts_with(|c: char| c.is_ascii_digit());
        let name = rest.trim_start_matches(GAPS);
        (!is_number && !name.is_empty()).then(|| (id.to_owned(), name.to_owned()))
    };
    let (ids, names): (Vec<String>, Vec<String>) = texts.iter().map(split).collect::<Option<_>>()?;
    let is_index = |id: &String| id.starts_with('0') || !id.parse().is_ok_and(|number: u64| number > 1);
    let has_words = 2 * names.iter().filter(|name| name.starts_with(char::is_alphabetic)).count() > names.len();
    let is_numbered = |name: &String| name.split_once(GAPS).is_some_and(|(id, _)| is_id(id) && id.starts_with('0'));
    let likely = (ids.len() >= MANY || ids.iter().any(is_index)) && (has_words || names.iter().any(is_numbered));
    (likely && belong_to(&ids, &names)).then_some((ids, names))
}

/// The same for `banana 0`, if the numbers count up from 0 or 1.
pub(super) fn after_names(texts: &[String]) -> Option<(Vec<String>, Vec<String>)> {
    let split = |text: &String| {
        text.rsplit_once([' ', ':', '=']).map(|(name, id)| (id.to_owned(), name.trim_end_matches(GAPS).to_owned()))
    };
    let (ids, names): (Vec<String>, Vec<String>) = texts.iter().map(split).collect::<Option<_>>()?;
    let counts = |first: usize| ids.iter().zip(first..).all(|(id, number)| *id == number.to_string());
    ((counts(0) || counts(1)) && !names.contains(&String::new()) && belong_to(&ids, &names)).then_some((ids, names))
}
