//! Run-time choice of the instruction set. Every kernel does the same arithmetic in the same order on each of them,
//! so results are equal bit for bit across instruction sets; only speed differs.

use std::sync::atomic::{AtomicU8, Ordering};

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
compile_error!("Quorum supports x86-64 and 64-bit ARM CPUs");

/// Instruction sets with a compiled variant of each kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isa {
    /// 512-bit vectors.
    #[cfg(target_arch = "x86_64")]
    Avx512 = 1,
    /// 256-bit vectors with fused multiply-add.
    #[cfg(target_arch = "x86_64")]
    Avx2 = 2,
    /// 128-bit vectors with fused multiply-add, which every 64-bit ARM CPU has.
    #[cfg(target_arch = "aarch64")]
    Neon = 4,
    /// Anything older: the engine refuses to start, kernels still work (slowly).
    Baseline = 3,
}

static CHOSEN: AtomicU8 = AtomicU8::new(0);

/// The instruction set in use.
#[inline]
pub fn isa() -> Isa {
    match CHOSEN.load(Ordering::Relaxed) {
        #[cfg(target_arch = "x86_64")]
        1 => Isa::Avx512,
        #[cfg(target_arch = "x86_64")]
        2 => Isa::Avx2,
        3 => Isa::Baseline,
        #[cfg(target_arch = "aarch64")]
        4 => Isa::Neon,
        _ => detect(),
    }
}

#[cold]
fn detect() -> Isa {
    let best = available()[0];
    choose(best);
    best
}

/// The instruction sets that this CPU can run, fastest first.
#[cfg(target_arch = "x86_64")]
pub(crate) fn available() -> &'static [Isa] {
    if !is_x86_feature_detected!("avx2") || !is_x86_feature_detected!("fma") {
        return &[Isa::Baseline];
    }
    // To compare: results are the same without it.
    let wide = std::env::var_os("QUORUM_AVX512").is_none_or(|v| v != "0")
        && is_x86_feature_detected!("avx512f")
        && is_x86_feature_detected!("avx512vl")
        && is_x86_feature_detected!("avx512dq")
        && is_x86_feature_detected!("avx512bw");
    if wide { &[Isa::Avx512, Isa::Avx2, Isa::Baseline] } else { &[Isa::Avx2, Isa::Baseline] }
}

/// The instruction sets that this CPU can run, fastest first.
#[cfg(target_arch = "aarch64")]
pub(crate) fn available() -> &'static [Isa] {
    &[Isa::Neon, Isa::Baseline]
}

/// Uses `isa` from now on, for tests that compare instruction sets.
/// Choosing one that the processor lacks is undefined behaviour, which is why this stays inside the crate.
pub(crate) fn choose(isa: Isa) {
    CHOSEN.store(isa as u8, Ordering::Relaxed);
}

/// Name of the instruction set in use: `avx512`, `avx2`, `neon` or `baseline`.
pub fn instruction_set() -> &'static str {
    match isa() {
        #[cfg(target_arch = "x86_64")]
        Isa::Avx512 => "avx512",
        #[cfg(target_arch = "x86_64")]
        Isa::Avx2 => "avx2",
        #[cfg(target_arch = "aarch64")]
        Isa::Neon => "neon",
        Isa::Baseline => "baseline",
    }
}

/// Compiles a function once per instruction set and dispatches at run time.
/// The body must spell fused multiply-adds as `mul_add` so that all variants round alike.
#[cfg(target_arch = "x86_64")]
macro_rules! simd {
    ($(#[$meta:meta])* $vis:vis fn $name:ident($($arg:ident : $ty:ty),* $(,)?) $(-> $ret:ty)? $body:block) => {
        $(#[$meta])*
        $vis fn $name($($arg : $ty),*) $(-> $ret)? {
            #[inline(always)]
            fn generic($($arg : $ty),*) $(-> $ret)? $body
            #[target_feature(enable = "avx512f,avx512vl,avx512dq,avx512bw,avx2,fma,bmi2")]
            fn wide($($arg : $ty),*) $(-> $ret)? { generic($($arg),*) }
            #[target_feature(enable = "avx2,fma")]
            fn narrow($($arg : $ty),*) $(-> $ret)? { generic($($arg),*) }
            match $crate::kernels::isa::isa() {
                // SAFETY: the instruction set was detected on this processor.
                $crate::kernels::isa::Isa::Avx512 => unsafe { wide($($arg),*) },
                // SAFETY: as above.
                $crate::kernels::isa::Isa::Avx2 => unsafe { narrow($($arg),*) },
                $crate::kernels::isa::Isa::Baseline => generic($($arg),*),
            }
        }
    };
}

/// NEON is part of the target, so the compiler vectorises the function as it stands.
#[cfg(target_arch = "aarch64")]
macro_rules! simd {
    ($function:item) => {
        $function
    };
}
pub(crate) use simd;
