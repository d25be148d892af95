//! Matrix products in 8 bits, for frozen vision towers. Each block of 64 products is summed exactly in integers, and
//! the blocks' sums are scaled and added in rising order. So, as in `gemm.rs`, no bit depends on other rows, on threads
//! or on the instruction set.
//!
//! The AVX2 kernel is tested on hardware, and the AVX-512 and ARM kernels under emulation. The AVX-VNNI kernel is
//! untested.

mod attention;
mod lanes;
mod quantise;
#[cfg(test)]
pub(super) mod tests;

pub use attention::attend_packs;
pub use quantise::{Basis, Columns};

use super::gemm::Init;
use super::micro::NR;
use super::micro::int8::{BLOCK, HEIGHT, Int8Kernel, Int8Tiles, WIDTH, fastest_kernel};
use super::threads::share_rows;
use quantise::QuantisedRows;
use std::cell::RefCell;
use std::sync::LazyLock;

/// Bytes of the rows that are quantised at once. They stay in the second cache while the columns pass.
const CACHED: usize = 160 << 10;

/// The kernel in use, with its name.
static KERNEL: LazyLock<(&str, Int8Kernel)> = LazyLock::new(fastest_kernel);

thread_local! {
    static ROWS: RefCell<QuantisedRows> = RefCell::default();
}

/// Name of the 8-bit kernel in use, such as `avx2`, `avx512-vnni` or `neon-dotprod`.
pub fn int8_kernel() -> &'static str {
    let (name, _) = *KERNEL;
    name
}

/// y\[m, n\] (rows `ldy` apart) = init + x\[m, k\] · W, the columns of W being in [`Basis::Hadamard`].
pub fn linear(m: usize, k: usize, x: &[f32], weights: &Columns, y: &mut [f32], ldy: usize, init: Init) {
    if m == 0 {
        return;
    }
    let n = weights.n;
    let at_once = (CACHED / (weights.blocks * BLOCK)).max(1).next_multiple_of(HEIGHT);
    share_rows(&mut y[..(m - 1) * ldy + n], ldy, HEIGHT, m * n * k / 4, |first, y| {
        ROWS.with_borrow_mut(|rows| {
            for (x, y) in x[first * k..].chunks(at_once * k).zip(y.chunks_mut(at_once * ldy)) {
                rows.reset(y.len().div_ceil(ldy), k);
                x.chunks_exact(k).take(rows.m).enumerate().for_each(|(i, x)| rows.set(i, x, 1.0, Basis::Hadamard));
                product(rows, weights, y, ldy, init);
            }
        });
    });
}

/// C (rows `ldc` apart) = init + A · B.
fn product(a: &QuantisedRows, b: &Columns, c: &mut [f32], ldc: usize, init: Init) {
    let (_, kernel) = *KERNEL;
    product_by(kernel, a, b, c, ldc, init);
}

fn product_by(kernel: Int8Kernel, a: &QuantisedRows, b: &Columns, c: &mut [f32], ldc: usize, init: Init) {
    let m = a.m;
    let n = b.n;
    let blocks = a.blocks;
    assert!(blocks == b.blocks && n <= ldc && (m == 0 || (m - 1) * ldc + n <= c.len()), "int8: the shapes differ");
    for j in (0..n).step_by(WIDTH) {
        let columns = WIDTH.min(n - j);
        let mut bias = [0.0; WIDTH];
        if let Init::Bias(all) = init {
            bias[..columns].copy_from_slice(&all[j..j + columns]);
        }
        let run = |first: usize, count: usize, c: &mut [f32], ldc: usize| {
            let c = c.as_mut_ptr();
            let (start, start_ld) = if let Init::Keep = init { (c.cast_const(), ldc) } else { (bias.as_ptr(), 0) };
            let scales = b.scales[j..].as_ptr();
            let b = b.data[j / NR * blocks..].as_ptr();
            let a = a.data[first * blocks..].as_ptr();
            // SAFETY: both operands are padded to whole tiles.
            // C is the buffer, or its whole tiles, which the assertion bounds.
            unsafe { kernel(&Int8Tiles { count, blocks, a, b, scales, c, ldc, start, start_ld }) }
        };
        let whole = if columns == WIDTH { m / HEIGHT } else { 0 };
        if whole > 0 {
            run(0, whole, &mut c[j..], ldc);
        }
        for tile in whole..m.div_ceil(HEIGHT) {
            let mut buffer = [[0.0; WIDTH]; HEIGHT];
            let rows = || (tile * HEIGHT..m).map(|i| i * ldc + j..i * ldc + j + columns);
            buffer.iter_mut().zip(rows()).for_each(|(row, at)| row[..columns].copy_from_slice(&c[at]));
            run(tile, 1, buffer.as_flattened_mut(), WIDTH);
            buffer.iter().zip(rows()).for_each(|(row, at)| c[at].copy_from_slice(&row[..columns]));
        }
    }
}
