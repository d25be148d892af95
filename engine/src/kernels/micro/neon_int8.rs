//! 8-bit tiles on NEON, with the dot product of Armv8.2 where the CPU has it.

use super::int8::{Candidate, Int8Tiles, Integers, all};
use crate::kernels::isa::{Isa, available};
use std::arch::aarch64::*;
use std::arch::{asm, is_aarch64_feature_detected};

#[derive(Clone, Copy)]
struct Words<const DOT: bool>(int32x4_t);

/// Rust has no stable intrinsic for it.
#[inline]
#[target_feature(enable = "dotprod")]
fn sdot(mut sums: int32x4_t, a: int8x16_t, b: int8x16_t) -> int32x4_t {
    // SAFETY: it touches only these registers.
    unsafe {
        asm!("sdot {:v}.4s, {:v}.16b, {:v}.16b", inout(vreg) sums, in(vreg) a, in(vreg) b, options(nostack, preserves_flags));
    }
    sums
}

impl<const DOT: bool> Integers for Words<DOT> {
    type Floats = float32x4_t;
    const LANES: usize = 4;

    #[inline(always)]
    unsafe fn load(at: *const i32) -> Self {
        // SAFETY: the words are readable, and the caller's processor has the instruction set; so below.
        unsafe { Self(vld1q_s32(at)) }
    }
    #[inline(always)]
    unsafe fn splat(word: i32) -> Self {
        // SAFETY: as above.
        unsafe { Self(vdupq_n_s32(word)) }
    }
    #[inline(always)]
    unsafe fn start(_: Self) -> Self {
        // SAFETY: as above.
        unsafe { Self(vdupq_n_s32(0)) }
    }
    #[inline(always)]
    unsafe fn dot(self, a: Self, b: Self) -> Self {
        // SAFETY: as above.
        unsafe {
            let a = vreinterpretq_s8_s32(a.0);
            let b = vreinterpretq_s8_s32(b.0);
            if DOT {
                return Self(sdot(self.0, a, b));
            }
            Self(vpadalq_s16(self.0, vpaddq_s16(vmull_s8(vget_low_s8(a), vget_low_s8(b)), vmull_high_s8(a, b))))
        }
    }
    #[inline(always)]
    unsafe fn total(self) -> float32x4_t {
        // SAFETY: as above.
        unsafe { vcvtq_f32_s32(self.0) }
    }
}

#[target_feature(enable = "dotprod")]
unsafe fn with_dot(t: &Int8Tiles) {
    // SAFETY: see `Int8Kernel`.
    unsafe { all::<Words<true>, 4>(t) }
}

unsafe fn plain(t: &Int8Tiles) {
    // SAFETY: see `Int8Kernel`.
    unsafe { all::<Words<false>, 4>(t) }
}

/// The kernels for this architecture, fastest first.
pub fn integer_kernels() -> [Candidate; 2] {
    let neon = available()[0] == Isa::Neon;
    [
        Candidate {
            name: "neon-dotprod",
            supported: neon && is_aarch64_feature_detected!("dotprod"),
            kernel: with_dot,
        },
        Candidate { name: "neon", supported: neon, kernel: plain },
    ]
}
