//! Tells another form of a listed answer, such as `Pears.` for `pear`, from another answer that only looks like one.

use super::listed::fold;
use crate::inputs::RunInputs;
use crate::known::KnownLabel;
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::Record;

/// A sign makes another grade, blood group or note.
pub(super) const SIGNS: [char; 6] = ['+', '-', '−', '–', '#', '*'];
/// Nouns and surnames that look like plurals but name another thing.
const NO_PLURALS: &str = "glasses spectacles shorts tights jeans pants trunks scales goods greens grounds woods arms \
                          customs news darts checkers ruins remains works williams roberts adams edwards richards \
                          peters stevens stephens andrews matthews daniels owens evans phillips rogers hughes jacobs \
                          walters michaels simons johns samuels collins";

/// Whether the text is an answer of its own, although a grader may take it for `name`.
pub(super) fn is_distinct(text: &str, name: &str) -> bool {
    let typed = fold(text);
    let listed = fold(name);
    let is_word = name.len() > 2 && name.ends_with(char::is_lowercase);
    let differs_by_sign = !is_word && typed.trim_matches(SIGNS) == listed.trim_matches(SIGNS);
    let is_false_plural = |noun: &str| noun == typed || (noun == listed && is_plural_of(noun, &typed));
    differs_by_sign || NO_PLURALS.split(' ').any(is_false_plural)
}

pub(super) fn is_plural_of(plural: &str, singular: &str) -> bool {
    matches!(plural.strip_prefix(singular), Some("s" | "es"))
}

/// Whether both are codes or amounts that differ in more than their separators, as `LTS 204` and `LT 204` do.
pub(super) fn is_other_code(text: &str, name: &str) -> bool {
    let is_code = |text: &str| text.contains(char::is_numeric) && !text.contains(char::is_lowercase);
    let letters = |text: &str| text.replace(|c: char| !c.is_alphabetic() && c != '(', "");
    is_code(text) && is_code(name) && letters(text) != letters(name)
}

/// The listed answer that the text gives in the plural, in words for digits, or with punctuation.
pub(crate) fn find_listed_form(inputs: &RunInputs, record: &Record, text: &str) -> Option<String> {
    let name = inputs.grader(Some(record)).choice(text)?;
    let adds_sign = text.ends_with(SIGNS) && !text.starts_with('*') && !name.ends_with(SIGNS);
    if adds_sign || is_distinct(text, &name) || is_other_code(text, &name) {
        return None;
    }
    Some(name)
}

/// The cells of a file that were read as another form of a listed answer.
#[derive(Default)]
pub struct Respellings {
    cells: u64,
    /// The note's words on the first of them.
    example: Option<String>,
}

impl Respellings {
    /// Counts a cell if its `text` was respelled to give this label.
    pub fn observe(&mut self, inputs: &RunInputs, record: &Record, text: &str, label: &KnownLabel) {
        if !inputs.uses_list(record) || inputs.listed_name(text).is_some() {
            return;
        }
        let Some(name) = &label.answer else { return };
        if find_listed_form(inputs, record, text).as_ref() != Some(name) {
            return;
        }
        self.cells += 1;
        if self.example.is_none() {
            let text = printable(text.trim(), 60);
            let name = printable(name, 60);
            self.example = Some(format!("`{text}` as `{name}`; if it is an answer of its own, write `new: {text}`"));
        }
    }

    /// A note for the user, if there were any.
    pub fn describe(&self) -> Option<String> {
        let example = self.example.as_ref()?;
        Some(format!("read {} in the list's spelling, such as {example}", count(self.cells, "label")))
    }
}
