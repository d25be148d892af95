//! The register tiles of the matrix product, one per instruction set. Unsafe and unchecked: `gemm.rs` checks the bounds, `strip.rs` walks them.

use super::buffer::LINE;
use super::isa::Isa;
use super::numbers::Element;
use quorum_core::footprint::PANEL;
use std::arch::x86_64::*;

/// Columns of a panel.
pub const NR: usize = PANEL;
/// Rows of the largest tile.
pub const MR: usize = 12;
/// Multiply-adds of an element in one turn of the loop.
const UNROLL: usize = 4;

/// Rows and panels of the tiles of a product of `m` rows. They fill the registers; few rows take more panels, as their sums would wait for
/// themselves.
pub const fn shape(isa: Isa, m: usize) -> (usize, usize) {
    match (isa, m) {
        (Isa::Avx512, 1..=3) | (Isa::Avx2, 1) => (m, 4),
        (Isa::Avx2, 2 | 3) => (m, 2),
        (Isa::Avx512 | Isa::Baseline, _) => (12, 2),
        (Isa::Avx2, _) => (6, 1),
    }
}

/// Tiles below one another: C\[rows, columns\] = start + A · B, where start is C (`keep`), a bias (not null) or zero. The product is summed
/// from zero and the start added once: a large start would round every step of the sum at its own magnitude.
#[derive(Clone, Copy)]
pub struct Tiles<T> {
    pub count: usize,
    pub k: usize,
    pub a: Rows,
    /// If not null, it receives the rows of A side by side, as [`Rows::side_by_side`] reads them. Only for tiles of full size.
    pub copy: *mut f32,
    /// Panels `stride` apart.
    pub b: *const T,
    pub stride: usize,
    pub next: Fetch<T>,
    pub c: *mut f32,
    pub ldc: usize,
    pub keep: bool,
    pub bias: *const f32,
}

/// Rows of A: element (i, k) of a tile at `i * rs + k * cs`, one of the two being 1; `tile` elements from one tile to the next.
#[derive(Clone, Copy)]
pub struct Rows {
    pub data: *const f32,
    pub rs: usize,
    pub cs: usize,
    pub tile: usize,
}

impl Rows {
    /// Tiles of `height` rows, each one stream of `height` elements a k.
    pub fn side_by_side(data: *const f32, height: usize, k: usize) -> Self {
        Self { data, rs: 1, cs: height, tile: height * k }
    }
}

/// What tiles fetch while they sum: a part of the next panels each. Only a hint, it may lie outside of B.
#[derive(Clone, Copy)]
pub struct Fetch<T> {
    pub data: *const T,
    /// Elements from one k, one panel and one tile to the next.
    pub share: usize,
    pub panel: usize,
    pub tile: usize,
}

/// Asks for the cache line of an element; it need not exist.
#[inline(always)]
pub fn prefetch<T>(at: *const T) {
    // SAFETY: a hint reads nothing, and every x86-64 has the instruction.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(at.cast()) }
}

/// Asks for the cache lines of `n` elements.
#[inline(always)]
pub fn prefetch_all<T>(at: *const T, n: usize) {
    (0..n).step_by(LINE / size_of::<T>()).for_each(|i| prefetch(at.wrapping_add(i)));
}

/// Loads of consecutive elements of B, widened to f32.
pub trait Load: Element {
    /// # Safety
    /// 16 elements are readable and the processor has AVX-512F.
    unsafe fn sixteen(at: *const Self) -> __m512;
    /// # Safety
    /// 8 elements are readable and the processor has AVX2.
    unsafe fn eight(at: *const Self) -> __m256;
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
}

/// A register of f32. Every method needs the instruction set of its type.
trait Vector: Copy {
    unsafe fn zero() -> Self;
    unsafe fn load<T: Load>(at: *const T) -> Self;
    unsafe fn splat(x: f32) -> Self;
    /// x · y + z, rounded once.
    unsafe fn fma(x: Self, y: Self, z: Self) -> Self;
    unsafe fn add(x: Self, y: Self) -> Self;
    unsafe fn store(self, to: *mut f32);
    /// Itself, computed before anything further is loaded. The compiler would load all elements of A first, and run out of registers.
    unsafe fn settled(self) -> Self;
}

macro_rules! vector {
    ($type:ty, $feature:literal, $class:ident, $load:ident, $zero:ident, $splat:ident, $fma:ident, $add:ident, $store:ident) => {
        impl Vector for $type {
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
    _mm256_storeu_ps
);

/// How tiles read A: by rows, by rows that they copy meanwhile, by columns, or side by side.
const BY_ROWS: u8 = 0;
const COPYING: u8 = 1;
const BY_COLUMNS: u8 = 2;
const SIDE_BY_SIDE: u8 = 3;

/// Computes tiles of `rows` rows and `panels` panels.
///
/// # Safety
/// `rows` and `panels` are those of `shape(isa)` or fewer, but at least 1; A, B and C are valid at their strides; the processor has `isa`.
#[inline]
pub unsafe fn tiles<T: Load>(isa: Isa, rows: usize, panels: usize, t: &Tiles<T>) {
    macro_rules! by_rows {
        ($f:ident, $w:literal, $($m:literal)*) => {
            match (rows, t.a.cs == 1) {
                $(($m, true) => $f::<$m, $w, BY_ROWS, T>(t), ($m, false) => $f::<$m, $w, BY_COLUMNS, T>(t),)*
                _ => std::hint::unreachable_unchecked(),
            }
        };
    }
    let side_by_side = (t.a.rs, t.a.cs) == (1, rows);
    // SAFETY: handed on from the caller.
    unsafe {
        match (isa, panels) {
            (Isa::Avx512, _) if !t.copy.is_null() => wide::<12, 2, COPYING, T>(t),
            (Isa::Avx512, 2) if side_by_side && rows == 12 => wide::<12, 2, SIDE_BY_SIDE, T>(t),
            (Isa::Avx512, 1) => by_rows!(wide, 1, 1 2 3 4 5 6 7 8 9 10 11 12),
            (Isa::Avx512, 2) => by_rows!(wide, 2, 1 2 3 4 5 6 7 8 9 10 11 12),
            (Isa::Avx512, 3) => by_rows!(wide, 3, 1 2 3),
            (Isa::Avx512, _) => by_rows!(wide, 4, 1 2 3),
            (Isa::Avx2, _) if !t.copy.is_null() => narrow::<6, 2, COPYING, T>(t),
            (Isa::Avx2, 1) if side_by_side && rows == 6 => narrow::<6, 2, SIDE_BY_SIDE, T>(t),
            (Isa::Avx2, 1) => by_rows!(narrow, 2, 1 2 3 4 5 6),
            (Isa::Avx2, 2) => by_rows!(narrow, 4, 1 2 3),
            (Isa::Avx2, 3) => by_rows!(narrow, 6, 1),
            (Isa::Avx2, _) => by_rows!(narrow, 8, 1),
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

/// Tiles of M rows of W vectors of L elements each.
#[inline(always)]
unsafe fn all<V: Vector, const M: usize, const W: usize, const L: usize, const A: u8, T: Load>(t: &Tiles<T>) {
    for at in 0..t.count {
        // SAFETY: see `tiles`.
        unsafe {
            let c = t.c.add(at * M * t.ldc);
            // C is on its way while the sum runs: reading it at the end would wait for every line.
            for i in 0..M {
                prefetch(c.add(i * t.ldc));
                prefetch(c.add(i * t.ldc + W * L - 1));
            }
            for (i, row) in sum::<V, M, W, L, A, T>(t, at).iter_mut().enumerate() {
                let out = c.add(i * t.ldc);
                let start = if t.keep { out.cast_const() } else { t.bias };
                for (w, sum) in row.iter_mut().enumerate() {
                    if !start.is_null() {
                        *sum = V::add(V::load(start.add(w * L)), *sum);
                    }
                    sum.store(out.add(w * L));
                }
            }
        }
    }
}

/// The product of tile `at`.
#[inline(always)]
unsafe fn sum<V: Vector, const M: usize, const W: usize, const L: usize, const A: u8, T: Load>(
    t: &Tiles<T>,
    at: usize,
) -> [[V; W]; M] {
    let (rs, cs) = match A {
        BY_COLUMNS => (1, t.a.cs),
        SIDE_BY_SIDE => (1, M),
        _ => (t.a.rs, 1),
    };
    // SAFETY: see `tiles`.
    unsafe {
        let mut acc = [[V::zero(); W]; M];
        let (mut a, mut b, mut copy) = (t.a.data.add(at * t.a.tile), t.b, t.copy.wrapping_add(at * M * t.k));
        let (mut next, Fetch { share, panel, .. }, stride) =
            (t.next.data.wrapping_add(at * t.next.tile), t.next, t.stride);
        macro_rules! one_k {
            () => {
                let column = |w: usize| V::load(b.add(w * L / NR * stride + w * L % NR));
                // The shorter side stays in registers.
                if M < W {
                    let rows: [V; M] = std::array::from_fn(|i| V::splat(*a.add(i * rs)));
                    for w in 0..W {
                        let column = column(w);
                        for i in 0..M {
                            acc[i][w] = V::fma(rows[i], column, acc[i][w]).settled();
                        }
                    }
                } else {
                    let columns: [V; W] = std::array::from_fn(column);
                    for (i, row) in acc.iter_mut().enumerate() {
                        let x = *a.add(i * rs);
                        for (sum, column) in row.iter_mut().zip(columns) {
                            *sum = V::fma(V::splat(x), column, *sum).settled();
                        }
                        if A == COPYING {
                            copy.add(i).write(x);
                        }
                    }
                }
                (a, b, copy) = (a.wrapping_add(cs), b.wrapping_add(NR), copy.wrapping_add(M));
            };
        }
        for _ in 0..t.k / UNROLL {
            for _ in 0..UNROLL {
                one_k!();
                (0..W * L / NR).for_each(|p| prefetch(next.wrapping_add(p * panel)));
                next = next.wrapping_add(share);
            }
        }
        for _ in 0..t.k % UNROLL {
            one_k!();
        }
        acc
    }
}

unsafe fn portable<T: Load>(rows: usize, panels: usize, t: &Tiles<T>) {
    // SAFETY: see `tiles`.
    unsafe {
        for (at, i) in (0..t.count * rows).map(|row| (row / rows, row % rows)) {
            for j in 0..panels * NR {
                let out = t.c.add((at * rows + i) * t.ldc + j);
                let column = t.b.add(j / NR * t.stride + j % NR);
                let mut acc = 0f32;
                for kk in 0..t.k {
                    let x = *t.a.data.add(at * t.a.tile + i * t.a.rs + kk * t.a.cs);
                    acc = x.mul_add((*column.add(kk * NR)).widen(), acc);
                    if !t.copy.is_null() {
                        t.copy.add((at * t.k + kk) * rows + i).write(x);
                    }
                }
                *out = if t.keep {
                    *out + acc
                } else if t.bias.is_null() {
                    acc
                } else {
                    *t.bias.add(j) + acc
                };
            }
        }
    }
}

#[cfg(test)]
#[path = "micro_tests.rs"]
mod tests;
