//! The register tiles of the matrix product: one loop, which `x86.rs` and `neon.rs` instantiate with their vectors.
//! Unsafe and unchecked: `gemm.rs` checks the bounds, `strip.rs` walks them.

pub mod int8;
#[cfg(target_arch = "aarch64")]
mod neon;
#[cfg(target_arch = "aarch64")]
mod neon_int8;
#[cfg(target_arch = "x86_64")]
mod x86;
#[cfg(target_arch = "x86_64")]
mod x86_int8;

use super::buffer::LINE;
#[cfg(target_arch = "aarch64")]
use neon_int8::integer_kernels;
use quorum_core::footprint::PANEL;
#[cfg(target_arch = "x86_64")]
use x86_int8::integer_kernels;

#[cfg(target_arch = "aarch64")]
pub use neon::{Load, prefetch, shape, tiles, transpose};
#[cfg(target_arch = "x86_64")]
pub use x86::{Load, prefetch, shape, tiles, transpose};

/// Columns of a panel.
pub const NR: usize = PANEL;
/// Rows of the largest tile.
pub const MR: usize = 12;
/// Multiply-adds of an element in one turn of the loop.
const UNROLL: usize = 4;

/// A square of a panel.
pub type Square = [[f32; NR]; NR];

/// Tiles below one another: C\[rows, columns\] = start + A · B, where start is C (`keep`), a bias (not null) or zero.
/// The product is summed from zero and the start added once: a large start would round every step of the sum at its own
/// magnitude.
#[derive(Clone, Copy)]
pub struct Tiles<T> {
    pub count: usize,
    pub k: usize,
    pub a: TileRows,
    /// If not null, it receives the rows of A side by side, as [`TileRows::side_by_side`] reads them.
    /// Only for tiles of full size.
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

/// Rows of A: element (i, k) of a tile at `i * rs + k * cs`, one of the two being 1; `tile` elements from one tile to
/// the next.
#[derive(Clone, Copy)]
pub struct TileRows {
    pub data: *const f32,
    pub rs: usize,
    pub cs: usize,
    pub tile: usize,
}

impl TileRows {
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

/// Asks for the cache lines of `n` elements.
#[inline(always)]
pub fn prefetch_all<T>(at: *const T, n: usize) {
    (0..n).step_by(LINE / size_of::<T>()).for_each(|i| prefetch(at.wrapping_add(i)));
}

/// A register of f32. Every method needs the instruction set of its type.
trait Vector: Copy {
    unsafe fn zero() -> Self;
    unsafe fn load<T: Load>(at: *const T) -> Self;
    /// Vector `part` of a panel's row. Its columns may be in another order, if they are cheaper to widen so.
    #[inline(always)]
    unsafe fn load_columns<T: Load>(row: *const T, part: usize) -> Self {
        // SAFETY: the row is readable.
        unsafe { Self::load(row.add(part * size_of::<Self>() / size_of::<f32>())) }
    }
    /// Puts the sums of such columns into the panels' order.
    #[inline(always)]
    unsafe fn order_columns<T: Load>(_sums: &mut [Self]) {}
    unsafe fn splat(x: f32) -> Self;
    /// x · y + z, rounded once.
    unsafe fn fma(x: Self, y: Self, z: Self) -> Self;
    unsafe fn add(x: Self, y: Self) -> Self;
    unsafe fn store(self, to: *mut f32);
    /// Itself, computed before anything further is loaded.
    /// The compiler would load all elements of A first, and run out of registers.
    unsafe fn settled(self) -> Self;
}

/// How tiles read A: by rows, by rows that they copy meanwhile, by columns, or side by side.
const BY_ROWS: u8 = 0;
const COPYING: u8 = 1;
const BY_COLUMNS: u8 = 2;
const SIDE_BY_SIDE: u8 = 3;

/// Calls the instance of kernel `$f` for `$rows` rows, which is one of `$m`, and `$w` vectors a row.
macro_rules! by_rows {
    ($f:ident($rows:ident, $t:ident), $w:literal, $($m:literal)*) => {
        match ($rows, $t.a.cs == 1) {
            $(($m, true) => $f::<$m, $w, BY_ROWS, _>($t), ($m, false) => $f::<$m, $w, BY_COLUMNS, _>($t),)*
            _ => std::hint::unreachable_unchecked(),
        }
    };
}
use by_rows;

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
                V::order_columns::<T>(row);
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
        let mut a = t.a.data.add(at * t.a.tile);
        let mut b = t.b;
        let mut copy = t.copy.wrapping_add(at * M * t.k);
        let mut next = t.next.data.wrapping_add(at * t.next.tile);
        let Fetch { share, panel, .. } = t.next;
        let stride = t.stride;
        macro_rules! one_k {
            () => {
                let column = |w: usize| V::load_columns(b.add(w * L / NR * stride), w % (NR / L));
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
                a = a.wrapping_add(cs);
                b = b.wrapping_add(NR);
                copy = copy.wrapping_add(M);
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
