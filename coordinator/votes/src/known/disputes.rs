//! The known labels that say which voter to trust: those of rows on which the voters differ.
//!
//! The review chooses rows without knowing their answers, so its labels are fair evidence. A person may have labelled
//! only wrong rows, on which the majority is never right, or only the rows of one answer. So the labels that a person
//! picked count only as far as they look like a random sample.

use super::Origin;
use super::sign_test::SignTest;
use super::sources::{LABEL_FREE, Label, Sources};
use std::collections::HashMap;

/// In a fair sample of disputes, the vote is wrong at most this many times as often as it is right, unless one voter is
/// plainly better.
const WRONG_FOR_EACH_RIGHT: f64 = 2.0;
/// A sample may lack the answers of this many more of its rows than expected.
const MISSED_ROWS: f64 = 5.0;
/// Fewer confirmed labels among a voter's rows say too little about the size of the sample.
const MIN_CONFIRMED: usize = 5;
const MIN_CONFIRMED_DISPUTES: usize = 2;

/// A labelled row on which the voters differ, and one of them is right.
pub(super) struct Dispute {
    pub pool: usize,
    pub row: usize,
    /// The known label.
    pub label: usize,
    /// How much it counts, from 0 to 1.
    pub weight: f64,
    /// The label-free share of each answer that a voter gave.
    pub shares: Vec<f64>,
    /// The index of the right one.
    pub right: usize,
    pub votes: Vec<CastVote>,
}

pub(super) struct CastVote {
    /// The index of the voter's share.
    pub source: usize,
    /// The index of its answer in the dispute.
    pub answer: usize,
    pub probability: f64,
}

/// The surer half of a pool's rows, or more if many are equally sure. A person who looks for errors seldom labels one.
#[derive(Clone, Copy)]
pub(super) struct SureRows {
    threshold: f32,
    share: f64,
}

impl SureRows {
    pub fn find(sources: &Sources) -> Self {
        let mut levels = Vec::from_iter((0..sources.rows()).map(|row| sources.measure_sureness(row)));
        levels.sort_by(f32::total_cmp);
        let threshold = levels.get(levels.len() / 2).copied().unwrap_or_default();
        let sure = levels.iter().filter(|level| **level >= threshold).count();
        Self { threshold, share: sure as f64 / levels.len().max(1) as f64 }
    }
}

/// A pool's known labels.
pub(super) struct LabelledPool<'a> {
    pub sources: &'a Sources,
    pub sure: SureRows,
    pub labels: &'a [Label],
}

/// The disputes of all pools, pool by pool, with at most `most` of each. `skips_much` says whether the person has
/// skipped many of the review's rows.
pub(super) fn list_disputes(pools: &[LabelledPool], skips_much: bool, most: usize) -> Vec<Dispute> {
    let is_picked = |label: &&Label| skips_much || matches!(label.origin, Origin::Given | Origin::Picked);
    let mut disputes = Vec::new();
    for (index, pool) in pools.iter().enumerate() {
        let (picked, shown): (Vec<_>, Vec<_>) = pool.labels.iter().partition(is_picked);
        let mut of_pool = pool.weigh_disputes(index, &shown, 1.0);
        if !picked.is_empty() && pool.covers_answers(&picked) {
            of_pool.extend(pool.weigh_disputes(index, &picked, pool.find_sampled_share(&picked)));
        }
        disputes.extend(of_pool.into_iter().take(most));
    }
    disputes
}

impl LabelledPool<'_> {
    fn confirms(&self, label: &Label) -> bool {
        self.sources.label_free(label.row) == Some(label.answer)
    }

    fn is_sure(&self, row: usize) -> bool {
        self.sources.measure_sureness(row) >= self.sure.threshold
    }

    /// The disputes among these labels. A correction has at most this weight.
    fn weigh_disputes(&self, pool: usize, labels: &[&Label], most_weight: f64) -> Vec<Dispute> {
        let find = |label: &&Label| Some((self.find_dispute(pool, label)?, self.confirms(label)));
        let found = Vec::from_iter(labels.iter().filter_map(find));
        let confirmed = found.iter().filter(|(_, is_confirmed)| *is_confirmed).count();
        let balanced = WRONG_FOR_EACH_RIGHT * confirmed as f64 / (found.len() - confirmed).max(1) as f64;
        let is_limited = balanced < most_weight
            && confirmed < found.len()
            && !self.shows_better_voter(labels)
            && !self.has_voter_that_wins_sign_test(labels, most_weight);
        let correction_weight = if is_limited { balanced } else { most_weight };
        let weigh =
            |(dispute, is_confirmed)| Dispute { weight: if is_confirmed { 1.0 } else { correction_weight }, ..dispute };
        found.into_iter().map(weigh).filter(|dispute| dispute.weight > 0.0).collect()
    }

    fn shows_better_voter(&self, labels: &[&Label]) -> bool {
        self.sources.leaders[1..].iter().any(|answers| self.is_better_by_corrections(answers, labels))
    }

    /// Whether the corrections alone show that a voter beats the vote. If their errors are independent, its accuracy
    /// shows even there, and its agreement with the vote is at least the product of the two accuracies.
    fn is_better_by_corrections(&self, answers: &[Option<usize>], labels: &[&Label]) -> bool {
        let corrections = Vec::from_iter(labels.iter().filter(|label| !self.confirms(label)));
        let right = corrections.iter().filter(|label| answers[label.row] == Some(label.answer)).count();
        // One more wrong answer is assumed, because a few corrections flatter.
        let accuracy = right as f64 / (corrections.len() + 1) as f64;
        let answered = answers.iter().zip(&self.sources.leaders[LABEL_FREE]).filter(|(own, _)| own.is_some());
        let agreeing = answered.clone().filter(|(own, vote)| own == vote).count();
        accuracy.powi(2) * answered.count() as f64 > agreeing as f64
    }

    /// Whether the labels confirm the vote against some voter too. A person who corrects the errors and confirms only
    /// the easy rows makes every voter look better than the vote.
    fn confirms_disputes(&self, labels: &[&Label]) -> bool {
        let is_disputed = |label: &Label| {
            self.sources.leaders[1..].iter().any(|answers| answers[label.row].is_some_and(|own| own != label.answer))
        };
        labels.iter().filter(|label| self.confirms(label) && is_disputed(label)).count() >= MIN_CONFIRMED_DISPUTES
    }

    /// Whether a voter would fix clearly more of these rows than it would break. Corrections have this weight.
    fn has_voter_that_wins_sign_test(&self, labels: &[&Label], correction_weight: f64) -> bool {
        let wins = |answers: &Vec<Option<usize>>| {
            let mut test = SignTest::default();
            for label in labels {
                let Some(answer) = answers[label.row] else { continue };
                let is_confirmed = self.confirms(label);
                test.add(is_confirmed, answer == label.answer, if is_confirmed { 1.0 } else { correction_weight });
            }
            test.is_clear_gain()
        };
        self.confirms_disputes(labels) && self.sources.leaders[1..].iter().any(wins)
    }

    /// The size of the random sample that the `confirmed` labels come from, as the rows show on which a voter agrees
    /// with the vote. If poor voters form the majority, even its sure rows are often wrong, but those that a good voter
    /// agrees with are not.
    fn estimate_sample_by_voter(&self, answers: &[Option<usize>], confirmed: &[&&Label]) -> f64 {
        let agrees = |row: usize| answers[row].is_some() && answers[row] == self.sources.label_free(row);
        let labelled = confirmed.iter().filter(|label| agrees(label.row)).count();
        if labelled < MIN_CONFIRMED {
            return 0.0;
        }
        let rows = self.sources.rows();
        let share = (0..rows).filter(|&row| agrees(row)).count() as f64 / rows as f64;
        labelled as f64 / share
    }

    /// The share of the corrections among these labels that a random sample would have. The confirmed sure rows show
    /// how large that sample is.
    fn find_sampled_share(&self, picked: &[&Label]) -> f64 {
        let confirmed = Vec::from_iter(picked.iter().filter(|label| self.confirms(label)));
        let mut sample = confirmed.iter().filter(|label| self.is_sure(label.row)).count() as f64 / self.sure.share;
        let confirms_disputes = self.confirms_disputes(picked);
        for answers in &self.sources.leaders[1..] {
            if confirms_disputes || self.is_better_by_corrections(answers, picked) {
                sample = sample.max(self.estimate_sample_by_voter(answers, &confirmed));
            }
        }
        let corrections = picked.len() - confirmed.len();
        ((sample - confirmed.len() as f64) / corrections.max(1) as f64).clamp(0.0, 1.0)
    }

    /// Whether the labels have about as many of the sure rows' answers as a random sample would. By Good and Turing's
    /// estimate, that lacks the answers of as many rows as it has answers that occur once.
    fn covers_answers(&self, picked: &[&Label]) -> bool {
        let mut counts = HashMap::<usize, usize>::new();
        for label in picked {
            *counts.entry(label.answer).or_default() += 1;
        }
        let singles = counts.values().filter(|count| **count == 1).count() as f64;
        let sure_rows = (0..self.sources.rows()).filter(|&row| self.is_sure(row));
        let answers = Vec::from_iter(sure_rows.filter_map(|row| self.sources.label_free(row)));
        let mut rows_by_answer = HashMap::<usize, usize>::new();
        for &answer in &answers {
            *rows_by_answer.entry(answer).or_default() += 1;
        }
        // A voter that makes values up gives each only once, and no sample of true labels would have those.
        let is_class = |answer: &usize| rows_by_answer[answer] > 1;
        let lacking = answers.iter().filter(|answer| is_class(answer) && !counts.contains_key(answer)).count();
        (lacking * picked.len()) as f64 <= (2.0 * singles + MISSED_ROWS) * answers.len() as f64
    }

    fn find_dispute(&self, pool: usize, label: &Label) -> Option<Dispute> {
        let entries = self.sources.entries(label.row);
        let by_voters = || entries.iter().filter(|entry| entry.source != LABEL_FREE);
        let mut answers = Vec::from_iter(by_voters().map(|entry| entry.answer));
        answers.sort_unstable();
        answers.dedup();
        let right = answers.binary_search(&label.answer).ok().filter(|_| answers.len() > 1)?;

        let mut shares = vec![0.0; answers.len()];
        let mut votes = Vec::new();
        for entry in entries {
            let Ok(answer) = answers.binary_search(&entry.answer) else { continue };
            let probability = f64::from(entry.probability);
            if entry.source == LABEL_FREE {
                shares[answer] = probability;
            } else {
                votes.push(CastVote { source: entry.source, answer, probability });
            }
        }
        Some(Dispute { pool, row: label.row, label: label.answer, weight: 1.0, shares, right, votes })
    }
}
