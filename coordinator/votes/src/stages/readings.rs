//! The vote on a field that is read from the image: a text, a number or a date. Nothing is averaged.

use quorum_core::fusion::{Ballot, fuse};
use quorum_data::schema::ABSENT;

/// The least weight of a voter whose share was not set by hand, so that a cell that only it answers has a label.
const MIN_WEIGHT: f32 = 1e-6;
/// Only so many of a cell's readings, and so many characters of each, are compared, which takes quadratic time.
const MAX_READINGS: usize = 16;
const MAX_CHARS: usize = 300;

/// Each reading's share of all voters' weight. A voter without an answer confirms nothing, so unlike in a vote on
/// classes, its weight does not pass to the others.
pub(super) fn fuse_readings(ballots: &[Ballot], weights: &[f32], fixed: &[Option<f32>]) -> Vec<(usize, f32)> {
    let mut weights = weights.to_vec();
    let total_fixed: f32 = fixed.iter().flatten().sum();
    for (weight, fixed) in weights.iter_mut().zip(fixed) {
        if fixed.is_none() && total_fixed < 1.0 {
            *weight = weight.max(MIN_WEIGHT);
        }
    }
    fuse(ballots, &weights).into_iter().map(|(answer, share)| (answer, share.min(1.0))).collect()
}

/// Moves the weighted medoid to the front: the reading with the least edit distance to all of them, among those
/// whose share is within `tie` of the largest. `fused` has the largest share first.
pub(super) fn put_medoid_first(fused: &mut [(usize, f32)], tie: f32, key: impl Fn(usize) -> String) {
    let compared = &fused[..fused.len().min(MAX_READINGS)];
    let contenders = compared.iter().take_while(|(_, share)| fused[0].1 - share < tie).count();
    // Two inventions are more like each other than like an absent value, but that is no reason to believe either.
    if contenders < 2 || key(fused[0].0) == ABSENT {
        return;
    }
    let mut readings = Vec::new();
    for &(answer, share) in compared {
        let key = String::from_iter(key(answer).chars().take(MAX_CHARS));
        readings.push(WeightedText { key, share });
    }
    if let Some(medoid) = find_medoid(&readings, contenders) {
        move_to_front(fused, medoid);
    }
}

/// One answer takes the first place, and each answer before it moves back by one. The shares stay in their places.
pub(super) fn move_to_front(fused: &mut [(usize, f32)], at: usize) {
    let (mut displaced, _) = fused[at];
    for (answer, _) in &mut fused[..=at] {
        std::mem::swap(answer, &mut displaced);
    }
}

struct WeightedText {
    key: String,
    share: f32,
}

/// The index of the one of the first `contenders` that is most like all readings. The first wins a tie.
fn find_medoid(readings: &[WeightedText], contenders: usize) -> Option<usize> {
    let mut centralities = vec![0.0; contenders];
    for (i, reading) in readings[..contenders].iter().enumerate() {
        for (j, other) in readings.iter().enumerate() {
            // An absent value resembles only itself.
            let likeness = if reading.key == ABSENT || other.key == ABSENT {
                f64::from(i == j)
            } else {
                strsim::normalized_levenshtein(&reading.key, &other.key)
            };
            centralities[i] += f64::from(other.share) * likeness;
        }
    }
    (0..contenders).rev().max_by(|&a, &b| centralities[a].total_cmp(&centralities[b]))
}
