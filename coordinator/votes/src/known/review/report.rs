//! What a review can tell a person: which labels their decisions changed, and how right the voters are.

use super::{Item, Review};
use crate::table::NO_ANSWER;

/// A row that nobody has labelled, and whose label followed the decisions on others.
#[derive(Debug, Clone, PartialEq)]
pub struct ChangedLabel {
    pub row: u64,
    pub from: Option<String>,
    pub to: Option<String>,
}

/// How many of a pool's spot checks were right.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SpotChecks {
    /// One of the pool's rows, if they all ask the same.
    pub row: Option<u64>,
    pub checked: usize,
    /// By the label that the vote gave without any known label.
    pub right: usize,
    /// By each voter's answer. A missing one is wrong.
    pub right_by_voter: Vec<usize>,
}

impl Review {
    /// The labels that the last call of [`Self::decide`] changed.
    pub fn list_latest_changes(&self) -> Vec<ChangedLabel> {
        self.list_changes(|item| item.previous)
    }

    /// The labels that all decisions together changed.
    pub fn list_all_changes(&self) -> Vec<ChangedLabel> {
        self.list_changes(|item| item.label_free)
    }

    fn list_changes(&self, find_earlier: fn(&Item) -> Option<usize>) -> Vec<ChangedLabel> {
        let mut changes = Vec::new();
        for (index, item) in self.items.iter().enumerate().filter(|(index, _)| self.label(*index).is_none()) {
            let name = |answer: Option<usize>| self.name(item, answer?).map(str::to_owned);
            let earlier = find_earlier(item);
            let present = self.prediction(index).answer;
            if earlier != present {
                changes.push(ChangedLabel { row: item.row, from: name(earlier), to: name(present) });
            }
        }
        changes
    }

    /// One for each pool that has spot checks. These are all labelled rows that the random draw has reached, also those
    /// that were shown earlier for being doubtful. Without them, the sample would be too easy. A person who skips
    /// many rows leaves no sample.
    pub fn grade_spot_checks(&self) -> Vec<SpotChecks> {
        if self.skips_much() {
            return Vec::new();
        }
        let mut by_pool = vec![SpotChecks::default(); self.pools.len()];
        for &index in &self.draw[..self.drawn] {
            let Some(decision) = self.label(index) else { continue };
            let item = &self.items[index];
            let votes = &self.pools[item.pool].votes;
            let checks = &mut by_pool[item.pool];
            checks.row = self.pools[item.pool].asks_one_question.then_some(item.row);
            checks.checked += 1;
            checks.right += usize::from(item.label_free.unwrap_or(NO_ANSWER) == decision.answer);
            checks.right_by_voter.resize(votes.len(), 0);
            for (right, answers) in checks.right_by_voter.iter_mut().zip(votes) {
                *right += usize::from(answers[item.index_in_pool] == decision.answer);
            }
        }
        by_pool.retain(|checks| checks.checked > 0);
        by_pool
    }

    /// Whether one voter gave every label, with neither scores nor samples that could show a doubt.
    pub fn has_lone_voter(&self) -> bool {
        self.pools.iter().any(|pool| pool.has_lone_voter)
            && self.pools.iter().all(|pool| pool.has_lone_voter || !pool.has_answers)
    }
}
