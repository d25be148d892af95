//! What `--choices` names: a text file with one answer a line, a table, JSON or YAML, or a folder of class sub-folders.
//!
//! With a list, a VLM *scores* each answer instead of writing one. This needs Quorum's own engine, and a model that
//! answers without thinking first. A run's evaluations and `compare` still use free responses, as the exported model
//! will give them. If the model often denies a listed answer, as in "No damage.", the run stops and asks you to list
//! that wording as a synonym of what it means.

mod decorated;
pub(super) mod ids;
mod lines;
mod read;
mod structured;
#[cfg(test)]
mod tests;

pub use read::read_choices;

use std::collections::{HashMap, HashSet};

const FORMAT: &str = "give a text file with one answer a line, and synonyms after commas";

/// The possible answers to a question.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChoiceList {
    /// Each answer's name, then its synonyms.
    pub answers: Vec<Vec<String>>,
    /// Each answer's id, or none at all.
    pub ids: Vec<String>,
}

impl ChoiceList {
    fn from_names(names: Vec<String>) -> Self {
        Self { answers: names.into_iter().map(|name| vec![name]).collect(), ids: Vec::new() }.with_ids_taken_out()
    }

    /// Takes out ids that are written into every name, as in `0 banana`. Ids that the list already has are kept.
    fn with_ids_taken_out(mut self) -> Self {
        let first = Vec::from_iter(self.answers.iter().map(|names| names[0].clone()));
        let Some((ids, names)) = ids::before_names(&first).or_else(|| ids::after_names(&first)) else { return self };
        self.answers.iter_mut().zip(names).for_each(|(all, name)| all[0] = name);
        if self.ids.is_empty() {
            self.ids = ids;
        }
        self.with_ids_taken_out()
    }

    /// The name for each id that is not itself a name.
    pub(super) fn names_by_id(&self) -> HashMap<&str, &String> {
        let names: HashSet<&String> = self.answers.iter().flatten().collect();
        let pairs = self.ids.iter().zip(&self.answers).filter(|(id, _)| !names.contains(id));
        pairs.filter_map(|(id, names)| Some((id.as_str(), names.first()?))).collect()
    }
}

/// With a no-break or double space, scoring and pseudo-labels would use other tokens than the model generates.
fn tidy(name: &str) -> String {
    Vec::from_iter(name.split_whitespace()).join(" ")
}
