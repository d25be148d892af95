//! A vision tower's attention with both of its products in 8 bits.
//!
//! Keys and values are centred first, because their mean is often larger than what tells them apart.
//! The softmax ignores the keys' mean, and the values' is added back.

use super::quantise::{Basis, Columns, QuantisedRows};
use super::{HEIGHT, product};
use crate::kernels::attention::Heads;
use crate::kernels::buffer::Buffer;
use crate::kernels::gemm::{Init, padded};
use crate::kernels::norm::add_assign;
use crate::kernels::packs::PackRows;
use crate::kernels::softmax::{rough_softmax, scale};
use std::cell::RefCell;
use std::f32::consts::LOG2_E;

/// Query rows handled at once.
const TILE: usize = 4 * HEIGHT;

#[derive(Default)]
struct Scratch {
    keys: Columns,
    values: Columns,
    rows: QuantisedRows,
    floats: Buffer,
}

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// As [`crate::kernels::packs::attend_packs`], for packs without branches in which every row sees all others.
pub fn attend_packs(Heads { heads, kv_heads, hd }: Heads, packs: &[PackRows], qkv: &[f32], out: &mut [f32]) {
    let ld = (heads + 2 * kv_heads) * hd;
    let ldo = heads * hd;
    SCRATCH.with_borrow_mut(|s| {
        for run in packs.iter().filter_map(|pack| pack.prefix) {
            let of = |head: usize| run.rows().map(move |row| &qkv[row * ld + head * hd..][..hd]);
            for g in 0..kv_heads {
                s.set_keys(of(heads + g), hd);
                let mean = s.set_values(of(heads + kv_heads + g), hd);
                for h in g * heads / kv_heads..(g + 1) * heads / kv_heads {
                    for first in (0..run.len).step_by(TILE) {
                        let out = &mut out[(run.start + first) * ldo + h * hd..];
                        s.attend(of(h).skip(first).take(TILE), hd, &mean, out, ldo);
                    }
                }
            }
        }
    });
}

fn mean<'a>(rows: impl ExactSizeIterator<Item = &'a [f32]>, hd: usize) -> Vec<f32> {
    let n = rows.len();
    let mut sum = vec![0.0; hd];
    rows.for_each(|row| add_assign(&mut sum, row));
    scale(&mut sum, 1.0 / n as f32);
    sum
}

impl Scratch {
    fn set_keys<'a>(&mut self, keys: impl ExactSizeIterator<Item = &'a [f32]> + Clone, hd: usize) {
        let mean = mean(keys.clone(), hd);
        let centred = self.floats.reserve_slice(hd);
        self.keys.reset(keys.len(), hd);
        for (j, key) in keys.enumerate() {
            centred.iter_mut().zip(key.iter().zip(&mean)).for_each(|(to, (x, mean))| *to = x - mean);
            self.keys.set(j, centred, Basis::Hadamard);
        }
    }

    /// Returns their mean.
    fn set_values<'a>(&mut self, values: impl ExactSizeIterator<Item = &'a [f32]> + Clone, hd: usize) -> Vec<f32> {
        let n = values.len();
        let mean = mean(values.clone(), hd);
        // An odd number of cache lines, so that the channels do not compete for one set of the cache.
        let ld = padded(n) | padded(1);
        let channels = self.floats.reserve_slice(hd * ld);
        for (i, value) in values.enumerate() {
            channels.chunks_exact_mut(ld).zip(value.iter().zip(&mean)).for_each(|(to, (x, mean))| to[i] = x - mean);
        }
        self.values.reset(hd, n);
        channels.chunks_exact(ld).enumerate().for_each(|(j, channel)| self.values.set(j, &channel[..n], Basis::Plain));
        mean
    }

    fn attend<'a>(
        &mut self,
        queries: impl ExactSizeIterator<Item = &'a [f32]>,
        hd: usize,
        mean: &[f32],
        out: &mut [f32],
        ldo: usize,
    ) {
        let m = queries.len();
        let n = self.keys.n;
        self.rows.reset(m, hd);
        queries.enumerate().for_each(|(i, query)| self.rows.set(i, query, LOG2_E, Basis::Hadamard));
        let scores = self.floats.reserve_slice(m * n);
        product(&self.rows, &self.keys, scores, n, Init::Zero);
        self.rows.reset(m, n);
        for (i, row) in scores.chunks_exact_mut(n).enumerate() {
            let inverse = rough_softmax(row);
            self.rows.set(i, row, inverse, Basis::Plain);
        }
        product(&self.rows, &self.values, out, ldo, Init::Bias(mean));
    }
}
