//! The rows of a review whose label has rivals.

use super::Review;
use crate::known::{Conflict, Place, Version};
use crate::teacher_answer::FinalLabel;
use quorum_data::Record;

impl Review {
    pub fn find_conflict(&self, row: u64) -> Option<Conflict> {
        let index = *self.by_row.get(&row)?;
        let label = &self.decided[index].as_ref().filter(|decision| !decision.label.rivals.is_empty())?.label;
        let answer = self.guess_at(index).answer.map(str::to_owned);
        let place = if label.skipped { Place::Vote } else { label.find_place() };
        let rivals = Vec::from_iter(label.rivals.iter().filter(|rival| rival.answer != answer).cloned());
        let standing = Version { answer, place, item_ids: label.item_ids.clone() };
        (!rivals.is_empty()).then_some(Conflict { standing, rivals })
    }

    /// A row's label as outputs and ledgers have it.
    pub fn make_final_label(&self, record: &Record) -> Option<FinalLabel> {
        let guess = self.guess(record.row)?;
        Some(FinalLabel {
            answer: guess.answer.map(str::to_owned),
            confidence: guess.confidence,
            by_person: guess.by_person,
            conflict: self.find_conflict(record.row).map(|conflict| conflict.describe(record)),
        })
    }

    /// The rows that have a conflict, without their repeats.
    pub fn list_conflicts(&self) -> impl Iterator<Item = u64> {
        let decided = self.items.iter().zip(&self.decided).filter(|(_, decision)| decision.is_some());
        decided.map(|(item, _)| item.row).filter(|&row| self.find_conflict(row).is_some())
    }
}
