//! The vote on a field that is read from the image: a text, a number or a date. Nothing is averaged.

use quorum_core::fusion::{Ballot, fuse};
use quorum_data::schema::{ABSENT, text_key};

/// The least weight of a voter whose share was not set by hand, so that a cell that only it answers has a label.
const LEAST_WEIGHT: f32 = 1e-6;
/// Only so many of a cell's readings, and so many characters of each, are compared, which takes quadratic time.
const MOST_READINGS: usize = 16;
const MOST_CHARS: usize = 300;

/// Each reading's share of all voters' weight. A voter without an answer confirms nothing, so unlike in a vote on
/// classes, its weight does not pass to the others.
pub(super) fn fuse_readings(ballots: &[Ballot], weights: &[f32], fixed: &[Option<f32>]) -> Vec<(usize, f32)> {
    let has_rest = fixed.iter().flatten().sum::<f32>() < 1.0;
    let lifted = |(weight, fixed): (&f32, &Option<f32>)| match fixed {
        None if has_rest => weight.max(LEAST_WEIGHT),
        _ => *weight,
    };
    let weights = Vec::from_iter(weights.iter().zip(fixed).map(lifted));
    fuse(ballots, &weights).into_iter().map(|(answer, share)| (answer, share.min(1.0))).collect()
}

/// Moves the weighted medoid to the front: the reading with the least edit distance to all of them. `fused` has the
/// largest share first, and the shares stay in their places.
pub(super) fn put_medoid_first<'a>(fused: &mut [(usize, f32)], name: impl Fn(usize) -> &'a str) {
    let compared = &fused[..fused.len().min(MOST_READINGS)];
    let keys = Vec::from_iter(compared.iter().map(|&(answer, _)| format!("{:.MOST_CHARS$}", text_key(name(answer)))));
    let likeness = |a: usize, b: usize| match keys[a] == ABSENT || keys[b] == ABSENT {
        true => f64::from(a == b),
        false => strsim::normalized_levenshtein(&keys[a], &keys[b]),
    };
    let centrality = |a: usize| (0..keys.len()).map(|b| f64::from(compared[b].1) * likeness(a, b)).sum::<f64>();
    let centralities = Vec::from_iter((0..keys.len()).map(centrality));
    let Some(medoid) = (0..keys.len()).rev().max_by(|&a, &b| centralities[a].total_cmp(&centralities[b])) else {
        return;
    };
    let chosen = fused[medoid].0;
    for at in (1..=medoid).rev() {
        fused[at].0 = fused[at - 1].0;
    }
    fused[0].0 = chosen;
}
