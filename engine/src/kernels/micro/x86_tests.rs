//! The tiles of AVX-512 against the portable ones, on any processor with AVX2.

use super::*;
use crate::kernels::micro::{Fetch, TileRows};

/// Two registers of AVX2 in place of one of AVX-512, so that its tiles are tested where the processor has none.
#[derive(Clone, Copy)]
struct Double(__m256, __m256);

impl Vector for Double {
    unsafe fn zero() -> Self {
        unsafe { Self(__m256::zero(), __m256::zero()) }
    }
    unsafe fn load<T: Load>(at: *const T) -> Self {
        unsafe { Self(T::eight(at), T::eight(at.add(8))) }
    }
    unsafe fn splat(x: f32) -> Self {
        unsafe { Self(__m256::splat(x), __m256::splat(x)) }
    }
    unsafe fn fma(x: Self, y: Self, z: Self) -> Self {
        unsafe { Self(__m256::fma(x.0, y.0, z.0), __m256::fma(x.1, y.1, z.1)) }
    }
    unsafe fn add(x: Self, y: Self) -> Self {
        unsafe { Self(__m256::add(x.0, y.0), __m256::add(x.1, y.1)) }
    }
    unsafe fn settled(self) -> Self {
        self
    }
    unsafe fn store(self, to: *mut f32) {
        unsafe {
            self.0.store(to);
            self.1.store(to.add(8));
        }
    }
}

fn agrees<const M: usize, const W: usize, const A: u8>(k: usize) {
    const COUNT: usize = 3;
    let number = |i: usize| ((i * 7919) % 1009) as f32 / 500.0 - 1.0;
    let a: Vec<f32> = (0..(COUNT * M + 1) * (k + 3)).map(number).collect();
    let b: Vec<f32> = (7..7 + W * (k + 1) * NR).map(number).collect();
    let bias: Vec<f32> = (3..3 + W * NR).map(number).collect();
    let a = match A {
        SIDE_BY_SIDE => TileRows::side_by_side(a.as_ptr(), M, k),
        BY_COLUMNS => TileRows { data: a.as_ptr(), rs: 1, cs: COUNT * M + 1, tile: M },
        _ => TileRows { data: a.as_ptr(), rs: k + 2, cs: 1, tile: M * (k + 2) },
    };
    for (keep, bias) in [(false, std::ptr::null()), (true, std::ptr::null()), (false, bias.as_ptr())] {
        let mut c = [0, 1].map(|_| (vec![0.25f32; COUNT * M * (W * NR + 1)], vec![0f32; COUNT * M * k]));
        let [mine, want] = c.each_mut().map(|(c, copy)| Tiles {
            count: COUNT,
            k,
            a,
            copy: if A == COPYING { copy.as_mut_ptr() } else { std::ptr::null_mut() },
            b: b.as_ptr(),
            next: Fetch { data: b.as_ptr(), share: 0, panel: 0, tile: 0 },
            stride: (k + 1) * NR,
            c: c.as_mut_ptr(),
            ldc: W * NR + 1,
            keep,
            bias,
        });
        // SAFETY: the buffers have these shapes; without AVX2 nothing is called.
        unsafe {
            if !is_x86_feature_detected!("avx2") || !is_x86_feature_detected!("fma") {
                return;
            }
            all::<Double, M, W, NR, A, f32>(&mine);
            portable(M, W, &want);
        }
        assert!(c[0] == c[1], "{M} rows, {W} panels, k {k}, way {A} of reading A");
    }
}

#[test]
fn tiles_of_avx512_have_every_shape_right() {
    for k in [0, 1, 4, 7, 30] {
        agrees::<12, 2, BY_COLUMNS>(k);
        agrees::<12, 2, BY_ROWS>(k);
        agrees::<12, 2, COPYING>(k);
        agrees::<12, 2, SIDE_BY_SIDE>(k);
        agrees::<5, 1, BY_COLUMNS>(k);
        agrees::<7, 1, BY_ROWS>(k);
        agrees::<3, 3, BY_COLUMNS>(k);
        agrees::<1, 4, BY_ROWS>(k);
    }
}
