//! Eight f32 side by side. The compiler does not find the shuffles of the quantiser by itself.

pub const LANES: usize = 8;

#[cfg(target_arch = "x86_64")]
mod arch {
    pub use std::arch::x86_64::*;
    pub type Registers = __m256;
}
#[cfg(target_arch = "aarch64")]
mod arch {
    pub use std::arch::aarch64::*;
    pub type Registers = [float32x4_t; 2];
}
use arch::*;

#[derive(Clone, Copy)]
pub struct Lanes(Registers);

/// Defines methods by their bodies for x86-64 and for ARM.
macro_rules! methods {
    ($($(#[$meta:meta])* fn $name:ident($($arg:tt)*) -> $result:ty { x86: $x86:expr, arm: $arm:expr, })*) => {$(
        $(#[$meta])*
        #[inline(always)]
        pub fn $name($($arg)*) -> $result {
            // SAFETY: no engine starts on a CPU without AVX2 and FMA.
            #[cfg(target_arch = "x86_64")]
            return unsafe { $x86 };
            // SAFETY: NEON is part of the target.
            #[cfg(target_arch = "aarch64")]
            return unsafe { $arm };
        }
    )*};
}

impl Lanes {
    methods! {
        fn new(x: [f32; LANES]) -> Self {
            x86: Self(_mm256_loadu_ps(x.as_ptr())),
            arm: Self([vld1q_f32(x.as_ptr()), vld1q_f32(x[4..].as_ptr())]),
        }
        fn values(self) -> [f32; LANES] {
            x86: std::mem::transmute::<Registers, [f32; LANES]>(self.0),
            arm: std::mem::transmute::<Registers, [f32; LANES]>(self.0),
        }
        fn plus(self, y: Self) -> Self {
            x86: Self(_mm256_add_ps(self.0, y.0)),
            arm: Self([0, 1].map(|i| vaddq_f32(self.0[i], y.0[i]))),
        }
        /// self · y + z, rounded once.
        fn mul_add(self, y: Self, z: Self) -> Self {
            x86: Self(_mm256_fmadd_ps(self.0, y.0, z.0)),
            arm: Self([0, 1].map(|i| vfmaq_f32(z.0[i], self.0[i], y.0[i]))),
        }
        fn abs(self) -> Self {
            x86: Self(_mm256_andnot_ps(_mm256_set1_ps(-0.0), self.0)),
            arm: Self([0, 1].map(|i| vabsq_f32(self.0[i]))),
        }
        /// Either of the two, if one is NaN.
        fn max(self, y: Self) -> Self {
            x86: Self(_mm256_max_ps(self.0, y.0)),
            arm: Self([0, 1].map(|i| vmaxq_f32(self.0[i], y.0[i]))),
        }
        /// Lane l gets lane l ^ `step`, which is 1, 2 or 4.
        fn swap(self, step: usize) -> Self {
            x86: Self(match step {
                1 => _mm256_permute_ps::<0xb1>(self.0),
                2 => _mm256_permute_ps::<0x4e>(self.0),
                _ => _mm256_permute2f128_ps::<1>(self.0, self.0),
            }),
            arm: Self(match step {
                1 => self.0.map(|x| vrev64q_f32(x)),
                2 => self.0.map(|x| vextq_f32::<2>(x, x)),
                _ => [self.0[1], self.0[0]],
            }),
        }
        /// The lowest byte of every lane's bits.
        fn low_bytes(x: [Self; 4]) -> [u8; 4 * LANES] {
            x86: {
                let mut words = [_mm256_set1_epi32(0xff); 4];
                for i in 0..4 {
                    words[i] = _mm256_and_si256(words[i], _mm256_castps_si256(x[i].0));
                }
                let shorts = (_mm256_packus_epi32(words[0], words[1]), _mm256_packus_epi32(words[2], words[3]));
                let order = _mm256_setr_epi32(0, 4, 1, 5, 2, 6, 3, 7);
                let bytes = _mm256_permutevar8x32_epi32(_mm256_packus_epi16(shorts.0, shorts.1), order);
                std::mem::transmute::<__m256i, [u8; 4 * LANES]>(bytes)
            },
            arm: {
                let shorts = x.map(|x| vuzp1q_u8(vreinterpretq_u8_f32(x.0[0]), vreinterpretq_u8_f32(x.0[1])));
                let bytes = [vuzp1q_u8(shorts[0], shorts[1]), vuzp1q_u8(shorts[2], shorts[3])];
                std::mem::transmute::<[uint8x16_t; 2], [u8; 4 * LANES]>(bytes)
            },
        }
    }

    #[inline(always)]
    pub fn splat(x: f32) -> Self {
        Self::new([x; LANES])
    }
}
