//! The sums of a resize on AVX2, two taps a multiplication: a weight of 22 fraction bits is split into two that fit 16 bits, and the sums
//! of both parts are put together at the end. Integers: the result is that of the plain loops.

use super::{CHANNELS, PRECISION_BITS, Taps};
use std::arch::x86_64::*;

/// Bits of a weight's lower part.
const LOW: u32 = 11;
const HALF: i32 = 1 << (PRECISION_BITS - 1);
/// Rows that the horizontal pass sums at once.
const ROWS: usize = 4;
/// Columns that the vertical pass sums at once.
const COLUMNS: usize = 16;

/// Whether this processor has the instructions.
pub fn supported() -> bool {
    is_x86_feature_detected!("avx2")
}

/// Weights two by two, the lower and the upper parts of them in 16 bits each; `n` pairs, the last ones filled up with 0.
fn pairs(weights: &[i32], n: usize) -> impl Iterator<Item = [i32; 2]> + '_ {
    let both = |a: i32, b: i32| a & 0xffff | b << 16;
    let weight = |i: usize| weights.get(i).copied().unwrap_or(0);
    (0..n).map(move |i| {
        let (a, b, low) = (weight(2 * i), weight(2 * i + 1), (1 << LOW) - 1);
        [both(a & low, b & low), both(a >> LOW, b >> LOW)]
    })
}

/// As the plain one.
pub fn horizontal(source: &[u8], in_w: usize, taps: &[Taps]) -> Vec<u8> {
    // SAFETY: the callers have asked `supported`.
    unsafe { horizontal_avx2(source, in_w, taps) }
}

#[target_feature(enable = "avx2")]
fn horizontal_avx2(source: &[u8], in_w: usize, taps: &[Taps]) -> Vec<u8> {
    // As many for each pixel: a loop that is now longer, now shorter is guessed wrong.
    let n = taps.iter().map(|t| t.weights.len().div_ceil(2)).max().unwrap_or(0);
    // The lower parts for the lower half of a register, the upper ones for the upper.
    let halves = |[low, high]: [i32; 2]| _mm256_set_m128i(_mm_set1_epi32(high), _mm_set1_epi32(low));
    let weights: Vec<__m256i> = taps.iter().flat_map(|t| pairs(&t.weights, n)).map(halves).collect();
    // What is read behind a row has the weight 0, but must be there.
    let (stride, room) = (in_w * CHANNELS, n * 2 * CHANNELS + 8);
    let mut rows = vec![0u8; ROWS * (stride + room)];
    let mut made = vec![[0u32; ROWS]; taps.len()];
    let mut out = vec![0u8; source.len() / in_w * taps.len()];
    for (source, out) in source.chunks(ROWS * stride).zip(out.chunks_mut(ROWS * taps.len() * CHANNELS)) {
        for (to, from) in rows.chunks_exact_mut(stride + room).zip(source.chunks_exact(stride)) {
            to[..stride].copy_from_slice(from);
        }
        for ((t, weights), made) in taps.iter().zip(weights.chunks_exact(n)).zip(&mut made) {
            *made = pixels(&rows[t.first * CHANNELS..], stride + room, weights);
        }
        for (row, out) in out.chunks_exact_mut(taps.len() * CHANNELS).enumerate() {
            for (to, made) in out.as_chunks_mut::<CHANNELS>().0.iter_mut().zip(&made) {
                to.copy_from_slice(&made[row].to_le_bytes()[..CHANNELS]);
            }
        }
    }
    out
}

/// The weighted sum of the first pixels of each row; red is the lowest byte.
#[target_feature(enable = "avx2")]
#[inline]
fn pixels(rows: &[u8], stride: usize, weights: &[__m256i]) -> [u32; ROWS] {
    assert!((ROWS - 1) * stride + weights.len() * 2 * CHANNELS + 2 <= rows.len());
    // r0 r1 g0 g1 b0 b1 0 0 of two pixels, each in 16 bits.
    let spread = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, -1, 3, -1, 1, -1, 4, -1, 2, -1, 5, -1, -1, -1, -1, -1));
    let mut sums = [_mm256_set_m128i(_mm_setzero_si128(), _mm_set1_epi32(HALF)); ROWS];
    for (pair, weights) in weights.iter().enumerate() {
        for (row, sum) in sums.iter_mut().enumerate() {
            // SAFETY: asserted above for the last pair of the last row.
            let two = unsafe { rows.as_ptr().add(row * stride + pair * 2 * CHANNELS).cast::<i64>().read_unaligned() };
            let two = _mm256_shuffle_epi8(_mm256_set1_epi64x(two), spread);
            *sum = _mm256_add_epi32(*sum, _mm256_madd_epi16(two, *weights));
        }
    }
    let joined = |a: __m256i, b: __m256i| {
        let (low, high) = (_mm256_permute2x128_si256::<0x20>(a, b), _mm256_permute2x128_si256::<0x31>(a, b));
        _mm256_srai_epi32::<{ PRECISION_BITS as i32 }>(_mm256_add_epi32(low, _mm256_slli_epi32::<{ LOW as i32 }>(high)))
    };
    let words = _mm256_packs_epi32(joined(sums[0], sums[2]), joined(sums[1], sums[3]));
    let bytes = _mm_packus_epi16(_mm256_castsi256_si128(words), _mm256_extracti128_si256::<1>(words));
    // SAFETY: both are sixteen bytes of any value.
    unsafe { std::mem::transmute(bytes) }
}

/// As the plain one.
pub fn vertical(source: &[u8], width: usize, taps: &[Taps]) -> Vec<u8> {
    // SAFETY: the callers have asked `supported`.
    unsafe { vertical_avx2(source, width, taps) }
}

#[target_feature(enable = "avx2")]
fn vertical_avx2(source: &[u8], width: usize, taps: &[Taps]) -> Vec<u8> {
    let stride = width * CHANNELS;
    let mut out = vec![0u8; taps.len() * stride];
    for (t, out) in taps.iter().zip(out.chunks_exact_mut(stride)) {
        let weights: Vec<[i32; 2]> = pairs(&t.weights, t.weights.len().div_ceil(2)).collect();
        for (at, out) in (0..stride).step_by(COLUMNS).zip(out.chunks_mut(COLUMNS)) {
            let sums = columns(&source[t.first * stride..], stride, at, t.weights.len(), &weights);
            out.copy_from_slice(&sums[..out.len()]);
        }
    }
    out
}

/// Columns `at..at + 16` of a weighted sum of `rows` rows.
#[target_feature(enable = "avx2")]
#[inline]
fn columns(source: &[u8], stride: usize, at: usize, rows: usize, weights: &[[i32; 2]]) -> [u8; COLUMNS] {
    let zero = _mm256_setzero_si256();
    let (mut low, mut high) = ([_mm256_set1_epi32(HALF); 2], [zero; 2]);
    for (i, &[l, h]) in weights.iter().enumerate() {
        let a = sixteen(source, i * 2 * stride + at);
        // The weight of a row that is missing is 0.
        let b = if i * 2 + 1 < rows { sixteen(source, (i * 2 + 1) * stride + at) } else { a };
        let (l, h) = (_mm256_set1_epi32(l), _mm256_set1_epi32(h));
        let mixed = [_mm_unpacklo_epi8(a, b), _mm_unpackhi_epi8(a, b)];
        for (k, mixed) in mixed.into_iter().enumerate() {
            let both = _mm256_cvtepu8_epi16(mixed);
            low[k] = _mm256_add_epi32(low[k], _mm256_madd_epi16(both, l));
            high[k] = _mm256_add_epi32(high[k], _mm256_madd_epi16(both, h));
        }
    }
    let sum = |k: usize| {
        let sum = _mm256_add_epi32(low[k], _mm256_slli_epi32::<{ LOW as i32 }>(high[k]));
        _mm256_srai_epi32::<{ PRECISION_BITS as i32 }>(sum)
    };
    // Packing works on halves of a register; the permutation puts the quarters in order.
    let words = _mm256_permute4x64_epi64::<0b11_01_10_00>(_mm256_packs_epi32(sum(0), sum(1)));
    let bytes = _mm_packus_epi16(_mm256_castsi256_si128(words), _mm256_extracti128_si256::<1>(words));
    let mut out = [0; COLUMNS];
    // SAFETY: the array has 16 bytes.
    unsafe { _mm_storeu_si128(out.as_mut_ptr().cast(), bytes) };
    out
}

/// Sixteen bytes from `at` on, zeros behind the end.
#[target_feature(enable = "avx2")]
#[inline]
fn sixteen(source: &[u8], at: usize) -> __m128i {
    let rest = source.get(at..).unwrap_or_default();
    let bytes: [u8; COLUMNS] = match rest.first_chunk() {
        Some(whole) => *whole,
        None => std::array::from_fn(|i| rest.get(i).copied().unwrap_or(0)),
    };
    // SAFETY: the array has 16 bytes.
    unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) }
}
