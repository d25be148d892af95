//! Matrix products on made-up numbers, from which a caller with a clock can tell how fast this CPU is.

use crate::kernels::gemm::{Init, Left, Panels, gemm, padded};
use crate::kernels::threads::with_threads;

/// Elements of the weights that the products cycle through. They exceed a core's cache, as a model's do.
const WEIGHTS: usize = 1 << 24;

/// Multiplies `[rows, inner]` by `[inner, columns]` on up to `threads` threads.
/// Calls `go_on` after each product, and stops when it returns false.
pub fn multiply([rows, inner, columns]: [usize; 3], threads: usize, mut go_on: impl FnMut() -> bool) {
    let size = (inner * padded(columns)).max(1);
    let left = vec![0.5; rows * inner];
    let weights = vec![0.25; size * (WEIGHTS / size).clamp(1, 32)];
    let mut out = vec![0.0; rows * columns];
    with_threads(threads, || {
        for right in weights.chunks(size).cycle() {
            gemm(
                rows,
                columns,
                inner,
                Left::rows(&left, inner),
                Panels::new(right, inner),
                &mut out,
                columns,
                Init::Zero,
            );
            std::hint::black_box(&mut out);
            if !go_on() {
                return;
            }
        }
    });
}
