//! Row softmax in the two forms the engine needs: attention rows with masked tails, and the policy distribution over a
//! vocabulary.

use super::exp::{exp_in_place, rough_exp2};
use super::isa::simd;
use super::norm::fold;

const LANES: usize = 16;
/// Elements that stay in the first cache from one pass over them to the next.
const CHUNK: usize = 2048;

/// Largest element; NaN elements are skipped (their exponentials stay NaN and show in the sum).
#[inline(always)]
fn largest(x: &[f32]) -> f32 {
    let mut lanes = [f32::NEG_INFINITY; LANES];
    let chunks = x.chunks_exact(LANES);
    let rest = chunks.remainder();
    for c in chunks {
        for l in 0..LANES {
            lanes[l] = if c[l] > lanes[l] { c[l] } else { lanes[l] };
        }
    }
    for (l, &v) in rest.iter().enumerate() {
        lanes[l] = if v > lanes[l] { v } else { lanes[l] };
    }
    for w in [8, 4, 2, 1] {
        for l in 0..w {
            lanes[l] = if lanes[l + w] > lanes[l] { lanes[l + w] } else { lanes[l] };
        }
    }
    lanes[0]
}

simd! {
    /// x ← exp(x − max x) in every row of width `w`, so masked positions (−∞) become 0.
    /// `stats` receives each row's (max, 1 / Σ).
    pub fn softmax_rows(x: &mut [f32], w: usize, stats: &mut [[f32; 2]]) {
        let rows = CHUNK.div_ceil(w);
        for (x, stats) in x.chunks_mut(rows * w).zip(stats.chunks_mut(rows)) {
            for (row, [max, _]) in x.chunks_exact(w).zip(&mut *stats) {
                *max = largest(row);
            }
            exp_of_rows(x, w, stats);
            for (row, [_, inverse]) in x.chunks_exact(w).zip(stats) {
                let mut lanes = [0f32; LANES];
                add_in_lanes(&mut lanes, row);
                *inverse = 1.0 / fold(lanes);
            }
        }
    }
}

simd! {
    /// x ← 2^(x − max x), precise enough to be rounded to 8 bits. Returns 1 / Σ.
    pub fn rough_softmax(x: &mut [f32]) -> f32 {
        let max = largest(x);
        let mut lanes = [0f32; LANES];
        x.iter_mut().for_each(|x| *x = rough_exp2(*x - max));
        add_in_lanes(&mut lanes, x);
        1.0 / fold(lanes)
    }
}

/// Adds element i to lane i mod 16.
#[inline(always)]
fn add_in_lanes(lanes: &mut [f32; LANES], x: &[f32]) {
    let (whole, rest) = x.as_chunks::<LANES>();
    let mut sums = *lanes;
    for c in whole {
        sums = std::array::from_fn(|l| sums[l] + c[l]);
    }
    *lanes = sums;
    lanes.iter_mut().zip(rest).for_each(|(lane, x)| *lane += x);
}

/// x ← exp(x − the maximum of its row).
#[inline(always)]
fn exp_of_rows(x: &mut [f32], w: usize, stats: &[[f32; 2]]) {
    for (row, &[max, _]) in x.chunks_exact_mut(w).zip(stats) {
        row.iter_mut().for_each(|v| *v -= max);
    }
    exp_in_place(x);
}

simd! {
    /// The first `n` elements of each row, `ld` apart, divided by its sum in `stats`.
    pub fn normalise_rows(x: &mut [f32], ld: usize, n: usize, stats: &[[f32; 2]]) {
        for (row, &[_, inverse]) in x.chunks_mut(ld).zip(stats) {
            for v in &mut row[..n] {
                *v *= inverse;
            }
        }
    }
}

simd! {
    /// x ← x · factor.
    pub fn scale(x: &mut [f32], factor: f32) {
        for v in x {
            *v *= factor;
        }
    }
}

simd! {
    /// Rows of `w` scores become probabilities p again by the `stats` of [`softmax_rows`], and dp ← p (dp − the row's
    /// `delta`).
    pub fn softmax_backward(p: &mut [f32], dp: &mut [f32], w: usize, stats: &[[f32; 2]], delta: &[f32]) {
        let rows = CHUNK.div_ceil(w);
        let parts = p.chunks_mut(rows * w).zip(dp.chunks_mut(rows * w));
        for ((p, dp), (stats, delta)) in parts.zip(stats.chunks(rows).zip(delta.chunks(rows))) {
            exp_of_rows(p, w, stats);
            let rows = p.chunks_exact_mut(w).zip(dp.chunks_exact_mut(w));
            for ((p, dp), (&[_, inverse], &delta)) in rows.zip(stats.iter().zip(delta)) {
                for (p, dp) in p.iter_mut().zip(dp) {
                    *p *= inverse;
                    *dp = *p * (*dp - delta);
                }
            }
        }
    }
}

/// Normaliser of a policy row: log Σ exp(z) is `max + ln_sum`; `entropy` in nats.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PolicyRow {
    pub max: f32,
    pub sum: f32,
    pub ln_sum: f32,
    pub entropy: f32,
}

/// z ← z / temperature (`inverse` = 1 / temperature), with −∞ at the forbidden indices.
pub fn temper(z: &mut [f32], inverse: f32, forbidden: &[usize]) {
    for &f in forbidden {
        z[f] = f32::NEG_INFINITY;
    }
    if inverse != 1.0 {
        scale(z, inverse);
    }
}

simd! {
    fn maximum(z: &[f32]) -> f32 {
        largest(z)
    }
}

simd! {
    /// z ← exp(z − max) · factor.
    pub fn scaled_exp(z: &mut [f32], max: f32, factor: f32) {
        for z in z.chunks_mut(CHUNK) {
            z.iter_mut().for_each(|z| *z -= max);
            exp_in_place(z);
            z.iter_mut().for_each(|z| *z *= factor);
        }
    }
}

simd! {
    /// p ← exp(z − max); returns (Σ p, Σ p (z − max)) in fixed lanes.
    fn exp_and_moments(z: &[f32], max: f32, p: &mut [f32]) -> (f32, f32) {
        let mut s = [0f32; LANES];
        let mut t = [0f32; LANES];
        for (z, p) in z.chunks(CHUNK).zip(p.chunks_mut(CHUNK)) {
            for (p, z) in p.iter_mut().zip(z) {
                *p = z - max;
            }
            exp_in_place(p);
            add_in_lanes(&mut s, p);
            let mut moments = [0f32; CHUNK / 8];
            for (z, p) in z.chunks(moments.len()).zip(p.chunks(moments.len())) {
                for ((moment, z), &e) in moments.iter_mut().zip(z).zip(p) {
                    *moment = if e > 0.0 { e * (z - max) } else { 0.0 };
                }
                add_in_lanes(&mut t, &moments[..z.len()]);
            }
        }
        (fold(s), fold(t))
    }
}

simd! {
    /// Sum of the finite elements, in fixed lanes.
    pub fn finite_sum(z: &[f32]) -> f32 {
        let mut lanes = [0f32; LANES];
        let mut finite = [0f32; CHUNK / 8];
        for z in z.chunks(finite.len()) {
            for (finite, &z) in finite.iter_mut().zip(z) {
                *finite = if z > f32::NEG_INFINITY { z } else { 0.0 };
            }
            add_in_lanes(&mut lanes, &finite[..z.len()]);
        }
        fold(lanes)
    }
}

/// Policy softmax of one row of logits: z ← logits / temperature with −∞ at the forbidden indices, p ← exp(z − max)
/// (not normalised). `None` if a logit that counts is not finite.
pub fn policy_row(z: &mut [f32], p: &mut [f32], inverse_temperature: f32, forbidden: &[usize]) -> Option<PolicyRow> {
    temper(z, inverse_temperature, forbidden);
    let max = maximum(z);
    let (sum, moment) = exp_and_moments(z, max, p);
    if !(max.is_finite() && sum.is_finite() && sum > 0.0) {
        return None;
    }
    let ln_sum = sum.ln();
    Some(PolicyRow { max, sum, ln_sum, entropy: ln_sum - moment / sum })
}
