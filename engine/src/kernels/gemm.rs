//! Matrix products. Every output element is its start (zero, a bias or the old value) plus, one after another, the sums
//! of at most `DEPTH` products; each sum is one chain of fused multiply-adds over k in rising order, from zero. Hence
//! an element never depends on how many rows or columns are computed with it, on blocking of those, threads or the
//! instruction set: batch invariance holds by construction. Sums from zero keep a large start (a residual stream, a
//! bias) from rounding every step at its own magnitude. It is not a general BLAS; shapes and layouts are those of this
//! engine.

use super::buffer::Buffer;
use super::isa::isa;
use super::micro::{self, Fetch, Load, TileRows, Tiles};
use super::numbers::Values;
use super::panels::pack_rows;
use super::strip::Strip;
use super::threads::share;
use quorum_core::footprint::{BLOCK, DEPTH};
use std::num::NonZero;

/// Columns of a panel.
pub const NR: usize = micro::NR;
/// Rows of the register tile.
pub const MR: usize = micro::MR;

/// `n` rounded up to whole panels.
#[inline]
pub const fn padded(n: usize) -> usize {
    n.div_ceil(NR) * NR
}

/// The left matrix: element (i, k) at `i * rs + k * cs`.
#[derive(Clone, Copy)]
pub struct Left<'a> {
    pub data: &'a [f32],
    pub rs: usize,
    pub cs: usize,
}

impl<'a> Left<'a> {
    /// Row-major rows `ld` apart.
    pub fn rows(data: &'a [f32], ld: usize) -> Self {
        Self { data, rs: ld, cs: 1 }
    }

    /// The transpose of row-major rows `ld` apart.
    pub fn transposed(data: &'a [f32], ld: usize) -> Self {
        Self { data, rs: 1, cs: ld }
    }
}

/// The right matrix as panels of `NR` columns: element (k, j) at `(j / NR) * stride + k * NR + j % NR`.
/// Columns past n must exist (zeros).
#[derive(Clone, Copy)]
pub struct Panels<'a> {
    pub data: Values<'a>,
    stride: usize,
    /// The panels are those of the transpose: element (k, j) lies where (j, k) would.
    turned: bool,
    /// Address of panels like these that are read soon after: a product fetches them meanwhile, instead of its own next
    /// ones.
    then: Option<NonZero<usize>>,
}

impl<'a> Panels<'a> {
    /// Panels of `k` rows one after another.
    pub fn new(data: &'a [f32], k: usize) -> Self {
        Self::from_values(Values::F32(data), k)
    }

    /// The same of f32 or bf16 values.
    pub fn from_values(data: Values<'a>, k: usize) -> Self {
        Self { data, stride: k * NR, turned: false, then: None }
    }

    /// Hints that `next` is read soon after these panels. For products too small to prefetch their own panels in time.
    pub fn then(self, next: Self) -> Self {
        let at = match next.data {
            Values::F32(v) => v.as_ptr().addr(),
            Values::Bf16(v) => v.as_ptr().addr(),
        };
        Self { then: NonZero::new(at), ..self }
    }

    /// The transpose of this matrix. A product turns each panel just before it is read.
    pub fn transposed(self) -> Self {
        Self { turned: !self.turned, ..self }
    }

    /// Where element (k, j) lies.
    #[inline(always)]
    fn at(&self, k: usize, j: usize) -> usize {
        let (down, across) = if self.turned { (j, k) } else { (k, j) };
        across / NR * self.stride + down * NR + across % NR
    }
}

/// What the product is added to.
#[derive(Clone, Copy)]
pub enum Init<'a> {
    Zero,
    /// The value already in C: accumulate.
    Keep,
    /// One value a column.
    Bias(&'a [f32]),
}

/// C\[m, n\] (rows `ldc` apart) = init + A\[m, k\] · B\[k, n\].
pub fn gemm(m: usize, n: usize, k: usize, a: Left, b: Panels, c: &mut [f32], ldc: usize, init: Init) {
    if m == 0 || n == 0 {
        return;
    }
    check(m, n, k, a, b, c, ldc);
    if let Init::Bias(bias) = init {
        assert!(bias.len() >= n, "gemm: bias is too small");
    }
    // Threads share out the larger matrix: each reads all of the other.
    let by_columns = a.cs == 1 && n > m;
    let (whole, unit) = if by_columns { (n, 4 * NR) } else { (m, MR) };
    let c = Output(c.as_mut_ptr());
    // Fewer rows than a panel has columns take as long as those: they wait for B.
    share(whole, unit, m.max(NR) * n * k, |part| {
        let (rows, columns) = if by_columns { (0..m, part) } else { (part, 0..n) };
        let a = Left { data: &a.data[(rows.start * a.rs).min(a.data.len())..], ..a };
        let first = b.at(0, columns.start);
        let init = if let Init::Bias(bias) = init { Init::Bias(&bias[columns.start..]) } else { init };
        let m = rows.len();
        let n = columns.len();
        // SAFETY: `check` and the assertion above bound every row, column and k, and no two parts have an element of C
        // in common.
        unsafe {
            let c = c.at(rows.start * ldc + columns.start);
            match b.data.tail(first.min(b.data.len())) {
                Values::F32(data) => product(m, n, k, a, data, b, c, ldc, init),
                Values::Bf16(data) => product(m, n, k, a, data, b, c, ldc, init),
            }
        }
    });
}

/// [`gemm`] for the attention of one new token, whose products are so small that finding their blocks would take as
/// long as they do.
#[inline(always)]
pub fn thin(m: usize, n: usize, k: usize, a: Left, b: Panels, c: &mut [f32], ldc: usize, init: Init) {
    let isa = isa();
    let (height, panels) = micro::shape(isa, m);
    let one_tile = (1..=height).contains(&m) && (1..=DEPTH).contains(&k) && n > 0 && n.is_multiple_of(NR);
    let (Values::F32(data), Some(then), Init::Zero | Init::Keep, true) = (b.data, b.then, init, one_tile && !b.turned)
    else {
        return gemm(m, n, k, a, b, c, ldc, init);
    };
    check(m, n, k, a, b, c, ldc);
    for j in (0..n).step_by(panels * NR) {
        let first = j / NR * b.stride;
        let ahead = std::ptr::without_provenance::<f32>(then.get()).wrapping_add(first);
        let tile = Tiles {
            count: 1,
            k,
            a: TileRows { data: a.data.as_ptr(), rs: a.rs, cs: a.cs, tile: 0 },
            copy: std::ptr::null_mut(),
            b: data[first..].as_ptr(),
            stride: b.stride,
            next: Fetch { data: ahead, share: NR, panel: b.stride, tile: 0 },
            c: c[j..].as_mut_ptr(),
            ldc,
            keep: matches!(init, Init::Keep),
            bias: std::ptr::null(),
        };
        // SAFETY: `check` bounds every row, column and k, and the tile is at most that of `shape`.
        unsafe { micro::tiles(isa, m, panels.min((n - j) / NR), &tile) }
    }
}

/// Panics unless the matrices hold a product of these sizes; m and n are not 0.
#[inline(always)]
fn check(m: usize, n: usize, k: usize, a: Left, b: Panels, c: &[f32], ldc: usize) {
    assert!((m - 1) * ldc + n <= c.len() && (m == 1 || n <= ldc), "gemm: C is too small");
    assert!(a.rs == 1 || a.cs == 1, "gemm: neither rows nor columns of A are consecutive");
    if k > 0 {
        assert!((m - 1) * a.rs + (k - 1) * a.cs < a.data.len(), "gemm: A is too small");
        assert!(padded(b.at(k - 1, n - 1) + 1) <= b.data.len(), "gemm: B is too small");
    }
}

/// C, of which several threads write a part each.
struct Output(*mut f32);

// SAFETY: it only hands out addresses. Each writer must justify its exclusive access.
unsafe impl Sync for Output {}

impl Output {
    fn at(&self, element: usize) -> *mut f32 {
        self.0.wrapping_add(element)
    }
}

/// The blocks of [`gemm`] on one thread; `data` is that of `b`, from the first of these columns on.
///
/// # Safety
/// A, B and C hold m × k, k × n (whole panels) and m × n elements at their strides, m and n are not 0.
unsafe fn product<T: Load>(
    m: usize,
    n: usize,
    k: usize,
    a: Left,
    data: &[T],
    b: Panels,
    c: *mut f32,
    ldc: usize,
    init: Init,
) {
    let isa = isa();
    // Blocks of one height: a last one of few rows would read all of B for little.
    let most = if k > DEPTH / 2 { BLOCK / DEPTH } else { 2 * BLOCK / DEPTH };
    let block = if m <= most { m } else { m.div_ceil(m.div_ceil(most)).next_multiple_of(MR) };
    let mut k0 = 0;
    while k0 < k.max(1) {
        let mut i0 = 0;
        while i0 < m {
            let m = block.min(m - i0);
            let k = DEPTH.min(k - k0);
            let init = if k0 == 0 { init } else { Init::Keep };
            let (height, panels) = micro::shape(isa, m);
            // SAFETY: the caller bounds A, B and C.
            unsafe {
                let a = TileRows {
                    data: a.data.as_ptr().add(i0 * a.rs + k0 * a.cs),
                    rs: a.rs,
                    cs: a.cs,
                    tile: height * a.rs,
                };
                let strip = Strip { isa, m, n, k, height, panels, a, c: c.add(i0 * ldc), ldc, init };
                let first = b.at(k0, 0);
                let own = data.as_ptr().wrapping_add(panels * b.stride);
                let ahead = b.then.map_or(own, |at| std::ptr::without_provenance(at.get()));
                strip.run(&data[first..], b.stride, b.turned, ahead.wrapping_add(first));
            }
            i0 += block;
        }
        k0 += DEPTH;
    }
}

/// C\[m, n\] += Aᵀ · B with A\[k, m\] and B\[k, n\] row-major: weight gradients, k being the tokens.
pub fn accumulate_transposed(
    m: usize,
    n: usize,
    k: usize,
    a: &[f32],
    lda: usize,
    b: &[f32],
    ldb: usize,
    c: &mut [f32],
    ldc: usize,
    s: &mut Buffer,
) {
    for k0 in (0..k).step_by(DEPTH) {
        let kc = DEPTH.min(k - k0);
        let panels = s.reserve_slice(padded(n) * kc);
        pack_rows(kc, n, &b[k0 * ldb..], ldb, panels);
        gemm(m, n, kc, Left::transposed(&a[k0 * lda..], lda), Panels::new(panels, kc), c, ldc, Init::Keep);
    }
}

#[cfg(test)]
#[path = "gemm_tests.rs"]
mod tests;
