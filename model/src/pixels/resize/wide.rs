//! The sums of a resize on AVX2, two taps a multiplication: a weight of 22 fraction bits is split into two that fit 16
//! bits, and the sums of both parts are put together at the end. Integers: the result is that of the plain loops.

use super::{CHANNELS, HALF, PRECISION_BITS, Taps};
use std::arch::x86_64::*;

/// Bits of a weight's lower part.
const LOW: u32 = 11;
/// Rows that the horizontal pass sums at once.
const ROWS: usize = 4;
/// Bytes of a row that the vertical pass sums at once, and the fewest that it takes.
pub const COLUMNS: usize = 32;

/// Who has one is on a processor with these instructions.
#[derive(Clone, Copy)]
pub struct Wide(());

impl Wide {
    pub fn detect() -> Option<Self> {
        is_x86_feature_detected!("avx2").then_some(Self(()))
    }

    /// The horizontal pass for rows of `in_w` pixels.
    pub fn narrower(self, taps: &[Taps], in_w: usize) -> Narrower {
        // As many for each pixel: a loop that is now longer, now shorter is guessed wrong.
        let n = taps.iter().map(|t| t.weights.len().div_ceil(2)).max().unwrap_or(0);
        let halves = |[low, high]: [i32; 2]| [low, low, low, low, high, high, high, high];
        Narrower {
            firsts: taps.iter().map(|t| t.first * CHANNELS).collect(),
            weights: taps.iter().flat_map(|t| pairs(&t.weights, n)).map(halves).collect(),
            stride: in_w * CHANNELS,
            padded: Vec::new(),
            made: vec![0; ROWS * (taps.len() * CHANNELS + 1)],
        }
    }

    /// As the plain one, for rows of [`COLUMNS`] bytes or more.
    pub fn vertical(self, rows: &[u8], stride: usize, weights: &[i32], out: &mut Vec<u8>) {
        // SAFETY: there is a `Wide`.
        unsafe { vertical(&rows[..weights.len() * stride], stride, weights, out) }
    }
}

/// Weights two by two, the lower and the upper parts of them in 16 bits each; `n` pairs, the last ones filled up
/// with 0.
fn pairs(weights: &[i32], n: usize) -> impl Iterator<Item = [i32; 2]> + '_ {
    let both = |a: i32, b: i32| a & 0xffff | b << 16;
    let weight = |i: usize| weights.get(i).copied().unwrap_or(0);
    (0..n).map(move |i| {
        let a = weight(2 * i);
        let b = weight(2 * i + 1);
        let low = (1 << LOW) - 1;
        [both(a & low, b & low), both(a >> LOW, b >> LOW)]
    })
}

/// The horizontal pass of one image.
pub struct Narrower {
    /// The first byte that each pixel of the result reads.
    firsts: Vec<usize>,
    /// Equally many pairs for each: the lower parts for the lower half of a register, the upper ones for the upper.
    weights: Vec<[i32; 8]>,
    stride: usize,
    /// The last rows, and zeros: what is read behind a row has the weight 0, but must be there.
    padded: Vec<u8>,
    /// Rows of the result, each with a byte to spare: pixels are written as four.
    made: Vec<u8>,
}

impl Narrower {
    /// As the plain pass.
    pub fn append(&mut self, source: &[u8], out: &mut Vec<u8>) {
        // SAFETY: only a `Wide` makes a `Narrower`.
        unsafe { self.append_avx2(source, out) }
    }

    #[target_feature(enable = "avx2")]
    fn append_avx2(&mut self, source: &[u8], out: &mut Vec<u8>) {
        let n = self.weights.len() / self.firsts.len();
        let line = self.made.len() / ROWS;
        let read = ROWS * self.stride + n * 2 * CHANNELS + 2;
        for at in (0..source.len()).step_by(ROWS * self.stride) {
            let mut rows = &source[at..];
            let count = (rows.len() / self.stride).min(ROWS);
            if rows.len() < read {
                self.padded.clear();
                self.padded.extend_from_slice(rows);
                self.padded.resize(read, 0);
                rows = &self.padded;
            }
            for (x, (first, weights)) in self.firsts.iter().zip(self.weights.chunks_exact(n)).enumerate() {
                for (row, pixel) in pixels(&rows[*first..], self.stride, weights).into_iter().enumerate() {
                    self.made[row * line + x * CHANNELS..][..4].copy_from_slice(&pixel.to_le_bytes());
                }
            }
            self.made.chunks_exact(line).take(count).for_each(|row| out.extend_from_slice(&row[..line - 1]));
        }
    }
}

/// The weighted sum of the first pixels of each row; red is the lowest byte.
#[target_feature(enable = "avx2")]
#[inline]
fn pixels(rows: &[u8], stride: usize, weights: &[[i32; 8]]) -> [u32; ROWS] {
    assert!((ROWS - 1) * stride + weights.len() * 2 * CHANNELS + 2 <= rows.len());
    // r0 r1 g0 g1 b0 b1 0 0 of two pixels, each in 16 bits.
    let spread = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, -1, 3, -1, 1, -1, 4, -1, 2, -1, 5, -1, -1, -1, -1, -1));
    let mut sums = [_mm256_set_m128i(_mm_setzero_si128(), _mm_set1_epi32(HALF)); ROWS];
    for (pair, weights) in weights.iter().enumerate() {
        // SAFETY: both are 32 bytes of any value.
        let weights = unsafe { std::mem::transmute::<[i32; 8], __m256i>(*weights) };
        for (row, sum) in sums.iter_mut().enumerate() {
            // SAFETY: asserted above for the last pair of the last row.
            let two = unsafe { rows.as_ptr().add(row * stride + pair * 2 * CHANNELS).cast::<i64>().read_unaligned() };
            let two = _mm256_shuffle_epi8(_mm256_set1_epi64x(two), spread);
            *sum = _mm256_add_epi32(*sum, _mm256_madd_epi16(two, weights));
        }
    }
    let joined = |a: __m256i, b: __m256i| {
        let low = _mm256_permute2x128_si256::<0x20>(a, b);
        let high = _mm256_permute2x128_si256::<0x31>(a, b);
        _mm256_srai_epi32::<{ PRECISION_BITS as i32 }>(_mm256_add_epi32(low, _mm256_slli_epi32::<{ LOW as i32 }>(high)))
    };
    let words = _mm256_packs_epi32(joined(sums[0], sums[2]), joined(sums[1], sums[3]));
    let bytes = _mm_packus_epi16(_mm256_castsi256_si128(words), _mm256_extracti128_si256::<1>(words));
    // SAFETY: both are sixteen bytes of any value.
    unsafe { std::mem::transmute(bytes) }
}

#[target_feature(enable = "avx2")]
fn vertical(rows: &[u8], stride: usize, weights: &[i32], out: &mut Vec<u8>) {
    let weights: Vec<[i32; 2]> = pairs(weights, weights.len().div_ceil(2)).collect();
    for at in (0..stride).step_by(COLUMNS) {
        // The last columns begin among those before them.
        let again = (at + COLUMNS).saturating_sub(stride);
        out.truncate(out.len() - again);
        out.extend_from_slice(&columns(rows, stride, at - again, &weights));
    }
}

/// Columns `at..at + 32` of the weighted sum of all rows.
#[target_feature(enable = "avx2")]
#[inline]
fn columns(rows: &[u8], stride: usize, at: usize, weights: &[[i32; 2]]) -> [u8; COLUMNS] {
    assert!(at + COLUMNS <= stride && stride <= rows.len());
    // The weight of a row that is missing is 0: the last stands for it.
    // SAFETY: asserted above for the last row.
    let row =
        |i: usize| unsafe { _mm256_loadu_si256(rows.as_ptr().add((i * stride).min(rows.len() - stride) + at).cast()) };
    let zero = _mm256_setzero_si256();
    let mut low = [_mm256_set1_epi32(HALF); 4];
    let mut high = [zero; 4];
    for (i, &[l, h]) in weights.iter().enumerate() {
        let a = row(2 * i);
        let b = row(2 * i + 1);
        let l = _mm256_set1_epi32(l);
        let h = _mm256_set1_epi32(h);
        for (k, mixed) in [_mm256_unpacklo_epi8(a, b), _mm256_unpackhi_epi8(a, b)].into_iter().enumerate() {
            for (k, both) in
                [(2 * k, _mm256_unpacklo_epi8(mixed, zero)), (2 * k + 1, _mm256_unpackhi_epi8(mixed, zero))]
            {
                low[k] = _mm256_add_epi32(low[k], _mm256_madd_epi16(both, l));
                high[k] = _mm256_add_epi32(high[k], _mm256_madd_epi16(both, h));
            }
        }
    }
    let sum = |k: usize| {
        let sum = _mm256_add_epi32(low[k], _mm256_slli_epi32::<{ LOW as i32 }>(high[k]));
        _mm256_srai_epi32::<{ PRECISION_BITS as i32 }>(sum)
    };
    // Packing works on halves of a register, as unpacking did: it undoes it.
    let bytes = _mm256_packus_epi16(_mm256_packs_epi32(sum(0), sum(1)), _mm256_packs_epi32(sum(2), sum(3)));
    // SAFETY: both are 32 bytes of any value.
    unsafe { std::mem::transmute(bytes) }
}
