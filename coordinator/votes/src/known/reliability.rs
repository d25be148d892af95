//! Adjusts the voters' weights to the disputes that a person has decided.
//!
//! The log-odds of an answer are taken to be proportional to its share of the vote. A voter's weight changes by three
//! terms: one for all fields, one for the field, and one for saying that it is absent or giving a value. All voters
//! share a fourth, for saying that the field is absent. Each term is shrunk towards 0, so a few labels decide only
//! ties, and it takes many to overrule a majority. Since this is a logistic regression on the voters' answers, it
//! allows for shared errors and for rows that were chosen for being doubtful.

use super::disputes::Dispute;
use std::ops::Range;

/// The log-odds that one vote of average weight adds.
const VOTE: f64 = 3.0;
/// The standard deviations of the terms, in log-odds, before any label.
const BY_VOTER: f64 = 0.35;
const BY_FIELD: f64 = 0.3;
const BY_KIND: f64 = 0.7;
/// No weight changes on fewer disputes, or unless that raises their penalised log-likelihood by this much.
const MIN_DISPUTES: f64 = 5.0;
const MIN_GAIN: f64 = 1.2;
const ROUNDS: usize = 20;

/// For each pool, what to add to each voter's share of the weight: first for giving a value, and then for saying that
/// the field is absent. `None` if the disputes, which are in the order of their pools, are no evidence. `weights` has
/// the voters' label-free weights in each pool.
pub(super) fn fit_adjustments(disputes: &[&Dispute], weights: &[&[f32]], voters: usize) -> Option<Vec<Vec<f64>>> {
    let pools = weights.len();
    if disputes.iter().map(|dispute| dispute.weight).sum::<f64>() < MIN_DISPUTES {
        return None;
    }
    let scale = VOTE * voters as f64;
    let mut cases = Vec::from_iter(disputes.iter().map(|dispute| Case::new(dispute, scale)));
    let before = sum_log_likelihoods(&cases);
    let mut terms = list_terms(disputes, weights, voters);
    for _ in 0..ROUNDS {
        for term in &mut terms {
            term.improve(&mut cases);
        }
    }
    let penalty: f64 = terms.iter().map(|term| (term.value / term.deviation).powi(2) / 2.0).sum();
    if sum_log_likelihoods(&cases) - penalty - before < MIN_GAIN {
        return None;
    }

    let mut adjustments = vec![vec![0.0; 2 * voters]; pools];
    for term in &terms {
        for pool in term.pool.map_or(0..pools, |pool| pool..pool + 1) {
            for source in &term.sources {
                adjustments[pool][source - 1] += term.value / scale;
            }
        }
    }
    Some(adjustments)
}

/// A dispute, with the log-odds of its answers under the terms so far.
struct Case<'a> {
    dispute: &'a Dispute,
    log_odds: Vec<f64>,
}

impl<'a> Case<'a> {
    fn new(dispute: &'a Dispute, scale: f64) -> Self {
        Self { dispute, log_odds: dispute.shares.iter().map(|share| scale * share).collect() }
    }

    fn list_probabilities(&self) -> Vec<f64> {
        let highest = self.log_odds.iter().copied().fold(f64::MIN, f64::max);
        let odds = Vec::from_iter(self.log_odds.iter().map(|log_odds| (log_odds - highest).exp()));
        let total: f64 = odds.iter().sum();
        odds.iter().map(|odds| odds / total).collect()
    }
}

fn sum_log_likelihoods(cases: &[Case]) -> f64 {
    cases.iter().map(|case| case.dispute.weight * case.list_probabilities()[case.dispute.right].ln()).sum()
}

/// What some votes add to the log-odds of their answers.
struct Term {
    /// `None` for all pools.
    pool: Option<usize>,
    /// The disputes of that pool.
    cases: Range<usize>,
    sources: Vec<usize>,
    deviation: f64,
    value: f64,
}

fn list_terms(disputes: &[&Dispute], weights: &[&[f32]], voters: usize) -> Vec<Term> {
    let mut terms = Vec::new();
    let mut add = |pool, cases: &Range<usize>, sources: &[usize], deviation| {
        terms.push(Term { pool, cases: cases.clone(), sources: sources.to_vec(), deviation, value: 0.0 });
    };
    for for_value in 1..=voters {
        add(None, &(0..disputes.len()), &[for_value, for_value + voters], BY_VOTER);
    }
    let mut cases = 0..0;
    for of_pool in disputes.chunk_by(|a, b| a.pool == b.pool) {
        let pool = Some(of_pool[0].pool);
        cases = cases.end..cases.end + of_pool.len();
        for for_value in 1..=voters {
            let for_absent = for_value + voters;
            // Without labels, a consistently wrong voter can get nearly all of the weight. So a weight is as uncertain
            // as it is far from one vote.
            let weight = weights[of_pool[0].pool].get(for_value - 1);
            let extra_votes = weight.map_or(0.0, |&weight| f64::from(weight) * voters as f64 - 1.0);
            add(pool, &cases, &[for_value, for_absent], BY_FIELD.hypot(VOTE * extra_votes));
            add(pool, &cases, &[for_value], BY_KIND);
            add(pool, &cases, &[for_absent], BY_KIND);
        }
        add(pool, &cases, &Vec::from_iter(voters + 1..=2 * voters), BY_KIND);
    }
    terms
}

impl Term {
    /// Takes one step of Newton's method, with the other terms held still.
    fn improve(&mut self, cases: &mut [Case]) {
        let cases = &mut cases[self.cases.clone()];
        let mut curvature = self.deviation.powi(-2);
        let mut slope = -self.value * curvature;
        for case in cases.iter() {
            let votes = self.sum_votes(case.dispute);
            if votes.iter().all(|votes| *votes == 0.0) {
                continue;
            }
            let by_answer = Vec::from_iter(case.list_probabilities().into_iter().zip(&votes));
            let expected: f64 = by_answer.iter().map(|(probability, votes)| probability * **votes).sum();
            let variance: f64 =
                by_answer.iter().map(|(probability, votes)| probability * (**votes - expected).powi(2)).sum();
            slope += case.dispute.weight * (votes[case.dispute.right] - expected);
            curvature += case.dispute.weight * variance;
        }
        // Far from the optimum the curvature is tiny, and a whole step would overshoot.
        let step = (slope / curvature).clamp(-1.0, 1.0);
        self.value += step;
        for case in cases {
            for (log_odds, votes) in case.log_odds.iter_mut().zip(self.sum_votes(case.dispute)) {
                *log_odds += step * votes;
            }
        }
    }

    /// For each answer of a dispute, its votes that this term is about.
    fn sum_votes(&self, dispute: &Dispute) -> Vec<f64> {
        let mut sums = vec![0.0; dispute.shares.len()];
        for vote in dispute.votes.iter().filter(|vote| self.sources.contains(&vote.source)) {
            sums[vote.answer] += vote.probability;
        }
        sums
    }
}
