//! Which of a row's answers wins where the largest share of the vote should not decide. The shares keep their places.

use super::readings::move_to_front;
use crate::table::Row;
use quorum_core::fusion::{Ballot, Ballots, Evidence, Fuser, fuse};
use quorum_core::seed::Stream;

const SLIVER: f64 = 0.01;

/// A factor for each voter's confidences. A blind voter can be certain, so one that no other confirms counts as no
/// surer, on average, than the least sure voter.
pub(super) fn find_discounts(rows: &[&Ballots], fuser: &Fuser, fixed: &[Option<f32>]) -> Vec<f32> {
    let mut discounts = vec![1.0; fixed.len()];
    if fuser.weighing.evidence == Evidence::Consistency || fixed.iter().flatten().any(|&share| share > 0.0) {
        return discounts;
    }
    let voting = Vec::from_iter((0..fixed.len()).filter(|&voter| fixed[voter].is_none()));
    let means = Vec::from_iter(voting.iter().map(|&voter| average_lead(rows, voter)));
    let least = means.iter().copied().fold(1.0, f32::min);
    for (voter, mean) in voting.into_iter().zip(means) {
        if !fuser.confirmed[voter] {
            discounts[voter] = least / mean;
        }
    }
    discounts
}

/// By how much a voter's answer leads its next one on average; 1 if it gave none. A single row does not show a voter's
/// habit, so a sliver of a certain answer is added, by which the surer voter then still wins.
fn average_lead(rows: &[&Ballots], voter: usize) -> f32 {
    let mut sum = SLIVER;
    let mut count = SLIVER;
    for row in rows {
        let mut scores = row[voter].answers.iter().map(|&(_, score)| f64::from(score));
        if let Some(first) = scores.next() {
            sum += (first - scores.next().unwrap_or_default()).max(0.0);
            count += 1.0;
        }
    }
    (sum / count) as f32
}

/// Counts the vote again with [`find_discounts`], if they concern a voter that backs the leading answer.
pub(super) fn apply_discounts(row: &mut Row, weights: &[f32], discounts: &[f32]) {
    let Some(&(leader, _)) = row.own.first() else { return };
    let is_discounted = |(ballot, &discount): (&Ballot, &f32)| discount < 1.0 && ballot.answer() == Some(leader);
    if !row.ballots.iter().zip(discounts).any(is_discounted) {
        return;
    }
    let weights = Vec::from_iter(weights.iter().zip(discounts).map(|(weight, discount)| weight * discount));
    let recounted = fuse(&row.ballots, &weights);
    let Some(&(_, largest)) = recounted.first() else { return };
    if let Some(winner) = row.own.iter().position(|&(answer, _)| recounted.contains(&(answer, largest))) {
        move_to_front(&mut row.own, winner);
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
        let winner = Stream::named(&row.record.content(), &[tied as u64, 0]).below(tied as u64, 0);
        row.own.swap(0, winner as usize);
    }
}
