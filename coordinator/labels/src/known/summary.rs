//! What a run reports about its known labels.

use super::Estimate;
use quorum_core::text::count;
use serde::{Deserialize, Serialize};

/// What the known labels did to a generation's pseudo-labels.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Rows that the teacher answered.
    pub rows: usize,
    /// The rows that a person labelled.
    pub by_person: Vec<u64>,
    /// How many of those had another pseudo-label, and how many fit no answer.
    pub corrected: usize,
    pub dropped: usize,
    /// Other rows whose label changed.
    pub changed: usize,
    /// Known labels that cannot be trained on: the teacher was not asked about their row, or no whole response gives them.
    pub unused: usize,
    /// Whether images could be compared.
    pub spreads: bool,
    pub estimate: Option<Estimate>,
}

impl Summary {
    /// One sentence without a full stop.
    pub fn line(&self) -> String {
        let dropped = if self.dropped > 0 { format!(", {} fitting no answer", self.dropped) } else { String::new() };
        format!(
            "a person labelled {} of {} ({}{dropped}), which changed the label of {}",
            self.by_person.len(),
            count(self.rows as u64, "row"),
            count(self.corrected as u64, "correction"),
            count(self.changed as u64, "other row")
        )
    }

    /// Lines for a terminal.
    pub fn lines(&self) -> Vec<String> {
        let alone = "known labels do not spread to similar images: that needs image features, pool.neighbours above 0, and a question \
                     and answers that recur";
        let unused = format!(
            "warning: {} cannot be trained on: the run's steps do not reach the row, or no response of at most rollout.max_new_tokens \
             gives the label",
            count(self.unused as u64, "known label")
        );
        let notes = [(!self.spreads).then(|| alone.to_owned()), (self.unused > 0).then_some(unused)];
        std::iter::once(self.line()).chain(self.estimate.map(|e| e.line())).chain(notes.into_iter().flatten()).collect()
    }
}
