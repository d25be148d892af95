//! Merges an edit with the label that stands, given the label that its author saw. The sheet and the browser both go
//! through this, so it does not matter which came first. Pure.

use super::{KnownLabel, Version};
use crate::lists::{Side, merge_lists};
use quorum_data::schema::ItemSchema;
use std::collections::HashMap;

/// What a person made of a label.
pub struct Edit<'a> {
    /// The label that the sheet or the page showed.
    pub base: Option<&'a str>,
    pub label: KnownLabel,
    /// Whether the standing label's rivals were shown too. The edit then settles the cells that it changes.
    pub has_seen_rivals: bool,
    /// `None` unless the label is a list.
    pub items: Option<&'a ItemSchema>,
}

/// The last decision on each item. A skip counts only if it holds a rival of the voters' label.
pub fn find_standing(labels: &[KnownLabel]) -> HashMap<&str, &KnownLabel> {
    let counted = labels.iter().filter(|label| !label.skipped || !label.rivals.is_empty());
    counted.map(|label| (label.item.as_str(), label)).collect()
}

impl Edit<'_> {
    /// The label with the changes of both. A cell that both changed gets the edit's value, and the other value stays as
    /// a rival.
    pub fn merge_into(&self, standing: &KnownLabel) -> KnownLabel {
        let mut merged = self.label.clone();
        if !standing.skipped {
            merged.answer = self.apply(standing.answer.as_deref(), Side::Edit);
            if merged.answer == standing.answer {
                merged.place = standing.find_place();
            }
            let answer = self.apply(standing.answer.as_deref(), Side::Standing);
            merged.add_rival(Version { answer, place: standing.find_place() });
        }
        if self.has_seen_rivals && self.items.is_none() {
            return merged;
        }
        let winner = if self.has_seen_rivals { Side::Edit } else { Side::Standing };
        for rival in &standing.rivals {
            merged.add_rival(Version { answer: self.apply(rival.answer.as_deref(), winner), place: rival.place });
        }
        merged
    }

    /// `other` with the edit's changes. `winner` has its way in a cell that both changed.
    pub fn apply(&self, other: Option<&str>, winner: Side) -> Option<String> {
        let edited = self.label.answer.as_deref();
        let answer = match self.items {
            _ if other == self.base => edited,
            _ if edited == self.base => other,
            Some(schema) if edited.is_some() && other.is_some() => {
                let read = |label: Option<&str>| schema.read_label(label.unwrap_or_default());
                let merged = merge_lists(schema, &read(self.base), &read(other), &read(edited), winner);
                return Some(schema.write_label(&merged));
            }
            _ if winner == Side::Edit => edited,
            _ => other,
        };
        answer.map(str::to_owned)
    }
}
