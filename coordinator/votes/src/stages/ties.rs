//! Which of a row's answers wins where the largest share of the vote should not decide. The shares keep their places.

use super::readings::move_to_front;
use crate::table::Row;
use quorum_core::fusion::{Ballot, Ballots};
use quorum_core::seed::Stream;

/// Scores that differ by less are equal but for rounding.
const SAME_SCORE: f64 = 1e-6;

/// Each voter's confidences in its own answers, in ascending order.
pub(super) struct OwnConfidences(Vec<Vec<f32>>);

impl OwnConfidences {
    /// `None` if all voters are always certain.
    pub fn collect(rows: &[&Ballots], voters: usize) -> Option<Self> {
        let list_sorted = |voter: usize| {
            let mut confidences = Vec::from_iter(rows.iter().filter_map(|row| Some(row[voter].answers.first()?.1)));
            confidences.sort_by(f32::total_cmp);
            confidences
        };
        let all = Vec::from_iter((0..voters).map(list_sorted));
        all.iter().flatten().any(|&confidence| confidence != 1.0).then_some(Self(all))
    }

    /// The share of the voter's confidences that lie below that of this ballot. Equal ones count half.
    fn rank(&self, voter: usize, ballot: &Ballot) -> f64 {
        let all = &self.0[voter];
        let Some(&(_, own)) = ballot.answers.first() else { return 0.0 };
        let below = all.partition_point(|&other| other < own);
        let not_above = all.partition_point(|&other| other <= own);
        (below + not_above) as f64 / (2 * all.len()) as f64
    }

    /// Each tool has its own scale of confidence, and a poor voter can be certain. So a dispute goes to the voters that
    /// are surest by their own standards. A tie is drawn by lot.
    pub fn settle_dispute<'a>(&self, row: &mut Row, weights: &[f32], name: impl Fn(usize) -> &'a str) {
        if !row.is_disputed() {
            return;
        }
        let score = |at: usize| {
            let backers = row.ballots.iter().enumerate().filter(|(_, ballot)| ballot.answer() == Some(row.own[at].0));
            backers.map(|(voter, ballot)| f64::from(weights[voter]) * self.rank(voter, ballot)).sum::<f64>()
        };
        let scores = Vec::from_iter((0..row.own.len()).map(score));
        let best = scores.iter().copied().fold(0.0, f64::max);
        let mut tied = Vec::from_iter((0..scores.len()).filter(|&at| best - scores[at] < SAME_SCORE));
        tied.sort_by_key(|&at| name(row.own[at].0));
        if best > 0.0 {
            let winner = tied[draw_below(row, tied.len())];
            move_to_front(&mut row.own, winner);
        }
    }
}

/// Lets the answer of several voters win if their weights lead by more than a `tie`, however unsure they say they are.
/// Each tool has its own scale of confidence, so that only breaks ties.
pub(super) fn put_majority_first(row: &mut Row, weights: &[f32], tie: f32) {
    let list_backers = |answer: usize| {
        let voters = row.ballots.iter().zip(weights);
        voters.filter(move |(ballot, _)| ballot.answer() == Some(answer)).map(|(_, weight)| *weight)
    };
    let support = Vec::from_iter(row.own.iter().map(|&(answer, _)| list_backers(answer).sum::<f32>()));
    let leads = |&at: &usize| {
        let is_ahead = |other: usize| other == at || support[at] - support[other] > tie;
        list_backers(row.own[at].0).count() > 1 && (0..support.len()).all(is_ahead)
    };
    if let Some(majority) = (1..row.own.len()).find(leads) {
        move_to_front(&mut row.own, majority);
    }
}

/// Breaks a tie for the lead by the row's content, so that it favours no voter and no answer, and every run agrees.
pub(super) fn draw_lots(row: &mut Row) {
    let tied = row.own.iter().take_while(|(_, share)| *share == row.own[0].1).count();
    if tied > 1 {
        let winner = draw_below(row, tied);
        row.own.swap(0, winner);
    }
}

fn draw_below(row: &Row, end: usize) -> usize {
    Stream::named(&row.record.content(), &[end as u64, 0]).below(end as u64, 0) as usize
}
