//! For runs under `pool.rules=3`: lets one voter overrule the label-free pseudo-labels, if the known labels clearly
//! show that it is better.
//!
//! The review chooses its rows without knowing their answers, so those compare the two fairly. Rows that a person
//! chose may all be corrections, on which any voter beats the pseudo-labels, so they must first pass some checks.

use super::Origin;
use super::sign_test::SignTest;
use super::sources::{LABEL_FREE, Label, Sources};
use crate::interval::{SCORE, interval};
use std::collections::HashMap;

/// The shares that a voter may get. A small one overturns only close votes, which is all that doubtful rows can
/// justify.
const SHARES: [f64; 8] = [0.02, 0.1, 0.2, 0.3, 0.4, 0.55, 0.7, 0.9];
/// Taken off the lower bound of a voter's accuracy on corrections, because a wrong takeover spoils many labels.
const SAFETY: f64 = 0.1;
/// A person's rows must cover this share of the answers that as many random rows would.
const VARIED: f64 = 0.5;

/// Each source's share: all for the label-free pseudo-labels, unless a voter takes over.
pub(super) fn choose_takeover(sources: &Sources, labels: &[Label]) -> Vec<f64> {
    let mut best = share_out(sources, LABEL_FREE, 0.0);
    let mut most_gained = 0.0;
    for voter in 1..sources.leaders.len() {
        let comparison = VoterComparison { label_free: &sources.leaders[LABEL_FREE], voter: &sources.leaders[voter] };
        let counted = comparison.select_evidence(labels);
        for share in order_shares(&counted) {
            let shares = share_out(sources, voter, share);
            let gained = count_clear_gain(sources, &counted, &shares);
            if gained > most_gained {
                most_gained = gained;
                best = shares;
            }
        }
    }
    best
}

/// The shares in the order in which they are tried. Of equally good ones, the first wins.
fn order_shares(labels: &[Label]) -> [f64; SHARES.len()] {
    let mut shares = SHARES;
    let doubtful = labels.iter().filter(|label| label.origin == Origin::Doubtful).count();
    // A sample of all rows is evidence about the sure ones too, so it justifies a large share.
    if 2 * doubtful < labels.len() {
        shares.reverse();
    }
    shares
}

/// Gives one voter this share, and the label-free pseudo-labels the rest.
fn share_out(sources: &Sources, voter: usize, share: f64) -> Vec<f64> {
    let mut shares = vec![0.0; sources.leaders.len()];
    shares[voter] = share;
    shares[LABEL_FREE] = 1.0 - share;
    shares
}

/// How many more labelled rows the mixture fixes than it breaks; 0 if a sign test puts that down to chance.
fn count_clear_gain(sources: &Sources, labels: &[Label], shares: &[f64]) -> f64 {
    let mut test = SignTest::default();
    for label in labels {
        let was_right = sources.label_free(label.row) == Some(label.answer);
        let is_right = sources.find_likeliest(label.row, shares) == Some(label.answer);
        test.add(was_right, is_right, 1.0);
    }
    if test.is_clear_gain() { test.count_gain() } else { 0.0 }
}

/// Each row's label-free pseudo-label, and one voter's answer.
struct VoterComparison<'a> {
    label_free: &'a [Option<usize>],
    voter: &'a [Option<usize>],
}

impl VoterComparison<'_> {
    fn has_both(&self, row: usize) -> bool {
        self.label_free[row].is_some() && self.voter[row].is_some()
    }

    /// The known labels by which the voter is judged.
    fn select_evidence(&self, labels: &[Label]) -> Vec<Label> {
        let answered = labels.iter().filter(|label| self.has_both(label.row));
        let is_chosen_by_review = |label: &&Label| matches!(label.origin, Origin::Random | Origin::Doubtful);
        let (mut evidence, mut chosen_by_person): (Vec<Label>, Vec<Label>) = answered.partition(is_chosen_by_review);
        if !self.may_count(&chosen_by_person) {
            // They can still count against the voter.
            chosen_by_person.retain(|label| self.label_free[label.row] == Some(label.answer));
        }
        evidence.extend(chosen_by_person);
        evidence
    }

    /// Whether rows that a person chose may count for the voter.
    ///
    /// If errors are independent, the voter's accuracy shows even on corrections, and its agreement with the
    /// pseudo-labels is at least the product of the two accuracies. So it is better if the square of its accuracy
    /// exceeds that agreement. This must be clear, unless the rows look like a random sample.
    fn may_count(&self, labels: &[Label]) -> bool {
        if labels.is_empty() || !are_varied(labels, self.label_free) || !are_varied(labels, self.voter) {
            return false;
        }
        let agree = |row: usize| self.label_free[row] == self.voter[row];
        let shared_rows = (0..self.label_free.len()).filter(|&row| self.has_both(row));
        let agreement = share_true(shared_rows.map(agree));
        let confirmed = share_true(labels.iter().map(|label| agree(label.row) && self.is_voter_right(label)));
        let looks_random = confirmed >= 0.5 * agreement;

        let scores = Vec::from_iter(labels.iter().map(|label| f64::from(self.is_voter_right(label))));
        let accuracy = crate::evaluate::average(&scores);
        let least_accuracy = if looks_random { accuracy } else { interval(&scores, SCORE)[0] - SAFETY };
        least_accuracy > agreement.sqrt()
    }

    fn is_voter_right(&self, label: &Label) -> bool {
        self.voter[label.row] == Some(label.answer)
    }
}

/// Whether the labels have about as many of these answers as random rows would. Corrections of a few classes say
/// nothing about a voter on the others.
fn are_varied(labels: &[Label], answers: &[Option<usize>]) -> bool {
    let mut counts = HashMap::<usize, usize>::new();
    for label in labels {
        *counts.entry(label.answer).or_default() += 1;
    }
    if counts.len() < 2 {
        return false;
    }
    // Good and Turing's estimate of how many rows have an answer that the sample has.
    let expected = share_true(labels.iter().map(|label| counts[&label.answer] > 1));
    let covered = share_true(answers.iter().flatten().map(|answer| counts.contains_key(answer)));
    covered >= VARIED * expected
}

fn share_true(values: impl Iterator<Item = bool>) -> f64 {
    let mut all = 0.0;
    let mut found = 0.0;
    for value in values {
        all += 1.0;
        if value {
            found += 1.0;
        }
    }
    found / f64::max(all, 1.0)
}
