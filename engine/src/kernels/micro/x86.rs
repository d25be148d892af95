//! Tiles on AVX2 and AVX-512.

use super::{BY_COLUMNS, BY_ROWS, COPYING, NR, SIDE_BY_SIDE, Square, Tiles, Vector, all, by_rows, portable};
use crate::kernels::isa::Isa;
use crate::kernels::numbers::Element;
use std::arch::x86_64::*;

/// Rows and panels of the tiles of a product of `m` rows.
/// They fill the registers; few rows take more panels, as their sums would wait for themselves.
pub const fn shape(isa: Isa, m: usize) -> (usize, usize) {
    match (isa, m) {
        (Isa::Avx512, 1..=3) | (Isa::Avx2, 1) => (m, 4),
        (Isa::Avx2, 2 | 3) => (m, 2),
        // Two even tiles, because a rest of up to three rows would take as long as one of four.
        (Isa::Avx2, 7..=9) => (m.div_ceil(2), 1),
        (Isa::Avx512 | Isa::Baseline, _) => (12, 2),
        (Isa::Avx2, _) => (6, 1),
    }
}

/// Asks for the cache line of an element; it need not exist.
#[inline(always)]
pub fn prefetch<T>(at: *const T) {
    // SAFETY: a hint reads nothing, and every x86-64 has the instruction.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(at.cast()) }
}

/// Loads of consecutive elements of B, widened to f32.
pub trait Load: Element {
    /// # Safety
    /// 16 elements are readable and the processor has AVX-512F.
    unsafe fn sixteen(at: *const Self) -> __m512;
    /// # Safety
    /// 8 elements are readable and the processor has AVX2.
    unsafe fn eight(at: *const Self) -> __m256;

    /// One `half` of the columns of a panel's row.
    ///
    /// # Safety
    /// The row is readable and the processor has AVX2.
    #[inline(always)]
    unsafe fn load_half(row: *const Self, half: usize) -> __m256 {
        // SAFETY: by contract.
        unsafe { Self::eight(row.add(8 * half)) }
    }

    /// The left and the right columns, from what [`Self::load_half`] gives.
    ///
    /// # Safety
    /// The processor has AVX2.
    #[inline(always)]
    unsafe fn order_halves(halves: [__m256; 2]) -> [__m256; 2] {
        halves
    }
}

impl Load for f32 {
    #[inline(always)]
    unsafe fn sixteen(at: *const Self) -> __m512 {
        // SAFETY: by contract.
        unsafe { _mm512_loadu_ps(at) }
    }
    #[inline(always)]
    unsafe fn eight(at: *const Self) -> __m256 {
        // SAFETY: by contract.
        unsafe { _mm256_loadu_ps(at) }
    }
}

impl Load for u16 {
    #[inline(always)]
    unsafe fn sixteen(at: *const Self) -> __m512 {
        // SAFETY: by contract.
        unsafe {
            let wide = _mm512_cvtepu16_epi32(_mm256_loadu_si256(at.cast()));
            _mm512_castsi512_ps(_mm512_slli_epi32::<16>(wide))
        }
    }
    #[inline(always)]
    unsafe fn eight(at: *const Self) -> __m256 {
        // SAFETY: by contract.
        unsafe {
            let wide = _mm256_cvtepu16_epi32(_mm_loadu_si128(at.cast()));
            _mm256_castsi256_ps(_mm256_slli_epi32::<16>(wide))
        }
    }

    /// The even or the odd columns, which take one instruction each instead of two.
    #[inline(always)]
    unsafe fn load_half(row: *const Self, half: usize) -> __m256 {
        // SAFETY: by contract.
        unsafe {
            let pairs = _mm256_loadu_si256(row.cast());
            let even = _mm256_slli_epi32::<16>(pairs);
            let odd = _mm256_and_si256(pairs, _mm256_set1_epi32(-1 << 16));
            _mm256_castsi256_ps(if half == 0 { even } else { odd })
        }
    }

    #[inline(always)]
    unsafe fn order_halves([even, odd]: [__m256; 2]) -> [__m256; 2] {
        // SAFETY: by contract.
        unsafe {
            let low = _mm256_unpacklo_ps(even, odd);
            let high = _mm256_unpackhi_ps(even, odd);
            [_mm256_permute2f128_ps::<0x20>(low, high), _mm256_permute2f128_ps::<0x31>(low, high)]
        }
    }
}

macro_rules! vector {
    ($type:ty, $feature:literal, $class:ident, $load:ident, $zero:ident, $splat:ident, $fma:ident, $add:ident, $store:ident $(, $own:item)*) => {
        impl Vector for $type {
            $($own)*
            #[inline(always)]
            unsafe fn zero() -> Self {
                // SAFETY: the caller's processor has the instruction set; so below.
                unsafe { $zero() }
            }
            #[inline(always)]
            unsafe fn load<T: Load>(at: *const T) -> Self {
                // SAFETY: as above, and the elements are readable.
                unsafe { T::$load(at) }
            }
            #[inline(always)]
            unsafe fn splat(x: f32) -> Self {
                // SAFETY: as above.
                unsafe { $splat(x) }
            }
            #[inline(always)]
            unsafe fn fma(x: Self, y: Self, z: Self) -> Self {
                // SAFETY: as above.
                unsafe { $fma(x, y, z) }
            }
            #[inline(always)]
            unsafe fn add(x: Self, y: Self) -> Self {
                // SAFETY: as above.
                unsafe { $add(x, y) }
            }
            #[inline(always)]
            unsafe fn store(self, to: *mut f32) {
                // SAFETY: as above, and the elements are writable.
                unsafe { $store(to, self) }
            }
            #[inline]
            #[target_feature(enable = $feature)]
            unsafe fn settled(mut self) -> Self {
                // SAFETY: no instruction.
                unsafe { std::arch::asm!("/* {} */", inout($class) self, options(nostack, preserves_flags)) };
                self
            }
        }
    };
}

vector!(
    __m512,
    "avx512f",
    zmm_reg,
    sixteen,
    _mm512_setzero_ps,
    _mm512_set1_ps,
    _mm512_fmadd_ps,
    _mm512_add_ps,
    _mm512_storeu_ps
);
vector!(
    __m256,
    "avx",
    ymm_reg,
    eight,
    _mm256_setzero_ps,
    _mm256_set1_ps,
    _mm256_fmadd_ps,
    _mm256_add_ps,
    _mm256_storeu_ps,
    #[inline(always)]
    unsafe fn load_columns<T: Load>(row: *const T, part: usize) -> Self {
        // SAFETY: the caller's processor has AVX2, and the row is readable.
        unsafe { T::load_half(row, part) }
    },
    #[inline(always)]
    unsafe fn order_columns<T: Load>(sums: &mut [Self]) {
        for halves in sums.as_chunks_mut().0 {
            // SAFETY: the caller's processor has AVX2.
            *halves = unsafe { T::order_halves(*halves) };
        }
    }
);

/// Computes tiles of `rows` rows and `panels` panels.
///
/// # Safety
/// `rows` and `panels` are those of `shape(isa)` or fewer, but at least 1; A, B and C are valid at their strides; the
/// processor has `isa`.
#[inline]
pub unsafe fn tiles<T: Load>(isa: Isa, rows: usize, panels: usize, t: &Tiles<T>) {
    let side_by_side = (t.a.rs, t.a.cs) == (1, rows);
    // SAFETY: handed on from the caller.
    unsafe {
        match (isa, panels) {
            (Isa::Avx512, _) if !t.copy.is_null() => wide::<12, 2, COPYING, T>(t),
            (Isa::Avx512, 2) if side_by_side && rows == 12 => wide::<12, 2, SIDE_BY_SIDE, T>(t),
            (Isa::Avx512, 1) => by_rows!(wide(rows, t), 1, 1 2 3 4 5 6 7 8 9 10 11 12),
            (Isa::Avx512, 2) => by_rows!(wide(rows, t), 2, 1 2 3 4 5 6 7 8 9 10 11 12),
            (Isa::Avx512, 3) => by_rows!(wide(rows, t), 3, 1 2 3),
            (Isa::Avx512, _) => by_rows!(wide(rows, t), 4, 1 2 3),
            (Isa::Avx2, _) if !t.copy.is_null() => narrow::<6, 2, COPYING, T>(t),
            (Isa::Avx2, 1) if side_by_side && rows == 6 => narrow::<6, 2, SIDE_BY_SIDE, T>(t),
            (Isa::Avx2, 1) => by_rows!(narrow(rows, t), 2, 1 2 3 4 5 6),
            (Isa::Avx2, 2) => by_rows!(narrow(rows, t), 4, 1 2 3),
            (Isa::Avx2, 3) => by_rows!(narrow(rows, t), 6, 1),
            (Isa::Avx2, _) => by_rows!(narrow(rows, t), 8, 1),
            (Isa::Baseline, _) => portable(rows, panels, t),
        }
    }
}

#[target_feature(enable = "avx512f")]
unsafe fn wide<const M: usize, const W: usize, const A: u8, T: Load>(t: &Tiles<T>) {
    // SAFETY: see `tiles`.
    unsafe { all::<__m512, M, W, NR, A, T>(t) }
}

#[target_feature(enable = "avx2,fma")]
unsafe fn narrow<const M: usize, const W: usize, const A: u8, T: Load>(t: &Tiles<T>) {
    // SAFETY: see `tiles`.
    unsafe { all::<__m256, M, W, { NR / 2 }, A, T>(t) }
}

/// Transposes `NR` rows of `NR` elements, `ld` apart.
///
/// # Safety
/// `src` holds them and the CPU has AVX2.
#[target_feature(enable = "avx2")]
pub unsafe fn transpose<T: Load>(src: *const T, ld: usize, out: &mut Square) {
    for (i, j) in [(0, 0), (8, 0), (0, 8), (8, 8)] {
        // SAFETY: an eighth by an eighth of the square, on both sides.
        unsafe {
            let four = |r: usize| {
                let row = |x: usize| T::eight(src.add((i + r + x) * ld + j));
                let a = row(0);
                let b = row(1);
                let c = row(2);
                let d = row(3);
                let low = (_mm256_unpacklo_ps(a, b), _mm256_unpacklo_ps(c, d));
                let high = (_mm256_unpackhi_ps(a, b), _mm256_unpackhi_ps(c, d));
                [
                    _mm256_shuffle_ps::<0x44>(low.0, low.1),
                    _mm256_shuffle_ps::<0xee>(low.0, low.1),
                    _mm256_shuffle_ps::<0x44>(high.0, high.1),
                    _mm256_shuffle_ps::<0xee>(high.0, high.1),
                ]
            };
            let upper = four(0);
            let lower = four(4);
            for x in 0..4 {
                _mm256_storeu_ps(out[j + x][i..].as_mut_ptr(), _mm256_permute2f128_ps::<0x20>(upper[x], lower[x]));
                _mm256_storeu_ps(out[j + x + 4][i..].as_mut_ptr(), _mm256_permute2f128_ps::<0x31>(upper[x], lower[x]));
            }
        }
    }
}

#[cfg(test)]
#[path = "x86_tests.rs"]
mod tests;
