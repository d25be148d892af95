//! Weighs voters so that their vote is a plain majority, but for two things: a voter that is shown to be blind has
//! almost no say, and a tie goes to the voter that the others agree with more.
//!
//! Agreement cannot justify more than that. Models share their errors, so two that agree closely may both be wrong.

use super::agreement::{Pair, Pairs};
use super::consistency::is_partial;
use super::suspects::find_constant_answer;
use super::{Ballots, Doubt, Evidence, Strengths, mean};

/// A voter has a whole vote if its kappa with any other may be as high as this.
const FAIR_KAPPA: f64 = 0.2;
/// Two voters with this kappa see the same things, and refute a constant one unless they usually give its answer.
const GOOD_KAPPA: f64 = 0.5;
const USUAL: f64 = 0.7;
/// A voter with less of a vote counts as blind.
pub(super) const SIGHTED: f64 = 0.5;
/// The share of a vote that a blind voter keeps.
const BLIND: f64 = 0.01;
/// The share of a vote with which a voter loses every tie.
const LOSES_TIES: f64 = 0.9;
/// The agreement of two voters is shrunk towards that of all, with the weight of this many rows.
const TYPICAL_ROWS: f64 = 2.0;

pub(super) fn count_votes(pairs: &Pairs, rows: &[&Ballots], voters: usize) -> Strengths {
    let sights = measure_sights(pairs, rows, voters);
    let has_detector = (0..voters).any(|voter| is_detector(rows, voter));
    let merits = if has_detector { vec![0.0; voters] } else { measure_merits(pairs, &sights) };
    // Merits differ by less than 1, so they cannot add up to a whole vote.
    let by_voter = sights.iter().zip(merits).map(|(sight, merit)| sight * (1.0 + merit / voters as f64)).collect();
    let sighted = count_sighted(pairs, &sights);
    // A constant voter that nobody seconds cannot settle the disputes of two others.
    let is_idle = |&voter: &usize| {
        let is_constant = find_constant_answer(rows, voter).is_some();
        is_constant && sights[voter] >= SIGHTED && !pairs.is_mostly_seconded(voter)
    };
    if sighted > 2 + (0..voters).filter(is_idle).count() {
        Strengths { by_voter, evidence: Evidence::Agreement, doubt: None }
    } else {
        Strengths { by_voter, evidence: Evidence::None, doubt: Some(Doubt::NoEvidence) }
    }
}

/// Whether a voter gives one answer and skips the other rows. It speaks by its choice of rows, so agreement on those
/// rows says nothing about it or about its partner.
fn is_detector(rows: &[&Ballots], voter: usize) -> bool {
    let answered = rows.iter().filter(|row| row[voter].answer().is_some()).count();
    is_partial(answered, rows.len()) && find_constant_answer(rows, voter).is_some()
}

/// The number of voters that share rows with another, and are not shown to be blind.
pub(super) fn count_sighted(pairs: &Pairs, sights: &[f64]) -> usize {
    (0..sights.len()).filter(|&voter| pairs.list_partners(voter).count() > 0 && sights[voter] >= SIGHTED).count()
}

/// Each voter's share of a whole vote: 1, unless it agrees with every other little more than by chance.
pub(super) fn measure_sights(pairs: &Pairs, rows: &[&Ballots], voters: usize) -> Vec<f64> {
    let is_constant = Vec::from_iter((0..voters).map(|voter| find_constant_answer(rows, voter).is_some()));
    let comparable = Vec::from_iter((0..voters).filter(|&voter| !is_detector(rows, voter)));
    let measure = |voter: usize| {
        if !comparable.contains(&voter) {
            return 1.0;
        }
        // Two constant voters that differ say nothing about each other.
        let tells = |other: usize, pair: &Pair| !(is_constant[voter] && is_constant[other] && pair.observed == 0.0);
        let partners =
            comparable.iter().filter_map(|&other| pairs.find(voter, other).filter(|pair| tells(other, pair)));
        let highest = partners.map(find_highest_kappa).reduce(f64::max);
        let sight = highest.map_or(1.0, |kappa| (kappa / FAIR_KAPPA).clamp(BLIND, 1.0));
        if is_constant[voter] { sight * judge_constant_voter(pairs, voter, &is_constant) } else { sight }
    };
    (0..voters).map(measure).collect()
}

/// A constant voter may be blind, or the answer may always be the same. Only the voters whose answers vary can tell.
fn judge_constant_voter(pairs: &Pairs, voter: usize, is_constant: &[bool]) -> f64 {
    let varying = Vec::from_iter((0..is_constant.len()).filter(|&other| !is_constant[other]));
    let agreements = varying.iter().filter_map(|&other| Some(pairs.find(voter, other)?.observed));
    let closest = agreements.reduce(f64::max).unwrap_or(1.0);
    let see_alike = varying.iter().any(|&a| varying.iter().any(|&b| pairs.kappa(a, b) >= GOOD_KAPPA));
    if see_alike && closest < USUAL {
        BLIND
    } else if closest <= 0.5 {
        LOSES_TIES
    } else {
        1.0
    }
}

/// The highest kappa that a pair's rows allow. Few rows, or one answer in nearly all of them, rule nothing out.
fn find_highest_kappa(pair: Pair) -> f64 {
    let noise = 2.0 * (pair.chance * (1.0 - pair.chance) / pair.rows).sqrt() + 2.0 / pair.rows;
    (pair.observed - pair.chance + noise) / (1.0 - pair.chance).max(f64::MIN_POSITIVE)
}

/// How much more each voter agrees with the others than they do on average. Blind ones say nothing about it, and the
/// closer half of the rest may be its copies, so neither count.
fn measure_merits(pairs: &Pairs, sights: &[f64]) -> Vec<f64> {
    let voters = sights.len();
    let all = (0..voters).flat_map(|voter| pairs.list_partners(voter));
    let typical = mean(all.map(|pair| pair.observed)).unwrap_or_default();
    let shrink = |pair: Pair| (pair.observed * pair.rows + typical * TYPICAL_ROWS) / (pair.rows + TYPICAL_ROWS);
    let mut agreements = Vec::new();
    for voter in 0..voters {
        let others = (0..voters).filter(|&other| sights[other] >= SIGHTED);
        let mut with_each = Vec::from_iter(others.filter_map(|other| pairs.find(voter, other)).map(shrink));
        with_each.sort_by(f64::total_cmp);
        with_each.truncate(with_each.len() / 2);
        agreements.push(mean(with_each.into_iter()));
    }
    let centre = mean(agreements.iter().flatten().copied()).unwrap_or_default();
    agreements.iter().map(|agreement| agreement.map_or(0.0, |agreement| agreement - centre)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fusion::Ballot;

    #[test]
    fn the_highest_kappa_adds_two_standard_errors_and_two_rows() {
        // The standard error is 0.04, so the agreement may be 0.5 + 0.08 + 0.02.
        let highest = find_highest_kappa(Pair { observed: 0.5, chance: 0.2, rows: 100.0 });
        assert!((highest - 0.5).abs() < 1e-12, "{highest}");
    }

    #[test]
    fn agreement_on_few_rows_is_shrunk_more() {
        let vote = |answer| Ballot { answers: vec![(answer, 1.0)], features: None };
        let rows = [
            [vote(0), vote(0), vote(0)],
            [vote(1), vote(1), vote(1)],
            [vote(0), vote(0), Ballot::default()],
            [vote(0), vote(1), Ballot::default()],
            [vote(1), vote(0), Ballot::default()],
            [vote(1), vote(2), Ballot::default()],
        ];
        let pairs = Pairs::measure(&rows.each_ref().map(|row| &row[..]), 3);
        let merits = measure_merits(&pairs, &[1.0; 3]);
        // The typical agreement is 5/6, so 3 of 6 rows become 7/12, and 2 of 2 become 11/12.
        for (voter, expected) in [-1.0 / 9.0, -1.0 / 9.0, 2.0 / 9.0].into_iter().enumerate() {
            assert!((merits[voter] - expected).abs() < 1e-12, "{merits:?}");
        }
    }
}
