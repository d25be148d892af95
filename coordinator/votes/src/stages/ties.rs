//! Which of a row's answers wins where the largest share of the vote should not decide. The shares keep their places.

use super::readings::move_to_front;
use crate::table::Row;
use quorum_core::fusion::{Ballot, Ballots, Evidence, Fuser, fuse};
use quorum_core::seed::Stream;

/// It takes this many rows that another voter answered too, to show a voter's habit.
const MIN_ROWS: usize = 10;
/// A voter whose answers lead by less has no say, so it is no measure for the others.
const MIN_LEAD: f32 = 0.01;

/// How sure a voter usually is.
#[derive(Clone, Copy)]
pub(super) struct Habit {
    /// By how much its answer leads its next one, on average.
    lead: f32,
    /// Whether another voter agrees with it beyond chance.
    is_confirmed: bool,
}

/// Each voter's habit, if it is known. There are none if consistency or the user has set the weights.
pub(super) fn find_habits(rows: &[&Ballots], fuser: &Fuser, fixed: &[Option<f32>]) -> Vec<Option<Habit>> {
    if fuser.weighing.evidence == Evidence::Consistency || fixed.iter().flatten().any(|&share| share > 0.0) {
        return Vec::new();
    }
    let shared = Vec::from_iter(rows.iter().filter(|row| row.iter().filter_map(Ballot::answer).count() > 1));
    let find = |voter: usize| {
        let leads = Vec::from_iter(shared.iter().filter_map(|row| measure_lead(&row[voter])));
        let lead = (leads.iter().sum::<f64>() / leads.len() as f64) as f32;
        let is_known = fixed[voter].is_none() && leads.len() >= MIN_ROWS && lead >= MIN_LEAD;
        is_known.then_some(Habit { lead, is_confirmed: fuser.confirmed[voter] })
    };
    (0..fixed.len()).map(find).collect()
}

fn measure_lead(ballot: &Ballot) -> Option<f64> {
    let mut scores = ballot.answers.iter().map(|&(_, score)| f64::from(score));
    Some(scores.next()? - scores.next().unwrap_or_default())
}

/// A blind voter can be certain. So if one that no other confirms backs the leading answer, the vote is counted again
/// as if such voters were usually no surer than the least sure voter of this row.
pub(super) fn discount_unconfirmed(row: &mut Row, weights: &[f32], habits: &[Option<Habit>]) {
    let Some(&(leader, _)) = row.own.first() else { return };
    let answering = row.ballots.iter().zip(habits).filter_map(|(ballot, habit)| ballot.answer().and(*habit));
    let least = answering.map(|habit| habit.lead).fold(1.0, f32::min);
    let mut weights = weights.to_vec();
    let mut is_leader_discounted = false;
    for (voter, habit) in habits.iter().enumerate() {
        if let Some(habit) = habit.filter(|habit| !habit.is_confirmed && habit.lead > least) {
            weights[voter] *= least / habit.lead;
            is_leader_discounted |= row.ballots[voter].answer() == Some(leader);
        }
    }
    if !is_leader_discounted {
        return;
    }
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
