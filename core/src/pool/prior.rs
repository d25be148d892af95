//! Prior correction, after DebiasPL (arXiv 2201.01490) and batch calibration (arXiv 2309.17249).
//!
//! An answer may be rare because the model is biased against it, or because it does not occur. Dividing by its share fixes the first case but
//! creates false labels in the second. Similar rows distinguish the two: a bias puts the decision boundary inside a cluster of similar rows,
//! and a good correction moves it into a gap, whereas boosting an absent answer splits a cluster.

use super::{BLOCK, Distribution, Features, Nearest, Row, nearest, of, sameness};
use crate::config::PoolSection;
use std::collections::BTreeMap;

/// Added to an answer's share, so that one stray vote, or a negligible probability, cannot outweigh all else.
const VOTE_FLOOR: f64 = 0.01;
const SCORE_FLOOR: f64 = 1e-4;
/// Floor on a listed answer's share, as a fraction of the typical share.
const RAREST: f64 = 0.25;
/// Row similarity compares log-probs of the `COMPARED` most common answers, down to a probability of `NEGLIGIBLE`.
const COMPARED: usize = 64;
const NEGLIGIBLE: f64 = 1e-3;
/// Number of similar rows that a row is compared with.
const ALIKE: usize = 5;

type ByAnswer = BTreeMap<usize, f64>;

/// Returns each row's corrected distribution, and whether the correction turned itself off. `leads` counts the rows whose top answer is each answer.
pub(super) fn corrected(
    rows: &[&Row],
    leads: &ByAnswer,
    shares: &ByAnswer,
    rule: &PoolSection,
    threads: usize,
) -> (Vec<Distribution>, bool) {
    // Votes contain only answers that the model generated, so they need no guard against listed answers that never occur.
    let guarded = rule.rules >= 2 && rule.prior > 0.0 && rows.iter().any(|row| !row.voted);
    let typical = shares.values().filter(|&&share| share > 0.0).map(|share| share * share.ln()).sum::<f64>().exp();
    let prior = |row: &Row, answer: usize| match (row.voted, guarded) {
        (true, _) => shares[&answer] + VOTE_FLOOR,
        (false, true) => shares[&answer].max(RAREST * typical),
        (false, false) => shares[&answer] + SCORE_FLOOR,
    };
    let to = |power: f32| {
        Vec::from_iter(rows.iter().map(|row| divided(row, leads, |answer| prior(row, answer).powf(power.into()))))
    };
    let all = to(rule.prior);
    if !guarded || alike_rows_agree_more(rows, &all, shares, threads) { (all, false) } else { (to(0.0), true) }
}

/// Divides each probability by `divisor`, dropping stray votes (for answers that lead in no row). Keeps the remaining total, so such rows stay unsure.
fn divided(row: &Row, leads: &ByAnswer, divisor: impl Fn(usize) -> f64) -> Distribution {
    let counted = || row.answers.iter().filter(|(answer, _)| !row.voted || leads.contains_key(answer));
    let weights: Distribution = counted().map(|&(answer, p)| (answer, f64::from(p) / divisor(answer))).collect();
    let (before, after) =
        (counted().map(|&(_, p)| f64::from(p)).sum::<f64>(), weights.iter().map(|w| w.1).sum::<f64>());
    weights.into_iter().map(|(answer, weight)| (answer, weight * before / after.max(f64::MIN_POSITIVE))).collect()
}

/// Whether the correction raises the agreement between similar rows. A large pool is subsampled to evenly spaced rows.
fn alike_rows_agree_more(rows: &[&Row], corrected: &[Distribution], shares: &ByAnswer, threads: usize) -> bool {
    let sample = || rows.iter().zip(corrected).step_by(rows.len().div_ceil(BLOCK));
    let mut common = Vec::from_iter(shares.keys().copied());
    common.sort_by(|a, b| shares[b].total_cmp(&shares[a]));
    common.truncate(COMPARED);
    let logarithm = |row: &Row, answer: usize| (f64::from(of(&row.answers, answer)) / NEGLIGIBLE).ln_1p() as f32;
    let profile = |row: &Row| Features::new(&Vec::from_iter(common.iter().map(|&answer| logarithm(row, answer))));
    let profiles = Vec::from_iter(sample().map(|(row, _)| profile(row)));
    let alike = nearest(&Vec::from_iter(profiles.iter().map(Option::as_ref)), ALIKE, threads);
    let leader = |row: &Row, corrected: &Distribution| {
        corrected.iter().rev().max_by(|a, b| a.1.total_cmp(&b.1)).map_or(row.answers[0].0, |best| best.0)
    };
    let (before, after): (Vec<usize>, Vec<usize>) =
        sample().map(|(row, corrected)| (row.answers[0].0, leader(row, corrected))).unzip();
    kappa(&after, &alike) > kappa(&before, &alike)
}

/// Cohen's kappa between rows and their similar rows; 1 if all have the same answer.
fn kappa(answers: &[usize], alike: &[Nearest]) -> f64 {
    let pairs = || answers.iter().zip(alike).flat_map(|(own, alike)| alike.iter().map(|&(j, _)| *own == answers[j]));
    let differing = pairs().filter(|&same| !same).count() as f64 / pairs().count().max(1) as f64;
    1.0 - differing / (1.0 - sameness(answers.iter().copied())).max(f64::MIN_POSITIVE)
}
