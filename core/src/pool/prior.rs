//! Prior correction, after DebiasPL (arXiv 2201.01490) and batch calibration (arXiv 2309.17249).
//!
//! An answer may be rare because the model is biased against it, or because it does not occur. Dividing by its share
//! fixes the first case but creates false labels in the second. Similar rows distinguish the two: a bias puts the
//! decision boundary inside a cluster of similar rows, and a good correction moves it into a gap, whereas boosting an
//! absent answer splits a cluster.

use super::{BLOCK, Distribution, Features, Nearest, Row, find_probability, leader, nearest, sameness};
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
pub(super) const ALIKE: usize = 5;
/// The guarded correction must raise the agreement by this many rows, times the root of the rows that it changes.
const CLEAR_GAIN: f64 = 0.25;

type ByAnswer = BTreeMap<usize, f64>;

/// Returns each row's corrected distribution, and whether the correction turned itself off.
/// `leads` counts the rows whose top answer is each answer.
pub(super) fn corrected(
    rows: &[&Row],
    leads: &ByAnswer,
    shares: &ByAnswer,
    similar: &[Nearest],
    rule: &PoolSection,
    threads: usize,
) -> (Vec<Distribution>, bool) {
    // Votes contain only answers that the model generated, so they need no guard against listed answers that never
    // occur.
    let guarded = rule.behaviours().checks_prior && rule.prior > 0.0 && rows.iter().any(|row| !row.voted);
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
    if !guarded {
        return (all, false);
    }
    let by_scores = measure_gain_by_scores(rows, &all, shares, threads);
    if !rule.behaviours().guards_steps {
        return if by_scores > 0.0 { (all, false) } else { (to(0.0), true) };
    }
    let has_images = similar.iter().any(|near| !near.is_empty());
    let by_images = if has_images { measure_gain(rows.iter().zip(&all), similar) } else { by_scores };
    if by_scores.min(by_images) <= 0.0 || by_scores.midpoint(by_images) <= CLEAR_GAIN {
        return (to(0.0), true);
    }
    (keep_supported(to(0.0), &all, similar), false)
}

/// Corrects each row, unless that changes its answer against the corrected answers of its similar images.
fn keep_supported(mut rows: Vec<Distribution>, corrected: &[Distribution], similar: &[Nearest]) -> Vec<Distribution> {
    for (i, row) in rows.iter_mut().enumerate() {
        let support =
            |answer| similar[i].iter().take(ALIKE).map(|&(j, _)| find_probability(&corrected[j], answer)).sum::<f64>();
        if support(leader(&corrected[i])) >= support(leader(row)) {
            row.clone_from(&corrected[i]);
        }
    }
    rows
}

/// Divides each probability by `divisor`, dropping stray votes (for answers that lead in no row).
/// Keeps the remaining total, so such rows stay unsure.
fn divided(row: &Row, leads: &ByAnswer, divisor: impl Fn(usize) -> f64) -> Distribution {
    let counted = || row.answers.iter().filter(|(answer, _)| !row.voted || leads.contains_key(answer));
    let weights: Distribution = counted().map(|&(answer, p)| (answer, f64::from(p) / divisor(answer))).collect();
    let before = counted().map(|&(_, p)| f64::from(p)).sum::<f64>();
    let after = weights.iter().map(|w| w.1).sum::<f64>();
    weights.into_iter().map(|(answer, weight)| (answer, weight * before / after.max(f64::MIN_POSITIVE))).collect()
}

/// [`measure_gain`] among rows with similar scores. A large pool is subsampled to evenly spaced rows.
fn measure_gain_by_scores(rows: &[&Row], corrected: &[Distribution], shares: &ByAnswer, threads: usize) -> f64 {
    let sample = || rows.iter().zip(corrected).step_by(rows.len().div_ceil(BLOCK));
    let mut common = Vec::from_iter(shares.keys().copied());
    common.sort_by(|a, b| shares[b].total_cmp(&shares[a]));
    common.truncate(COMPARED);
    let logarithm =
        |row: &Row, answer: usize| (f64::from(find_probability(&row.answers, answer)) / NEGLIGIBLE).ln_1p() as f32;
    let profile = |row: &Row| Features::new(&Vec::from_iter(common.iter().map(|&answer| logarithm(row, answer))));
    let profiles = Vec::from_iter(sample().map(|(row, _)| profile(row)));
    let alike = nearest(&Vec::from_iter(profiles.iter().map(Option::as_ref)), ALIKE, threads);
    measure_gain(sample(), &alike)
}

/// How many more rows agree with those `alike` after the correction, beyond chance. It is divided by the root of the
/// number of changed rows, with which its noise grows.
fn measure_gain<'a>(rows: impl Iterator<Item = (&'a &'a Row, &'a Distribution)>, alike: &[Nearest]) -> f64 {
    let (before, after): (Vec<_>, Vec<_>) = rows.map(|(row, corrected)| (row.answers[0].0, leader(corrected))).unzip();
    let changed = before.iter().zip(&after).filter(|(before, after)| before != after).count();
    let differing_by_chance = before.len() as f64 * (1.0 - sameness(before.iter().copied()));
    (kappa(&after, alike) - kappa(&before, alike)) * differing_by_chance / (changed.max(1) as f64).sqrt()
}

/// Cohen's kappa between rows and their similar rows; 1 if all have the same answer.
fn kappa(answers: &[usize], alike: &[Nearest]) -> f64 {
    let pairs = || {
        answers.iter().zip(alike).flat_map(|(own, alike)| alike.iter().take(ALIKE).map(|&(j, _)| *own == answers[j]))
    };
    let differing = pairs().filter(|&same| !same).count() as f64 / pairs().count().max(1) as f64;
    1.0 - differing / (1.0 - sameness(answers.iter().copied())).max(f64::MIN_POSITIVE)
}
