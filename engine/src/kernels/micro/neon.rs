//! Tiles on NEON. Its 32 registers of four lanes hold as much as the 16 of AVX2, so the tiles have the same shapes.

use super::{BY_COLUMNS, BY_ROWS, COPYING, NR, SIDE_BY_SIDE, Square, Tiles, Vector, all, by_rows, portable};
use crate::kernels::isa::Isa;
use crate::kernels::numbers::Element;
use std::arch::aarch64::*;
use std::arch::asm;

/// Elements of a register.
const LANES: usize = 4;

/// Rows and panels of the tiles of a product of `m` rows: up to 24 registers of sums.
pub const fn shape(isa: Isa, m: usize) -> (usize, usize) {
    match (isa, m) {
        (Isa::Neon, 1) => (1, 4),
        (Isa::Neon, 2 | 3) => (m, 2),
        (Isa::Neon, _) => (6, 1),
        (Isa::Baseline, _) => (12, 2),
    }
}

/// Asks for the cache line of an element; it need not exist.
#[inline(always)]
pub fn prefetch<T>(at: *const T) {
    // SAFETY: a hint reads nothing and never faults.
    unsafe { asm!("prfm pldl1keep, [{}]", in(reg) at, options(nostack, readonly, preserves_flags)) }
}

/// Loads of consecutive elements of B, widened to f32.
pub trait Load: Element {
    /// # Safety
    /// 4 elements are readable.
    unsafe fn four(at: *const Self) -> float32x4_t;
}

impl Load for f32 {
    #[inline(always)]
    unsafe fn four(at: *const Self) -> float32x4_t {
        // SAFETY: by contract.
        unsafe { vld1q_f32(at) }
    }
}

impl Load for u16 {
    #[inline(always)]
    unsafe fn four(at: *const Self) -> float32x4_t {
        // SAFETY: by contract.
        unsafe { vreinterpretq_f32_u32(vshll_n_u16::<16>(vld1_u16(at))) }
    }
}

impl Vector for float32x4_t {
    #[inline(always)]
    unsafe fn zero() -> Self {
        // SAFETY: NEON is part of the target; so below.
        unsafe { vdupq_n_f32(0.0) }
    }
    #[inline(always)]
    unsafe fn load<T: Load>(at: *const T) -> Self {
        // SAFETY: the elements are readable.
        unsafe { T::four(at) }
    }
    #[inline(always)]
    unsafe fn splat(x: f32) -> Self {
        // SAFETY: as above.
        unsafe { vdupq_n_f32(x) }
    }
    #[inline(always)]
    unsafe fn fma(x: Self, y: Self, z: Self) -> Self {
        // SAFETY: as above.
        unsafe { vfmaq_f32(z, x, y) }
    }
    #[inline(always)]
    unsafe fn add(x: Self, y: Self) -> Self {
        // SAFETY: as above.
        unsafe { vaddq_f32(x, y) }
    }
    #[inline(always)]
    unsafe fn store(self, to: *mut f32) {
        // SAFETY: the elements are writable.
        unsafe { vst1q_f32(to, self) }
    }
    #[inline(always)]
    unsafe fn settled(mut self) -> Self {
        // SAFETY: no instruction.
        unsafe { asm!("/* {:v} */", inout(vreg) self, options(nostack, preserves_flags)) };
        self
    }
}

/// Computes tiles of `rows` rows and `panels` panels.
///
/// # Safety
/// `rows` and `panels` are those of `shape(isa)` or fewer, but at least 1; A, B and C are valid at their strides.
#[inline]
pub unsafe fn tiles<T: Load>(isa: Isa, rows: usize, panels: usize, t: &Tiles<T>) {
    let side_by_side = (t.a.rs, t.a.cs) == (1, rows);
    // SAFETY: handed on from the caller.
    unsafe {
        match (isa, panels) {
            (Isa::Neon, _) if !t.copy.is_null() => kernel::<6, 4, COPYING, T>(t),
            (Isa::Neon, 1) if side_by_side && rows == 6 => kernel::<6, 4, SIDE_BY_SIDE, T>(t),
            (Isa::Neon, 1) => by_rows!(kernel(rows, t), 4, 1 2 3 4 5 6),
            (Isa::Neon, 2) => by_rows!(kernel(rows, t), 8, 1 2 3),
            (Isa::Neon, 3) => by_rows!(kernel(rows, t), 12, 1),
            (Isa::Neon, _) => by_rows!(kernel(rows, t), 16, 1),
            (Isa::Baseline, _) => portable(rows, panels, t),
        }
    }
}

#[inline(never)]
unsafe fn kernel<const M: usize, const W: usize, const A: u8, T: Load>(t: &Tiles<T>) {
    // SAFETY: see `tiles`.
    unsafe { all::<float32x4_t, M, W, LANES, A, T>(t) }
}

/// Transposes `NR` rows of `NR` elements, `ld` apart.
///
/// # Safety
/// `src` holds them.
pub unsafe fn transpose<T: Load>(src: *const T, ld: usize, out: &mut Square) {
    for i in (0..NR).step_by(LANES) {
        for j in (0..NR).step_by(LANES) {
            // SAFETY: four by four elements of the square, on both sides.
            unsafe {
                let row = |x: usize| T::four(src.add((i + x) * ld + j));
                let even = vzipq_f32(row(0), row(2));
                let odd = vzipq_f32(row(1), row(3));
                let left = vzipq_f32(even.0, odd.0);
                let right = vzipq_f32(even.1, odd.1);
                for (x, column) in [left.0, left.1, right.0, right.1].into_iter().enumerate() {
                    column.store(out[j + x][i..].as_mut_ptr());
                }
            }
        }
    }
}
