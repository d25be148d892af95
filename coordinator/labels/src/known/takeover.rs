//! Lets one voter overrule the label-free pseudo-labels, if the known labels clearly show that it is better.
//!
//! The review chooses its rows without knowing their answers, so those compare the two fairly. Rows that a person
//! chose may all be corrections, on which any voter beats the pseudo-labels, so they must first pass some checks.

use super::Origin;
use super::sources::{LABEL_FREE, Label, Sources, merge};
use crate::interval::{SCORE, interval};
use std::collections::HashMap;

/// The shares that a voter may get. A small one overturns only close votes, which is all that doubtful rows can
/// justify.
const SHARES: [f64; 8] = [0.02, 0.1, 0.2, 0.3, 0.4, 0.55, 0.7, 0.9];
/// Evidence is clear at this many standard errors.
const CLEAR: f64 = 2.0;
/// Taken off the lower bound of a voter's accuracy on corrections, because a wrong takeover spoils many labels.
const SAFETY: f64 = 0.1;
/// A person's rows must cover this share of the answers that as many random rows would.
const VARIED: f64 = 0.5;

/// Each source's share: all for the label-free pseudo-labels, unless a voter takes over.
pub(super) fn choose_shares(sources: &Sources, labels: &[Label]) -> Vec<f64> {
    let is_by_review = |label: &Label| matches!(label.origin, Origin::Random | Origin::Doubtful);
    let mut best = share_out(sources, LABEL_FREE, 0.0);
    let mut most_gained = 0.0;
    for voter in 1..sources.leaders.len() {
        let contest = Contest { ours: &sources.leaders[LABEL_FREE], theirs: &sources.leaders[voter] };
        let answered = labels.iter().filter(|label| contest.has_both(label.row));
        let (mut counted, chosen): (Vec<Label>, Vec<Label>) = answered.partition(|label| is_by_review(label));
        if contest.may_count(&chosen) {
            counted.extend(chosen);
        } else {
            // They can still speak against the voter.
            counted.extend(chosen.iter().filter(|label| contest.ours[label.row] == Some(label.answer)));
        }
        let is_sample = 2 * counted.iter().filter(|label| label.origin == Origin::Doubtful).count() < counted.len();
        let mut candidates = SHARES;
        // Of equally good shares, the first wins. A sample of all rows speaks for the sure ones too.
        if is_sample {
            candidates.reverse();
        }
        for share in candidates {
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

fn share_out(sources: &Sources, voter: usize, share: f64) -> Vec<f64> {
    let mut shares = vec![0.0; sources.leaders.len()];
    shares[voter] = share;
    shares[LABEL_FREE] = 1.0 - share;
    shares
}

/// How many more labelled rows the mixture mends than it breaks; 0 if a sign test puts that down to chance.
fn count_clear_gain(sources: &Sources, labels: &[Label], shares: &[f64]) -> f64 {
    let mut mended = 0.0;
    let mut broken = 0.0;
    for label in labels {
        let best = merge(sources.mix(label.row, shares)).into_iter().rev().max_by(|a, b| a.1.total_cmp(&b.1));
        let is_right = best.is_some_and(|(answer, _)| answer == label.answer);
        let was_right = sources.label_free(label.row) == Some(label.answer);
        mended += f64::from(is_right && !was_right);
        broken += f64::from(was_right && !is_right);
    }
    if mended - broken > CLEAR * f64::sqrt(mended + broken) { mended - broken } else { 0.0 }
}

/// Each row's label-free pseudo-label, and one voter's answer.
struct Contest<'a> {
    ours: &'a [Option<usize>],
    theirs: &'a [Option<usize>],
}

impl Contest<'_> {
    fn has_both(&self, row: usize) -> bool {
        self.ours[row].is_some() && self.theirs[row].is_some()
    }

    /// Whether rows that a person chose may count for the voter.
    ///
    /// If errors are independent, the voter's accuracy shows even on corrections, and its agreement with the
    /// pseudo-labels is at least the product of the two accuracies. So it is better if the square of its accuracy
    /// exceeds that agreement. This must be clear, unless the rows look like a random sample.
    fn may_count(&self, labels: &[Label]) -> bool {
        if labels.is_empty() || !are_varied(labels, self.ours) || !are_varied(labels, self.theirs) {
            return false;
        }
        let agree = |row: usize| self.ours[row] == self.theirs[row];
        let agreement = share_true((0..self.ours.len()).filter(|&row| self.has_both(row)).map(agree));
        let confirmed = share_true(labels.iter().map(|label| agree(label.row) && self.is_right(label)));
        let scores = Vec::from_iter(labels.iter().map(|label| f64::from(self.is_right(label))));
        let accuracy = scores.iter().sum::<f64>() / scores.len() as f64;
        let looks_random = confirmed >= 0.5 * agreement;
        let least = if looks_random { accuracy } else { interval(&scores, SCORE)[0] - SAFETY };
        least > agreement.sqrt()
    }

    fn is_right(&self, label: &Label) -> bool {
        self.theirs[label.row] == Some(label.answer)
    }
}

/// Whether the labels have about as many of these answers as random rows would. Corrections of a few classes say
/// nothing about a voter on the others.
fn are_varied(labels: &[Label], answers: &[Option<usize>]) -> bool {
    let mut counts = HashMap::<usize, usize>::new();
    for label in labels {
        *counts.entry(label.answer).or_default() += 1;
    }
    // Good and Turing's estimate of how many rows have an answer that the sample has.
    let expected = share_true(labels.iter().map(|label| counts[&label.answer] > 1));
    counts.len() > 1
        && share_true(answers.iter().flatten().map(|answer| counts.contains_key(answer))) >= VARIED * expected
}

fn share_true(values: impl Iterator<Item = bool>) -> f64 {
    let mut all = 0.0;
    let mut found = 0.0;
    for value in values {
        all += 1.0;
        found += f64::from(value);
    }
    found / f64::max(all, 1.0)
}
