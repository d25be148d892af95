//! One block of a matrix product, tile by tile: what is copied before the tiles read it, and what they fetch meanwhile.
//! No bit depends on it.

use super::buffer::Buffer;
use super::gemm::{Init, MR, NR, padded};
use super::isa::Isa;
use super::micro::{self, Fetch, Load, TileRows, Tiles};
use super::panels::{side_by_side, turn_panel};
use std::cell::RefCell;
use std::ops::Range;

/// The number of columns from which copying A first is faster, for row-major and for column-major A.
const MANY: [usize; 2] = [80, 128];

thread_local! {
    /// Interleaved rows of A and transposed panels of B, reused so that the hot loop allocates nothing.
    static COPIES: RefCell<(Buffer, Buffer)> = RefCell::default();
}

/// All columns of some rows, k being at most one sum's.
pub struct Strip<'a> {
    pub isa: Isa,
    pub m: usize,
    pub n: usize,
    pub k: usize,
    /// Rows and panels of a tile.
    pub height: usize,
    pub panels: usize,
    pub a: TileRows,
    pub c: *mut f32,
    pub ldc: usize,
    pub init: Init<'a>,
}

impl Strip<'_> {
    /// Computes it. `b` holds panels `stride` apart, of B's transpose if `turned`; panels like them at `ahead` are
    /// fetched meanwhile.
    ///
    /// # Safety
    /// A, B and C hold m × k, k × n (whole panels) and m × n elements at their strides, m and n are not 0, the tile is
    /// that of `isa` for m rows.
    #[inline(always)]
    pub unsafe fn run<T: Load>(&self, b: &[T], stride: usize, turned: bool, ahead: *const T) {
        let Self { m, n, k, height, a, .. } = *self;
        COPIES.with_borrow_mut(|(left, right)| {
            let copied = m >= MR && k > 1 && n >= MANY[usize::from(a.cs != 1)];
            let copy = if copied { left.reserve_slice(m * k).as_mut_ptr() } else { std::ptr::null_mut() };
            // SAFETY: the copy is large enough for all whole tiles, and the caller guarantees the rest.
            unsafe {
                if copied && a.cs != 1 {
                    let lay = if height == MR { side_by_side::<MR> } else { side_by_side::<{ MR / 2 }> };
                    lay(m / height, k, a.data, a.cs, copy);
                }
                if turned {
                    self.multiply_transposed(b, stride, right, copy)
                } else {
                    self.multiply_panels(b.as_ptr(), stride, ahead, copy)
                }
            }
        });
    }

    #[inline(always)]
    unsafe fn multiply_panels<T: Load>(&self, b: *const T, stride: usize, ahead: *const T, copy: *mut f32) {
        let tiles = quotient(self.m, self.height);
        let share = quotient(NR, tiles);
        let mut j = 0;
        while j < self.n {
            let data = ahead.wrapping_add(j / NR * stride);
            let next = Fetch { data, share, panel: stride, tile: self.k * share };
            // SAFETY: B has the panels of these columns.
            unsafe { self.column(0..tiles, j, b.add(j / NR * stride), stride, next, copy) }
            j += self.panels * NR;
        }
    }

    unsafe fn multiply_transposed<T: Load>(&self, b: &[T], stride: usize, buffer: &mut Buffer, copy: *mut f32) {
        let tiles = self.m.div_ceil(self.height);
        let own = padded(self.k) * NR;
        let buffer = buffer.reserve_slice(self.panels * own);
        // The next columns are made of a square of each of B's panels; the last tiles fetch one each.
        let first = tiles.saturating_sub(self.k.div_ceil(NR));
        // Tiles count in elements of the buffer.
        let in_f32 = |elements: usize| elements * size_of::<T>() / size_of::<f32>();
        let square = in_f32(NR * NR);
        for j in (0..self.n).step_by(self.panels * NR) {
            for (j, panel) in (j..self.n).step_by(NR).zip(buffer.chunks_mut(own.max(1))) {
                turn_panel(self.k, NR.min(self.n - j), &b[j * NR..], stride, panel);
            }
            let data = b.as_ptr().wrapping_add((j + self.panels * NR) * NR).cast();
            let next = Fetch { data, share: square.div_ceil(self.k.max(1)), panel: square, tile: in_f32(stride) };
            // SAFETY: the buffer has the panels of these columns.
            unsafe {
                let nothing = Fetch { data: buffer.as_ptr(), share: 0, panel: 0, tile: 0 };
                self.column(0..first, j, buffer.as_ptr(), own, nothing, copy);
                self.column(first..tiles, j, buffer.as_ptr(), own, next, copy);
            }
        }
    }

    /// Some tiles of the columns from `j` on, whose panels are `b`.
    /// `copy`, unless null, holds A's whole tiles side by side; where A lies by rows the first columns make it.
    #[inline(always)]
    unsafe fn column<T: Load>(
        &self,
        tiles: Range<usize>,
        j: usize,
        b: *const T,
        stride: usize,
        next: Fetch<T>,
        copy: *mut f32,
    ) {
        let Self { isa, m, k, height, a, ldc, init, .. } = *self;
        let columns = (self.panels * NR).min(self.n - j);
        let bias = if let Init::Bias(v) = init { v[j..].as_ptr() } else { std::ptr::null() };
        let short = !tiles.is_empty() && tiles.end * height > m;
        let whole = tiles.len() - usize::from(short);
        // SAFETY: every row, column and k of the tiles is bounded by the caller.
        unsafe {
            let from = |at: usize, count: usize, a: TileRows, copy: *mut f32| Tiles {
                count,
                k,
                a: TileRows { data: a.data.add(at * a.tile), ..a },
                copy,
                b,
                stride,
                next: Fetch { data: next.data.wrapping_add((at - tiles.start) * next.tile), ..next },
                c: self.c.add(at * height * ldc + j),
                ldc,
                keep: matches!(init, Init::Keep),
                bias,
            };
            if whole > 0 {
                let (a, copy) = match copy.is_null() {
                    true => (a, copy),
                    false if j == 0 && a.cs == 1 => (a, copy.add(tiles.start * height * k)),
                    false => (TileRows::side_by_side(copy, height, k), std::ptr::null_mut()),
                };
                compute(isa, height, columns, &from(tiles.start, whole, a, copy));
            }
            if short {
                let at = tiles.end - 1;
                compute(isa, m - at * height, columns, &from(at, 1, a, std::ptr::null_mut()));
            }
        }
    }
}

/// `a / b` rounded up. Most products of decoding are a single tile, and a division would show.
#[inline(always)]
fn quotient(a: usize, b: usize) -> usize {
    if a <= b {
        1
    } else if b == 1 {
        a
    } else {
        a.div_ceil(b)
    }
}

/// # Safety
/// As for [`micro::tiles`]; C and the bias hold `columns` columns.
#[inline(always)]
unsafe fn compute<T: Load>(isa: Isa, rows: usize, columns: usize, t: &Tiles<T>) {
    // SAFETY: handed on from the caller.
    unsafe {
        if columns.is_multiple_of(NR) { micro::tiles(isa, rows, columns / NR, t) } else { part(isa, rows, columns, t) }
    }
}

/// Tiles whose last panel is not full, by way of a buffer.
///
/// # Safety
/// As for [`compute`].
#[inline(never)]
unsafe fn part<T: Load>(isa: Isa, rows: usize, columns: usize, t: &Tiles<T>) {
    let mut buffer = [0f32; MR * 2 * NR];
    let width = columns.next_multiple_of(NR);
    for at in 0..t.count {
        // SAFETY: the buffer holds `rows` rows of whole panels, C and the bias what is copied.
        unsafe {
            let a = TileRows { data: t.a.data.add(at * t.a.tile), ..t.a };
            let c = t.c.add(at * rows * t.ldc);
            for i in 0..rows {
                let to = buffer.as_mut_ptr().add(i * width);
                if t.keep {
                    std::ptr::copy_nonoverlapping(c.add(i * t.ldc), to, columns);
                } else if !t.bias.is_null() {
                    std::ptr::copy_nonoverlapping(t.bias, to, columns);
                }
            }
            // Without a start none is added: 0 + (-0) is another zero than a whole panel has.
            let keep = t.keep || !t.bias.is_null();
            let whole = Tiles { count: 1, a, c: buffer.as_mut_ptr(), ldc: width, keep, bias: std::ptr::null(), ..*t };
            micro::tiles(isa, rows, width / NR, &whole);
            for i in 0..rows {
                std::ptr::copy_nonoverlapping(buffer.as_ptr().add(i * width), c.add(i * t.ldc), columns);
            }
        }
    }
}
