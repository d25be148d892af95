//! Copies of matrices in the order in which the tiles of a product read them. No arithmetic.

use super::gemm::{NR, padded};
use super::isa::{Isa, isa, simd};
use super::micro::{Load, Square, prefetch, transpose};
use super::numbers::Element;

simd! {
    /// Packs row-major rows \[k, n\] (`ld` apart) into panels; `out` holds `padded(n) * k`.
    pub fn pack_rows(k: usize, n: usize, src: &[f32], ld: usize, out: &mut [f32]) {
        let (out, _) = out[..padded(n) * k].as_chunks_mut::<NR>();
        // A few rows at a time: reading down a column would touch a page a row.
        for k0 in (0..k).step_by(8) {
            for p in 0..n.div_ceil(NR) {
                let cols = NR.min(n - p * NR);
                for (kk, row) in (k0..).zip(&mut out[p * k..][k0..k.min(k0 + 8)]) {
                    let at = kk * ld + p * NR;
                    if cols == NR {
                        row.copy_from_slice(&src[at..at + NR]);
                    } else {
                        *row = [0.0; NR];
                        row[..cols].copy_from_slice(&src[at..at + cols]);
                    }
                }
            }
        }
    }
}

/// Packs the transpose of row-major rows \[n, k\] (`ld` apart) into panels; `out` holds `padded(n) * k`.
pub fn pack_transposed<T: Element>(k: usize, n: usize, src: &[f32], ld: usize, out: &mut [T]) {
    for (p, panel) in out[..padded(n) * k].chunks_exact_mut((k * NR).max(1)).enumerate() {
        let cols = NR.min(n - p * NR);
        if cols < NR {
            panel.fill(T::default());
        }
        pack_panel(k, 0, cols, &src[p * NR * ld..], ld, panel);
    }
}

/// Columns `first..first + cols` of one panel from as many row-major rows of `k` elements.
pub fn pack_panel<T: Element>(k: usize, first: usize, cols: usize, src: &[f32], ld: usize, panel: &mut [T]) {
    let mut square = [[0.0; NR]; NR];
    for (k0, to) in (0..k).step_by(NR).zip(panel[..k * NR].chunks_mut(NR * NR)) {
        if cols == NR && to.len() == NR * NR {
            turn_square(&src[k0..], ld, &mut square);
            to.iter_mut().zip(square.as_flattened()).for_each(|(to, &x)| *to = T::round(x));
            continue;
        }
        for j in 0..cols {
            for (line, &x) in to.chunks_exact_mut(NR).zip(&src[j * ld + k0..]) {
                line[first + j] = T::round(x);
            }
        }
    }
}

/// One panel of a matrix \[k, n\] from the panels of its transpose, `stride` apart, which begin at its first column;
/// `cols` columns of it exist. `out` holds `padded(k) * NR`.
pub fn turn_panel<T: Load>(k: usize, cols: usize, src: &[T], stride: usize, out: &mut [f32]) {
    let (squares, _) = out[..padded(k) * NR].as_chunks_mut::<NR>().0.as_chunks_mut::<NR>();
    for (b, square) in squares.iter_mut().enumerate() {
        let src = &src[b * stride..][..cols * NR];
        if cols == NR {
            turn_square(src, NR, square);
        } else {
            for (kk, line) in square.iter_mut().enumerate() {
                *line = std::array::from_fn(|j| src.get(j * NR + kk).map_or(0.0, |x| x.widen()));
            }
        }
    }
}

/// The transpose of the first `NR` elements of `NR` rows, `ld` apart.
#[inline]
fn turn_square<T: Load>(src: &[T], ld: usize, out: &mut Square) {
    let src = &src[..(NR - 1) * ld + NR];
    if isa() == Isa::Baseline {
        *out = std::array::from_fn(|i| std::array::from_fn(|j| src[j * ld + i].widen()));
    } else {
        // SAFETY: the other instruction sets include AVX2 or NEON, and `src` holds the square.
        unsafe { transpose(src.as_ptr(), ld, out) }
    }
}

/// Copies `tiles` × H rows of a matrix whose columns lie `cs` apart, so that each tile's lie in one stream, H elements
/// a k.
///
/// # Safety
/// `a` must hold these rows of `k` columns, and `out` must be large enough for them.
pub unsafe fn side_by_side<const H: usize>(tiles: usize, k: usize, a: *const f32, cs: usize, out: *mut f32) {
    // A few k at a time: what is read of a line of A is read at once.
    const FEW: usize = 8;
    for k0 in (0..k).step_by(FEW) {
        for at in 0..tiles {
            // SAFETY: by contract.
            unsafe {
                let a = a.add(at * H + k0 * cs);
                let out = out.add((at * k + k0) * H).cast::<[f32; H]>();
                let copy = |kk: usize| out.add(kk).write(*a.add(kk * cs).cast());
                if k - k0 < FEW {
                    (0..k - k0).for_each(copy);
                    continue;
                }
                (0..FEW).for_each(copy);
                // Each tile fetches for half of the next columns.
                (at % 2..FEW).step_by(2).for_each(|kk| prefetch(a.wrapping_add((FEW + kk) * cs)));
            }
        }
    }
}
