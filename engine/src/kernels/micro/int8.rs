//! The register tiles of the 8-bit product: one loop, which `x86_int8.rs` and `neon_int8.rs` instantiate with their
//! integers. Unsafe and unchecked: `kernels/int8` lays out the operands and keeps their sums in range.

use super::{NR, Vector, prefetch};

/// Elements of a row that share a scale. Their products are summed as integers.
pub const BLOCK: usize = 64;
/// Words of four elements in a block.
pub const WORDS: usize = BLOCK / 4;
/// Rows of a tile.
pub const HEIGHT: usize = 6;
/// Columns of a tile.
pub const WIDTH: usize = 2 * NR;
/// Added to every element of A, because x86 multiplies unsigned bytes by signed ones.
pub const OFFSET: u8 = if cfg!(target_arch = "x86_64") { 128 } else { 0 };

/// One block of the rows of a tile.
#[derive(Debug, Clone, Copy)]
#[repr(C, align(4))]
pub struct RowBlock {
    pub values: [[u8; BLOCK]; HEIGHT],
    pub scales: [f32; HEIGHT],
}

/// One block of the columns of a panel.
#[derive(Debug, Clone, Copy, Default)]
#[repr(C, align(64))]
pub struct ColumnBlock {
    /// The sums of each column's two halves, which cancel [`OFFSET`].
    /// A half is the first, or the last, two elements of every word.
    pub sums: [[i16; 2]; NR],
    pub words: [[[i8; 4]; NR]; WORDS],
}

/// Tiles below one another: C = start + scale of the column · Σ scale of the block · integer sum of the block.
#[derive(Clone, Copy)]
pub struct Int8Tiles {
    pub count: usize,
    pub blocks: usize,
    /// The blocks of one tile after another.
    pub a: *const RowBlock,
    /// The blocks of one panel after another.
    pub b: *const ColumnBlock,
    pub scales: *const f32,
    pub c: *mut f32,
    pub ldc: usize,
    /// Rows `start_ld` apart: C itself, or one row for all.
    pub start: *const f32,
    pub start_ld: usize,
}

/// A register of words, or of their sums. Every method needs the instruction set of its type.
pub(super) trait Integers: Copy {
    type Floats: Vector;
    const LANES: usize;
    unsafe fn load(at: *const i32) -> Self;
    unsafe fn splat(word: i32) -> Self;
    /// What a block's sums start from, given [`ColumnBlock::sums`].
    unsafe fn start(sums: Self) -> Self;
    /// Adds the four products of each pair of words.
    unsafe fn dot(self, a: Self, b: Self) -> Self;
    unsafe fn total(self) -> Self::Floats;
}

/// Computes the tiles, W registers of each row at a time.
#[inline(always)]
pub(super) unsafe fn all<I: Integers, const W: usize>(t: &Int8Tiles) {
    for j in (0..WIDTH).step_by(W * I::LANES) {
        for at in 0..t.count {
            // SAFETY: see `tiles`.
            unsafe {
                let c = t.c.add(at * HEIGHT * t.ldc + j);
                let start = t.start.add(at * HEIGHT * t.start_ld + j);
                for i in 0..HEIGHT {
                    prefetch(c.add(i * t.ldc));
                    prefetch(c.add(i * t.ldc + W * I::LANES - 1));
                }
                let mut sums = [[I::Floats::zero(); W]; HEIGHT];
                for block in 0..t.blocks {
                    let a = &*t.a.add(at * t.blocks + block);
                    let exact = block_sums::<I, W>(a, t.b.add(j / NR * t.blocks + block), t.blocks);
                    for i in 0..HEIGHT {
                        for w in 0..W {
                            sums[i][w] = Vector::fma(exact[i][w].total(), Vector::splat(a.scales[i]), sums[i][w]);
                        }
                    }
                }
                for (i, row) in sums.into_iter().enumerate() {
                    for (w, sum) in row.into_iter().enumerate() {
                        let column = w * I::LANES;
                        let scale = Vector::load(t.scales.add(j + column));
                        let start = Vector::load(start.add(i * t.start_ld + column));
                        I::Floats::fma(sum, scale, start).store(c.add(i * t.ldc + column));
                    }
                }
            }
        }
    }
}

/// The integer sums of one block. Panels lie `stride` blocks apart.
#[inline(always)]
unsafe fn block_sums<I: Integers, const W: usize>(
    a: &RowBlock,
    b: *const ColumnBlock,
    stride: usize,
) -> [[I; W]; HEIGHT] {
    // SAFETY: see `tiles`.
    unsafe {
        let line = |w: usize, line: usize| {
            let column = w * I::LANES;
            b.add(column / NR * stride).cast::<i32>().add(line * NR + column % NR)
        };
        let mut first = [I::load(line(0, 0)); W];
        for w in 0..W {
            first[w] = I::start(I::load(line(w, 0)));
        }
        let mut sums = [first; HEIGHT];
        let a = a.values.as_ptr().cast::<i32>();
        for word in 0..WORDS {
            let mut columns = first;
            for w in 0..W {
                columns[w] = I::load(line(w, 1 + word));
            }
            for i in 0..HEIGHT {
                let row = I::splat(*a.add(i * WORDS + word));
                for w in 0..W {
                    sums[i][w] = sums[i][w].dot(row, columns[w]);
                }
            }
        }
        sums
    }
}

/// The definition of the tiles, for any processor.
pub(super) unsafe fn portable(t: &Int8Tiles) {
    for (row, j) in (0..t.count * HEIGHT).flat_map(|row| (0..WIDTH).map(move |j| (row, j))) {
        // SAFETY: see `tiles`.
        unsafe {
            let mut sum = 0f32;
            for block in 0..t.blocks {
                let a = &*t.a.add(row / HEIGHT * t.blocks + block);
                let b = &*t.b.add(j / NR * t.blocks + block);
                let pairs = a.values[row % HEIGHT].iter().zip(b.words.iter().flat_map(|line| line[j % NR]));
                let exact: i32 = pairs.map(|(a, b)| i32::from(a.wrapping_sub(OFFSET) as i8) * i32::from(b)).sum();
                sum = (exact as f32).mul_add(a.scales[row % HEIGHT], sum);
            }
            *t.c.add(row * t.ldc + j) = sum.mul_add(*t.scales.add(j), *t.start.add(row * t.start_ld + j));
        }
    }
}

/// Computes tiles.
///
/// # Safety
/// A, B, the scales, the start and C hold `count` whole tiles, whose values are within the limits of
/// `kernels/int8/quantise.rs`.
pub type Int8Kernel = unsafe fn(&Int8Tiles);

/// A compiled kernel.
pub struct Candidate {
    pub name: &'static str,
    /// Whether this CPU can run it.
    pub supported: bool,
    pub kernel: Int8Kernel,
}

const PORTABLE: (&str, Int8Kernel) = ("portable", portable);

/// The kernels that this CPU can run with their names, fastest first.
pub fn kernels() -> impl Iterator<Item = (&'static str, Int8Kernel)> {
    let usable = super::integer_kernels().into_iter().filter(|candidate| candidate.supported);
    usable.map(|candidate| (candidate.name, candidate.kernel)).chain([PORTABLE])
}

/// The first of [`kernels`].
pub fn fastest_kernel() -> (&'static str, Int8Kernel) {
    kernels().next().unwrap_or(PORTABLE)
}
