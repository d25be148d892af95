//! Merges an edit with the label that stands, given the label that its author saw. The sheet and the browser both go
//! through this, so it does not matter which came first. Pure.

use super::{KnownLabel, Version};
use crate::lists::{Side, merge_lists};
use quorum_data::schema::ItemSchema;
use std::collections::HashMap;

/// What a person made of a label.
pub struct Edit<'a> {
    /// The label that the sheet or the page showed.
    pub base: Version,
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
            let stood = standing.to_version();
            merged.set_answer(self.apply(&stood, Side::Edit));
            if merged.answer == stood.answer {
                merged.place = stood.place;
            }
            merged.add_rival(self.apply(&stood, Side::Standing));
        }
        if self.has_seen_rivals && self.items.is_none() {
            return merged;
        }
        let winner = if self.has_seen_rivals { Side::Edit } else { Side::Standing };
        for rival in &standing.rivals {
            merged.add_rival(self.apply(rival, winner));
        }
        merged
    }

    /// `other` with the edit's changes. `winner` has its way in a cell that both changed.
    pub fn apply(&self, other: &Version, winner: Side) -> Version {
        let edited = Version { place: other.place, ..self.label.to_version() };
        match self.items {
            _ if other.answer == self.base.answer => edited,
            _ if edited.answer == self.base.answer => other.clone(),
            Some(schema) if edited.answer.is_some() && other.answer.is_some() => {
                let [base, standing, edited] = [&self.base, other, &edited].map(|version| version.list_items(schema));
                let merged = merge_lists(&base, &standing, &edited, winner).into_iter();
                let (item_ids, items): (_, Vec<_>) = merged.map(|item| (item.id, item.cells)).unzip();
                Version { answer: Some(schema.write_label(&items)), place: other.place, item_ids }
            }
            _ if winner == Side::Edit => edited,
            _ => other.clone(),
        }
    }
}
