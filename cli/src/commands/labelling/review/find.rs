//! The rows that the page offers beside its queue: those that were skipped, and those with a name.

use super::state::{ReviewState, name_row};
use quorum_data::Record;
use serde_json::{Value, json};
use std::collections::HashSet;

/// The most rows in such a list.
const LISTED: usize = 50;

impl ReviewState {
    /// The skipped rows that nobody has labelled since, the newest first.
    pub(super) fn list_skipped(&self) -> Value {
        let skipped = self.decisions.iter().rev().filter(|decision| decision.skipped);
        let records = skipped.filter_map(|decision| self.find_record(&decision.item));
        list_documents(records.filter(|record| self.review.guess(record.row).is_some_and(|guess| !guess.by_person)))
    }

    /// The rows whose id or file name holds `text`, in any case.
    pub(super) fn find_by_name(&self, text: &str) -> Value {
        let text = text.trim().to_lowercase();
        let has_text = |name: &str| name.to_lowercase().contains(&text);
        let is_named = |record: &&Record| {
            has_text(&name_row(record)) || record.images.iter().filter_map(|image| image.path.as_deref()).any(has_text)
        };
        list_documents(
            self.review.guesses().filter_map(|guess| self.inputs.training_record(guess.row)).filter(is_named),
        )
    }
}

/// Lists a document once, however many of its fields are among the `records`.
fn list_documents<'a>(records: impl Iterator<Item = &'a Record>) -> Value {
    let mut seen = HashSet::new();
    let firsts = records.filter(|record| seen.insert(record.input_row().0));
    firsts.take(LISTED).map(|record| json!({"item": record.content(), "text": name_row(record)})).collect()
}
