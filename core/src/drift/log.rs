//! The start model's clear answers, and how many of them each checked version has lost.

use super::{DriftCheck, MIN_CLEAR_ROWS};
use crate::answer::Answer;
use crate::vote::VoteRecord;
use std::collections::BTreeMap;

/// The share of all responses that a clear majority has.
const CLEAR_PERCENT: u32 = 85;

/// A clear answer of the start model.
#[derive(Debug, Clone)]
struct ClearAnswer {
    /// With a schema, the name of the field.
    field: Option<String>,
    answer: Answer,
}

/// All answers of a run's check so far. Adding one again replaces it.
#[derive(Debug, Clone, Default)]
pub struct DriftLog {
    /// By anchor. The list is empty if no majority is clear.
    start: BTreeMap<u32, Vec<ClearAnswer>>,
    /// By version and the index among the clear rows: whether each clear answer of the row is lost.
    losses: BTreeMap<u64, BTreeMap<u32, Vec<bool>>>,
    /// The checks that were made after the run had stopped, by version. Their answers are not kept.
    late: BTreeMap<u64, DriftCheck>,
}

impl DriftLog {
    /// Adds the start model's vote on an anchor. All of these come before the first greedy answer.
    pub fn add_start_vote(&mut self, anchor: u32, vote: &VoteRecord) {
        let mut clear = Vec::new();
        if vote.fields.is_empty() {
            clear.extend(find_clear_answer(vote).map(|answer| ClearAnswer { field: None, answer }));
        }
        for (name, vote) in vote.fields.iter().filter(|(name, vote)| !is_absent(name, vote)) {
            clear.extend(find_clear_answer(vote).map(|answer| ClearAnswer { field: Some(name.clone()), answer }));
        }
        self.start.insert(anchor, clear);
    }

    /// Adds a version's greedy answer to the clear row with this index, as a vote of one response.
    pub fn add_greedy_answer(&mut self, version: u64, index: u32, vote: &VoteRecord) {
        let Some((_, clear)) = self.list_clear_rows().nth(index as usize) else { return };
        let is_lost = |clear: &ClearAnswer| {
            let vote = clear.field.as_ref().map_or(Some(vote), |name| vote.fields.get(name));
            let given = vote.and_then(|vote| vote.clusters.first());
            !given.is_some_and(|given| given.answer().matches(&clear.answer))
        };
        // A response without an answer has lost it, but a prompt that failed says nothing about the model.
        let losses = if vote.pool() == 0 { Vec::new() } else { clear.iter().map(is_lost).collect() };
        self.losses.entry(version).or_default().insert(index, losses);
    }

    /// Adds a check that was made outside the run. It counts only while the run has no check of that or a later step.
    pub fn add_late_check(&mut self, check: DriftCheck) {
        self.late.insert(check.step, check);
    }

    fn list_clear_rows(&self) -> impl Iterator<Item = (&u32, &Vec<ClearAnswer>)> {
        self.start.iter().filter(|(_, clear)| !clear.is_empty())
    }

    /// The anchor that is the clear row with this index.
    pub fn find_clear_anchor(&self, index: u32) -> Option<u32> {
        self.list_clear_rows().nth(index as usize).map(|(anchor, _)| *anchor)
    }

    pub(super) fn count_voted_rows(&self) -> u32 {
        self.start.len() as u32
    }

    pub(super) fn count_clear_rows(&self) -> u32 {
        self.list_clear_rows().count() as u32
    }

    /// The rows that each check asks: the clear ones, or none if they are too few.
    pub fn count_asked_rows(&self) -> u32 {
        let clear = self.count_clear_rows();
        if clear < MIN_CLEAR_ROWS { 0 } else { clear }
    }

    /// The finished checks, oldest first.
    pub fn list_checks(&self) -> Vec<DriftCheck> {
        let asked = self.count_asked_rows() as usize;
        let finished = self.losses.iter().filter(|(_, rows)| rows.len() == asked);
        let mut checks = Vec::from_iter(finished.map(|(&step, _)| self.count_losses(step)));
        let first_unchecked = checks.last().map_or(0, |check| check.step + 1);
        checks.extend(self.late.range(first_unchecked..).map(|(_, check)| *check));
        checks
    }

    /// The check of this step, from the answers that have been added.
    pub fn count_losses(&self, step: u64) -> DriftCheck {
        let losses = self.losses.get(&step).into_iter().flat_map(BTreeMap::values).flatten();
        let compared = losses.clone().count() as u32;
        let lost = losses.filter(|is_lost| **is_lost).count() as u32;
        DriftCheck { step, compared, lost }
    }
}

fn find_clear_answer(vote: &VoteRecord) -> Option<Answer> {
    let is_clear = 100 * vote.votes(0) >= CLEAR_PERCENT * vote.pool();
    vote.clusters.first().filter(|_| is_clear).map(|cluster| cluster.answer())
}

/// Whether a field's vote is for null, or against a tag. Such answers are so many that they would hide a loss.
fn is_absent(name: &str, vote: &VoteRecord) -> bool {
    let is_tag = name.contains(": ");
    vote.clusters.first().is_some_and(|leader| leader.example == "null" || (is_tag && leader.example == "no"))
}
