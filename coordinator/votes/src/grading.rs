//! How the answers to each question of a run are compared.
//! Workers vote without a question's choices; the coordinator counts again with them.

use super::inputs::RunInputs;
use quorum_core::answer::{Grader, Label};
use quorum_data::Record;

impl RunInputs {
    /// Compares the answers to a question by the run's rules; without choices if the data is not at hand.
    pub fn grader(&self, record: Option<&Record>) -> Grader {
        let choices = record.map(|record| self.choices(record)).unwrap_or_default();
        self.config.vote.grader().with_choices(choices)
    }

    /// The label of a training question, if it has one.
    pub fn training_label(&self, row: u64) -> Option<Label> {
        let record = self.training_record(row)?;
        self.grader(Some(record)).label(record.answer.as_deref()?)
    }
}
