//! From f32 to the operands of the 8-bit product.
//!
//! A scale is the smallest that keeps its values within three limits.
//! They let AVX2, which has no 8-bit sum in 32 bits, sum a whole block in 16 bits and still get the exact result:
//! - every value is within ±127;
//! - each half of a block has a length of at most 181, so the dot product of two halves is below 2¹⁵;
//! - in a column, two neighbours add up to at most ±128, so their products with unsigned bytes do not saturate.

use super::lanes::{LANES, Lanes};
use crate::kernels::isa::simd;
use crate::kernels::micro::NR;
use crate::kernels::micro::int8::{BLOCK, ColumnBlock, HEIGHT, OFFSET, RowBlock, WIDTH};

const LARGEST: f32 = 127.0;
/// The length of a half before rounding, which adds at most √32 / 2.
const LONGEST: f32 = 178.0;
/// Squares are summed from here, so that no scale is 0 and none misses a square that underflows.
const FLOOR: f32 = 1e-30;
/// 1.5 · 2²³: a sum with it is rounded to an integer, which its low bits hold.
const ROUNDER: f32 = 12_582_912.0;

type FloatBlock = [[f32; LANES]; BLOCK / LANES];

/// The basis in which blocks are quantised. Both operands of a product must have the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    Plain,
    /// After a Walsh–Hadamard transform, which keeps dot products and spreads an outlier evenly over its block.
    Hadamard,
}

simd! {
    /// The transform without its factor of 1 / √64.
    fn hadamard(x: &[FloatBlock], out: &mut [FloatBlock]) {
        let sign = |bit: usize| if bit == 0 { 1.0 } else { -1.0 };
        for (x, out) in x.iter().zip(out) {
            let mut y = [Lanes::splat(0.0); BLOCK / LANES];
            for i in 0..y.len() {
                y[i] = Lanes::new(x[i]);
                for step in [1, 2, 4] {
                    y[i] = y[i].mul_add(Lanes::new(std::array::from_fn(|l| sign(l & step))), y[i].swap(step));
                }
            }
            for step in [1, 2, 4] {
                let before = y;
                for i in 0..y.len() {
                    y[i] = before[i].mul_add(Lanes::splat(sign(i & step)), before[i ^ step]);
                }
            }
            for i in 0..y.len() {
                out[i] = y[i].values();
            }
        }
    }
}

/// The blocks of `x` in `basis`, the last filled up with zeros.
fn blocks<'a>(x: &'a [f32], basis: Basis, scratch: &'a mut Vec<FloatBlock>) -> &'a [FloatBlock] {
    let whole = x.as_chunks().0.as_chunks().0;
    let n = x.len().div_ceil(BLOCK);
    if basis == Basis::Plain && whole.len() == n {
        return whole;
    }
    scratch.resize(n, FloatBlock::default());
    let mut last = [FloatBlock::default()];
    let rest = &x[whole.len() * BLOCK..];
    last[0].as_flattened_mut()[..rest.len()].copy_from_slice(rest);
    let (first, second) = scratch.split_at_mut(whole.len());
    for (from, to) in [(whole, first), (&last[..n - whole.len()], second)] {
        if basis == Basis::Plain { to.copy_from_slice(from) } else { hadamard(from, to) }
    }
    scratch
}

/// The scale of a block. Not finite if a value is not, so neither is any product with it.
#[inline(always)]
fn scale_of<const COLUMN: bool>(block: &FloatBlock) -> f32 {
    let mut squares = Lanes::splat(FLOOR);
    let mut peak = Lanes::splat(0.0);
    for x in block {
        let x = Lanes::new(*x);
        squares = x.mul_add(x, squares);
        peak = peak.max(x.abs());
        if COLUMN {
            peak = peak.max(x.plus(x.swap(1)).abs());
        }
    }
    for step in [4, 1] {
        squares = squares.plus(squares.swap(step));
        peak = peak.max(peak.swap(step));
    }
    let longest = squares.max(squares.swap(2)).values()[0];
    let largest = peak.max(peak.swap(2)).values()[0];
    let by_length = longest.sqrt() * (1.0 / LONGEST);
    let by_value = largest * (1.0 / LARGEST);
    squares.plus(squares.swap(2)).values()[0].mul_add(0.0, if by_length > by_value { by_length } else { by_value })
}

/// The nearest multiples of `scale`, plus `offset`.
#[inline(always)]
fn round(block: &FloatBlock, scale: f32, offset: u8, out: &mut [u8; BLOCK]) {
    let inverse = Lanes::splat(1.0 / scale);
    let rounder = Lanes::splat(ROUNDER + f32::from(offset));
    for (out, x) in out.as_chunks_mut().0.iter_mut().zip(block.as_chunks::<4>().0) {
        let mut rounded = [rounder; 4];
        for i in 0..4 {
            rounded[i] = Lanes::new(x[i]).mul_add(inverse, rounder);
        }
        *out = Lanes::low_bytes(rounded);
    }
}

/// The left operand: a scale for each block of each row.
#[derive(Default)]
pub struct QuantisedRows {
    pub(super) m: usize,
    pub(super) blocks: usize,
    pub(super) data: Vec<RowBlock>,
    scratch: Vec<FloatBlock>,
}

impl QuantisedRows {
    /// Makes room for `m` rows of `k` elements, each of which must then be set.
    pub fn reset(&mut self, m: usize, k: usize) {
        self.m = m;
        self.blocks = k.div_ceil(BLOCK);
        let empty = RowBlock { values: [[OFFSET; BLOCK]; HEIGHT], scales: [0.0; HEIGHT] };
        self.data.resize(self.data.len().max(m.div_ceil(HEIGHT) * self.blocks), empty);
    }

    /// Row `i` ← `factor` · `x`.
    pub fn set(&mut self, i: usize, x: &[f32], factor: f32, basis: Basis) {
        let tile = &mut self.data[i / HEIGHT * self.blocks..][..self.blocks];
        set_row(tile, i % HEIGHT, blocks(x, basis, &mut self.scratch), factor);
    }
}

simd! {
    fn set_row(tile: &mut [RowBlock], i: usize, x: &[FloatBlock], factor: f32) {
        // Two loops, so that no block waits for its scale.
        for (to, block) in tile.iter_mut().zip(x) {
            to.scales[i] = scale_of::<false>(block);
        }
        for (to, block) in tile.iter_mut().zip(x) {
            round(block, to.scales[i], OFFSET, &mut to.values[i]);
            to.scales[i] *= factor;
        }
    }
}

/// The right operand: a scale for each column, which for weights is an output channel.
#[derive(Debug, Default)]
pub struct Columns {
    pub(super) n: usize,
    pub(super) blocks: usize,
    pub(super) data: Vec<ColumnBlock>,
    pub(super) scales: Vec<f32>,
    scratch: Vec<FloatBlock>,
}

impl Columns {
    /// Room for `n` columns of `k` elements.
    pub fn new(n: usize, k: usize) -> Self {
        let mut columns = Self::default();
        columns.reset(n, k);
        columns
    }

    /// Makes room for `n` columns of `k` elements, each of which must then be set.
    pub fn reset(&mut self, n: usize, k: usize) {
        self.n = n;
        self.blocks = k.div_ceil(BLOCK);
        self.scales.resize(n.next_multiple_of(WIDTH), 0.0);
        self.data.resize(self.scales.len() / NR * self.blocks, ColumnBlock::default());
    }

    /// Column `j` ← `x`.
    pub fn set(&mut self, j: usize, x: &[f32], basis: Basis) {
        let panel = &mut self.data[j / NR * self.blocks..][..self.blocks];
        let scale = set_column(panel, j % NR, blocks(x, basis, &mut self.scratch));
        self.scales[j] = if basis == Basis::Hadamard { scale / BLOCK as f32 } else { scale };
    }
}

simd! {
    fn set_column(panel: &mut [ColumnBlock], j: usize, x: &[FloatBlock]) -> f32 {
        let mut scale = 0.0;
        for block in x {
            let own = scale_of::<true>(block);
            scale = if own > scale || own.is_nan() { own } else { scale };
        }
        for (to, block) in panel.iter_mut().zip(x) {
            let mut bytes = [0; BLOCK];
            let mut sums = [0i16; 16];
            round(block, scale, 0, &mut bytes);
            for (line, word) in to.words.iter_mut().zip(bytes.as_chunks::<4>().0) {
                line[j] = word.map(u8::cast_signed);
            }
            for part in bytes.as_chunks::<16>().0 {
                sums.iter_mut().zip(part).for_each(|(sum, byte)| *sum += i16::from(byte.cast_signed()));
            }
            to.sums[j] = [0, 2].map(|half| sums.as_chunks::<4>().0.iter().map(|word| word[half] + word[half + 1]).sum());
        }
        scale
    }
}
