//! Drawing one token from a row of policy logits: greedy, or inverse CDF over the (possibly filtered) distribution.

use crate::error::EngineError;
use crate::kernels::exp::exp_in_place;
use crate::kernels::isa::simd;
use quorum_core::types::Sampling;

/// Rejects settings that mean nothing.
pub fn check(s: &Sampling) -> Result<(), EngineError> {
    let bad = |m: String| Err(EngineError::Request(m));
    if !(s.temperature >= 0.0 && s.temperature.is_finite()) {
        return bad(format!("sampling temperature {} must be 0 (greedy) or a positive number", s.temperature));
    }
    if s.temperature > 0.0 && !(1.0 / s.temperature).is_finite() {
        return bad(format!("sampling temperature {} is too small; use 0 for greedy", s.temperature));
    }
    if !(s.top_p > 0.0 && s.top_p <= 1.0) {
        return bad(format!("top_p {} must be in (0, 1]; 1 turns it off", s.top_p));
    }
    if s.max_new_tokens == 0 {
        return bad("max_new_tokens must be at least 1".into());
    }
    Ok(())
}

simd! {
    /// w ← exp((z − max) · ratio).
    fn weights_at(z: &[f32], max: f32, ratio: f32, w: &mut [f32]) {
        for (w, &z) in w.iter_mut().zip(z) {
            *w = (z - max) * ratio;
        }
        exp_in_place(w);
    }
}

/// Buffers of a draw.
#[derive(Default)]
pub struct DrawScratch {
    weights: Vec<f32>,
    /// Weight and index of each candidate, see [`ranked`].
    ranks: Vec<u64>,
    sums: Vec<f64>,
}

/// One row to draw from.
#[derive(Clone, Copy)]
pub struct DrawRow<'a> {
    /// Logits / policy temperature, −∞ where forbidden.
    pub z: &'a [f32],
    /// exp(z − max).
    pub p: &'a [f32],
    pub max: f32,
    /// 1 / policy temperature.
    pub inverse_temperature: f32,
}

/// Draws a token; `u` in [0, 1) gives it its uniform random number when needed.
pub fn draw(row: DrawRow, s: &Sampling, u: impl FnOnce() -> f64, scratch: &mut DrawScratch) -> usize {
    if s.temperature == 0.0 {
        return argmax(row.z);
    }
    let ratio = 1.0 / (s.temperature * row.inverse_temperature);
    let plain = s.top_k == 0 && s.top_p >= 1.0;
    if plain && ratio == 1.0 {
        return inverse_cdf(row.p, u(), &mut scratch.sums);
    }
    scratch.weights.resize(row.z.len(), 0.0);
    weights_at(row.z, row.max, ratio, &mut scratch.weights);
    filter(s.top_k as usize, s.top_p, scratch);
    inverse_cdf(&scratch.weights, u(), &mut scratch.sums)
}

/// First index of the largest element.
fn argmax(z: &[f32]) -> usize {
    let mut best = 0;
    for (i, &x) in z.iter().enumerate() {
        if x > z[best] {
            best = i;
        }
    }
    best
}

/// Weights that a draw passes over at once.
const CHUNK: usize = 64;

simd! {
    /// The sum of each chunk of weights, in fixed lanes.
    fn sum_chunks(w: &[f32], sums: &mut [f64]) {
        for (w, sum) in w.chunks(CHUNK).zip(sums) {
            let (whole, rest) = w.as_chunks::<8>();
            let lanes = whole.iter().fold([0f64; 8], |lanes, c| std::array::from_fn(|l| lanes[l] + f64::from(c[l])));
            *sum = lanes.into_iter().chain(rest.iter().map(|&x| f64::from(x))).sum();
        }
    }
}

/// The index where the running sum of weights passes u · Σ; never one of weight zero.
fn inverse_cdf(w: &[f32], u: f64, sums: &mut Vec<f64>) -> usize {
    sums.resize(w.len().div_ceil(CHUNK), 0.0);
    sum_chunks(w, sums);
    let goal = u * sums.iter().sum::<f64>();
    let (chunk, before) = passing(sums.iter().copied(), 0.0, goal);
    let inside = w[chunk * CHUNK..].iter().take(CHUNK).map(|&x| f64::from(x));
    chunk * CHUNK + passing(inside, before, goal).0
}

/// The weight with which a sum that begins at `sum` passes `goal`, or the last above zero; and the sum before it.
fn passing(weights: impl Iterator<Item = f64>, mut sum: f64, goal: f64) -> (usize, f64) {
    let mut found = (0, sum);
    for (i, x) in weights.enumerate().filter(|&(_, x)| x > 0.0) {
        found = (i, sum);
        sum += x;
        if sum > goal {
            break;
        }
    }
    found
}

/// Packs a positive weight and its index into one sort key.
/// Greater keys are filtered out last: larger weights, then lower indices.
fn ranked(index: usize, weight: f32) -> u64 {
    u64::from(weight.to_bits()) << 32 | u64::from(!(index as u32))
}

fn weight_of(rank: u64) -> f64 {
    f64::from(f32::from_bits((rank >> 32) as u32))
}

/// Zeroes the weights that top-k and then top-p remove, as transformers' warpers do (ties with the k-th weight stay).
/// Nothing is sorted.
fn filter(top_k: usize, top_p: f32, scratch: &mut DrawScratch) {
    let DrawScratch { weights, ranks, .. } = scratch;
    if (top_k == 0 || top_k >= weights.len()) && top_p >= 1.0 {
        return;
    }
    ranks.clear();
    ranks.extend(weights.iter().enumerate().filter(|(_, w)| **w > 0.0).map(|(i, &w)| ranked(i, w)));
    let mut least = 0;
    if top_k > 0 && top_k < ranks.len() {
        least = *ranks.select_nth_unstable_by(top_k - 1, |a, b| b.cmp(a)).1 >> 32 << 32;
        ranks.retain(|&rank| rank >= least);
    }
    if top_p < 1.0 {
        least = least_of_nucleus(ranks, top_p);
    }
    for (i, w) in weights.iter_mut().enumerate() {
        *w = if ranked(i, *w) < least { 0.0 } else { *w };
    }
}

/// The lowest rank that stays when the lightest are taken away until they would weigh more than 1 − `top_p` of all.
/// The highest stays.
fn least_of_nucleus(mut ranks: &mut [u64], top_p: f32) -> u64 {
    let sum = |ranks: &[u64]| ranks.iter().map(|&rank| weight_of(rank)).sum::<f64>();
    let mut budget = (1.0 - f64::from(top_p)) * sum(ranks);
    let mut least = ranks.iter().copied().max().unwrap_or(0);
    while !ranks.is_empty() {
        let (lighter, &mut middle, heavier) = ranks.select_nth_unstable(ranks.len() / 2);
        let weight = sum(lighter) + weight_of(middle);
        if weight > budget {
            ranks = lighter;
            least = middle;
        } else {
            ranks = heavier;
            budget -= weight;
        }
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(temperature: f32, top_p: f32, top_k: u32) -> Sampling {
        Sampling { temperature, top_p, top_k, max_new_tokens: 1 }
    }

    fn probabilities(z: &[f32], s: &Sampling) -> Vec<f64> {
        let max = z.iter().copied().fold(f32::NEG_INFINITY, f32::max);
        let mut scratch = DrawScratch { weights: vec![0.0; z.len()], ..DrawScratch::default() };
        weights_at(z, max, 1.0 / s.temperature, &mut scratch.weights);
        filter(s.top_k as usize, s.top_p, &mut scratch);
        let total: f64 = scratch.weights.iter().map(|&x| f64::from(x)).sum();
        scratch.weights.iter().map(|&x| f64::from(x) / total).collect()
    }

    #[test]
    fn distributions_agree_with_transformers() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/sampling_expected.json");
        let json: serde_json::Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        let rows: Vec<Vec<f32>> = serde_json::from_value(json["logits"].clone()).unwrap();
        let mut compared = 0;
        for case in json["cases"].as_array().unwrap() {
            let number = |k: &str| case[k].as_f64().unwrap_or(0.0);
            if number("repetition_penalty") != 1.0 || number("min_p") != 0.0 || number("temperature") == 0.0 {
                continue;
            }
            let s = settings(number("temperature") as f32, number("top_p") as f32, number("top_k") as u32);
            let want: Vec<Vec<f64>> = serde_json::from_value(case["probs"].clone()).unwrap();
            assert_eq!(rows.len(), want.len());
            for (z, want) in rows.iter().zip(&want) {
                let got = probabilities(z, &s);
                assert_eq!(got.len(), want.len());
                for (i, (a, b)) in got.iter().zip(want).enumerate() {
                    assert!((a - b).abs() < 2e-6, "{s:?}: token {i} has {a} against {b}");
                }
                compared += 1;
            }
        }
        assert!(compared >= 6, "only {compared} rows compared");
    }

    #[test]
    fn draws_follow_the_weights() {
        let inverse_cdf = |w: &[f32], u| inverse_cdf(w, u, &mut Vec::new());
        let w = [0.0f32, 1.0, 0.0, 3.0, 0.0];
        assert_eq!(inverse_cdf(&w, 0.0), 1);
        assert_eq!(inverse_cdf(&w, 0.2499), 1);
        assert_eq!(inverse_cdf(&w, 0.25), 3);
        assert_eq!(inverse_cdf(&w, 1.0 - 1e-16), 3);
    }

    /// Multiples of 1/16, so that every order of summing them is exact; with ties, zeros, and whole chunks of zeros.
    fn coarse(n: usize) -> Vec<f32> {
        (0..n).map(|i| if i / CHUNK % 3 == 1 { 0.0 } else { ((i * 7919 + 5) % 23) as f32 / 16.0 }).collect()
    }

    #[test]
    fn a_draw_by_chunks_is_that_of_the_running_sum() {
        for w in [1, 63, 64, 65, 128, 1000].map(coarse) {
            let running: Vec<f32> = (1..=w.len()).map(|n| w[..n].iter().sum()).collect();
            for u in (0..4096).map(|i| f64::from(i) / 4096.0) {
                let want = running.iter().position(|&sum| f64::from(sum) > u * f64::from(running[w.len() - 1]));
                assert_eq!(Some(inverse_cdf(&w, u, &mut Vec::new())), want, "{u} of {} weights", w.len());
            }
        }
    }

    #[test]
    fn filters_keep_what_sorting_would() {
        for w in [1, 2, 40, 1000].map(coarse) {
            let mut order: Vec<usize> = (0..w.len()).collect();
            order.sort_by(|&a, &b| w[b].total_cmp(&w[a]));
            for (top_k, top_p) in [0, 1, 7, 300].into_iter().flat_map(|k| [1e-30, 0.25, 0.5, 0.9, 1.0].map(|p| (k, p)))
            {
                let least = if top_k == 0 { 0.0 } else { w[order[top_k.min(w.len()) - 1]] };
                let top_k_order = &order[..order.iter().filter(|&&i| w[i] >= least).count()];
                let from = |at: usize| top_k_order[at..].iter().map(|&i| f64::from(w[i])).sum::<f64>();
                let mut want = vec![0.0; w.len()];
                for at in (0..top_k_order.len()).filter(|&at| at == 0 || from(at) > (1.0 - f64::from(top_p)) * from(0))
                {
                    want[top_k_order[at]] = w[top_k_order[at]];
                }
                let mut scratch = DrawScratch { weights: w.clone(), ..DrawScratch::default() };
                filter(top_k, top_p, &mut scratch);
                assert!(scratch.weights == want, "top_k {top_k}, top_p {top_p} of {} weights", w.len());
            }
        }
    }

    #[test]
    fn ties_go_to_the_first() {
        assert_eq!(argmax(&[f32::NEG_INFINITY, 2.0, 5.0, 5.0]), 2);
    }

    #[test]
    fn bad_settings_are_named() {
        assert!(check(&settings(-1.0, 1.0, 0)).is_err());
        assert!(check(&settings(f32::NAN, 1.0, 0)).is_err());
        assert!(check(&settings(1.0, 0.0, 0)).is_err());
        assert!(check(&settings(1.0, 1.0, 3)).is_ok());
    }
}
