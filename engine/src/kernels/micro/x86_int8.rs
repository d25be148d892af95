//! 8-bit tiles on AVX2 and AVX-512. With VNNI a lane sums a block in 32 bits.
//! Without, it sums the block's two halves in 16 bits each, which may wrap on the way but end in range.

use super::int8::{Candidate, Int8Tiles, Integers, OFFSET, all};
use crate::kernels::isa::{Isa, available};
use std::arch::asm;
use std::arch::x86_64::*;

macro_rules! integers {
    ($name:ident($type:ty, $class:ident, $feature:literal), $floats:ty, $splat:ident, $shorts:ident, $pairs:ident,
     $quads:ident, $add:ident, $times:ident, $widen:ident, $convert:ident) => {
        #[derive(Clone, Copy)]
        struct $name<const VNNI: bool>($type);

        impl<const VNNI: bool> $name<VNNI> {
            /// As [`super::Vector::settled`].
            #[inline]
            #[target_feature(enable = $feature)]
            fn settled(mut sums: $type) -> Self {
                // SAFETY: no instruction.
                unsafe { asm!("/* {} */", inout($class) sums, options(nostack, preserves_flags)) };
                Self(sums)
            }
        }

        impl<const VNNI: bool> Integers for $name<VNNI> {
            type Floats = $floats;
            const LANES: usize = size_of::<$type>() / 4;

            #[inline(always)]
            unsafe fn load(at: *const i32) -> Self {
                // SAFETY: the words are readable, and the caller's processor has the instruction set; so below.
                unsafe { Self(at.cast::<$type>().read_unaligned()) }
            }
            #[inline(always)]
            unsafe fn splat(word: i32) -> Self {
                // SAFETY: as above.
                unsafe { Self($splat(word)) }
            }
            #[inline(always)]
            unsafe fn start(sums: Self) -> Self {
                // SAFETY: as above.
                unsafe {
                    let offset = $shorts(-i16::from(OFFSET));
                    Self(if VNNI { $widen(sums.0, offset) } else { $times(sums.0, offset) })
                }
            }
            #[inline(always)]
            unsafe fn dot(self, a: Self, b: Self) -> Self {
                // SAFETY: as above.
                unsafe { Self::settled(if VNNI { $quads(self.0, a.0, b.0) } else { $add(self.0, $pairs(a.0, b.0)) }) }
            }
            #[inline(always)]
            unsafe fn total(self) -> $floats {
                // SAFETY: as above.
                unsafe { $convert(if VNNI { self.0 } else { $widen(self.0, $shorts(1)) }) }
            }
        }
    };
}

integers! {
    Narrow(__m256i, ymm_reg, "avx"), __m256, _mm256_set1_epi32, _mm256_set1_epi16, _mm256_maddubs_epi16,
    _mm256_dpbusd_avx_epi32, _mm256_add_epi16, _mm256_mullo_epi16, _mm256_madd_epi16, _mm256_cvtepi32_ps
}
integers! {
    Wide(__m512i, zmm_reg, "avx512f"), __m512, _mm512_set1_epi32, _mm512_set1_epi16, _mm512_maddubs_epi16,
    _mm512_dpbusd_epi32, _mm512_add_epi16, _mm512_mullo_epi16, _mm512_madd_epi16, _mm512_cvtepi32_ps
}

macro_rules! kernel {
    ($integers:ty, $features:literal) => {{
        #[target_feature(enable = $features)]
        unsafe fn tiles(t: &Int8Tiles) {
            // SAFETY: see `Int8Kernel`.
            unsafe { all::<$integers, 2>(t) }
        }
        tiles
    }};
}

/// The kernels for this architecture, fastest first.
pub fn integer_kernels() -> [Candidate; 4] {
    let best = available()[0];
    let wide = best == Isa::Avx512;
    let narrow = best != Isa::Baseline;
    let wide_vnni = is_x86_feature_detected!("avx512vnni");
    let narrow_vnni = is_x86_feature_detected!("avxvnni");
    [
        Candidate {
            name: "avx512-vnni",
            supported: wide && wide_vnni,
            kernel: kernel!(Wide<true>, "avx512f,avx512bw,avx512vnni"),
        },
        Candidate { name: "avx512", supported: wide, kernel: kernel!(Wide<false>, "avx512f,avx512bw") },
        Candidate {
            name: "avx-vnni",
            supported: narrow && narrow_vnni,
            kernel: kernel!(Narrow<true>, "avx2,fma,avxvnni"),
        },
        Candidate { name: "avx2", supported: narrow, kernel: kernel!(Narrow<false>, "avx2,fma") },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernels::int8::tests::assert_exact;
    use std::mem::transmute;

    /// What `vpdpbusd` computes.
    unsafe fn quads(sums: __m256i, a: __m256i, b: __m256i) -> __m256i {
        unsafe {
            let mut sums = transmute::<__m256i, [i32; 8]>(sums);
            let a = transmute::<__m256i, [u8; 32]>(a);
            let b = transmute::<__m256i, [i8; 32]>(b);
            (0..32).for_each(|i| sums[i / 4] += i32::from(a[i]) * i32::from(b[i]));
            transmute::<[i32; 8], __m256i>(sums)
        }
    }

    integers! {
        Emulated(__m256i, ymm_reg, "avx"), __m256, _mm256_set1_epi32, _mm256_set1_epi16, _mm256_maddubs_epi16, quads,
        _mm256_add_epi16, _mm256_mullo_epi16, _mm256_madd_epi16, _mm256_cvtepi32_ps
    }

    /// With the two panels a tile of AVX-512.
    #[test]
    fn the_sums_of_vnni_are_exact_on_a_processor_without_it() {
        assert_exact("emulated", |t| unsafe { all::<Emulated<true>, 4>(t) });
    }
}
