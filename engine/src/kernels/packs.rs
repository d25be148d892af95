//! Attention over packs: rows of a prefix followed by the rows of the branches that continue it. Walks heads and tiles;
//! the arithmetic is `attention.rs`. A vision window is a pack without branches and without causality.

pub use super::attention::Run;
use super::attention::{BackwardScratch, Heads, Segment, SegmentGrad, TILE, attend, attend_backward};
use super::buffer::Buffer;
use super::gemm::{Left, Panels, padded};
use super::panels::{pack_rows, pack_transposed};

/// Rows of one pack.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PackRows {
    pub prefix: Option<Run>,
    pub branches: Vec<Run>,
    /// Branches that begin as others do: the runs of others that they continue, then their own.
    pub forks: Vec<Vec<Run>>,
    /// If the prompt begins as that of an earlier pack: the rows that it shares with that one, and then `prefix`.
    pub continued: Option<[Run; 2]>,
}

impl PackRows {
    /// All rows of the prompt, in order.
    pub fn prompt(&self) -> &[Run] {
        self.continued.as_ref().map_or(self.prefix.as_slice(), |runs| runs)
    }
}

/// Where q, k, v lie in a row of `ld` elements: heads of q, then of k, then of v.
#[derive(Debug, Clone, Copy)]
pub struct Geometry {
    pub heads: Heads,
    pub causal: bool,
}

impl Geometry {
    /// Elements of a row of q|k|v.
    pub fn ld(&self) -> usize {
        (self.heads.heads + 2 * self.heads.kv_heads) * self.heads.hd
    }

    fn k_col(&self, g: usize) -> usize {
        (self.heads.heads + g) * self.heads.hd
    }

    fn v_col(&self, g: usize) -> usize {
        (self.heads.heads + self.heads.kv_heads + g) * self.heads.hd
    }
}

/// Packed keys and values of one path and kv head.
#[derive(Default)]
struct Packed {
    /// Keys; 0 = none was loaded.
    len: usize,
    /// Key and value of each row, where they lie in several runs.
    gathered: Buffer,
    k: Buffer,
    v: Buffer,
    vt: Buffer,
    kr: Buffer,
}

impl Packed {
    fn load(&mut self, geo: &Geometry, path: &[Run], qkv: &[f32], g: usize, backward: bool) {
        let hd = geo.heads.hd;
        let n = path.iter().map(|run| run.len).sum();
        let of = |row: usize| [geo.k_col(g), geo.v_col(g)].map(|column| &qkv[row * geo.ld() + column..]);
        let ([keys, values], ld) = if let [run] = path {
            (of(run.start), geo.ld())
        } else {
            let both = path.iter().flat_map(Run::rows).flat_map(of);
            self.gathered
                .reserve_slice(n * 2 * hd)
                .chunks_exact_mut(hd)
                .zip(both)
                .for_each(|(to, x)| to.copy_from_slice(&x[..hd]));
            ([&self.gathered[..], &self.gathered[hd..]], 2 * hd)
        };
        pack_keys(hd, n, keys, ld, &mut self.k);
        if backward {
            pack_keys(hd, n, values, ld, &mut self.vt);
            pack_values(hd, n, keys, ld, &mut self.kr);
        } else {
            pack_values(hd, n, values, ld, &mut self.v);
        }
        self.len = n;
    }

    fn segment(&self, hd: usize, first: Option<usize>) -> Segment<'_> {
        Segment { k: Panels::new(&self.k, hd), v: Panels::new(&self.v, self.len), len: self.len, first }
    }

    /// `rows` is the path that was loaded.
    fn grad<'a>(&'a self, geo: &Geometry, rows: &'a [Run], g: usize) -> SegmentGrad<'a> {
        SegmentGrad {
            vt: Panels::new(&self.vt, geo.heads.hd),
            kr: Panels::new(&self.kr, self.len),
            rows,
            dk: geo.k_col(g),
            dv: geo.v_col(g),
        }
    }
}

fn pack_keys(hd: usize, n: usize, src: &[f32], ld: usize, out: &mut Buffer) {
    out.reserve(padded(n) * hd);
    pack_transposed(hd, n, src, ld, out);
}

fn pack_values(hd: usize, n: usize, src: &[f32], ld: usize, out: &mut Buffer) {
    out.reserve(padded(hd) * n);
    pack_rows(n, hd, src, ld, out);
}

/// Scratch buffers for attention over packs, owned by the caller.
#[derive(Default)]
pub struct AttentionScratch {
    prefix: Packed,
    own: Packed,
    scores: Buffer,
    backward: BackwardScratch,
}

/// `att`\[rows, heads · hd\] from `qkv`\[rows, ld\] (rotated, q scaled). `stats`, if given, is \[heads, rows, 2\].
/// With `ends_only` just the last row of each run is written.
pub fn attend_packs(
    geo: &Geometry,
    packs: &[PackRows],
    rows: usize,
    qkv: &[f32],
    att: &mut [f32],
    mut stats: Option<&mut [f32]>,
    ends_only: bool,
    sc: &mut AttentionScratch,
) {
    let Heads { heads, kv_heads, hd } = geo.heads;
    let rep = heads / kv_heads;
    let ldo = heads * hd;
    for pack in packs {
        for g in 0..kv_heads {
            sc.prefix.len = 0;
            for RunPath { path, run, is_prefix } in paths(pack) {
                let own = if is_prefix { &mut sc.prefix } else { &mut sc.own };
                own.load(geo, path, qkv, g, false);
                let stem = own.len - run.len;
                for t in (if ends_only { run.len - 1 } else { 0 }..run.len).step_by(TILE) {
                    let m = TILE.min(run.len - t);
                    let row = run.start + t;
                    let (segments, n) = segments(&sc.prefix, &sc.own, is_prefix, hd, geo.causal.then_some(stem + t));
                    for h in g * rep..(g + 1) * rep {
                        let q = Left::rows(&qkv[row * geo.ld() + h * hd..], geo.ld());
                        let st = stats.as_deref_mut().map(|s| &mut s[(h * rows + row) * 2..(h * rows + row + m) * 2]);
                        attend(q, m, hd, &segments[..n], &mut sc.scores, &mut att[row * ldo + h * hd..], ldo, st);
                    }
                }
            }
        }
    }
}

/// `dqkv` from `datt`: dq is written, dk and dv are added, so they must be zero on entry.
/// Runs are visited in a fixed order.
pub fn attend_packs_backward(
    geo: &Geometry,
    packs: &[PackRows],
    rows: usize,
    qkv: &[f32],
    att: &[f32],
    datt: &[f32],
    stats: &[f32],
    dqkv: &mut [f32],
    sc: &mut AttentionScratch,
) {
    let Heads { heads, kv_heads, hd } = geo.heads;
    let rep = heads / kv_heads;
    let ld = geo.ld();
    let ldo = heads * hd;
    for pack in packs {
        for g in 0..kv_heads {
            sc.prefix.len = 0;
            for RunPath { path, run, is_prefix } in paths(pack) {
                let own = if is_prefix { &mut sc.prefix } else { &mut sc.own };
                own.load(geo, path, qkv, g, true);
                let stem = own.len - run.len;
                for t in (0..run.len).step_by(TILE) {
                    let m = TILE.min(run.len - t);
                    let row = run.start + t;
                    let (segments, n) = segments(&sc.prefix, &sc.own, is_prefix, hd, geo.causal.then_some(stem + t));
                    let a = sc.prefix.grad(geo, pack.prompt(), g);
                    let b = sc.own.grad(geo, path, g);
                    let grads = if n == 2 {
                        [a, b]
                    } else if is_prefix {
                        [a, a]
                    } else {
                        [b, b]
                    };
                    for h in g * rep..(g + 1) * rep {
                        let q = Left::rows(&qkv[row * ld + h * hd..], ld);
                        let st = &stats[(h * rows + row) * 2..(h * rows + row + m) * 2];
                        let at = row * ldo + h * hd;
                        attend_backward(
                            q,
                            m,
                            hd,
                            &segments[..n],
                            &grads[..n],
                            st,
                            &att[at..],
                            &datt[at..],
                            ldo,
                            dqkv,
                            ld,
                            row * ld + h * hd,
                            &mut sc.backward,
                        );
                    }
                }
            }
        }
    }
}

/// One run of a pack, with the runs that lead to it.
struct RunPath<'a> {
    /// The runs that end with `run`: those of the prefix, or those after it.
    path: &'a [Run],
    run: Run,
    is_prefix: bool,
}

/// The runs of a pack, its prefix first.
fn paths(pack: &PackRows) -> impl Iterator<Item = RunPath<'_>> {
    let behind = pack.branches.chunks(1).chain(pack.forks.iter().map(Vec::as_slice));
    let all = [(pack.prompt(), true)].into_iter().chain(behind.map(|path| (path, false)));
    all.filter_map(|(path, is_prefix)| Some(RunPath { path, run: *path.last()?, is_prefix }))
}

/// Segments that rows of a run see, and how many of the two there are.
fn segments<'a>(
    prefix: &'a Packed,
    own: &'a Packed,
    is_prefix: bool,
    hd: usize,
    first: Option<usize>,
) -> ([Segment<'a>; 2], usize) {
    if is_prefix {
        let s = prefix.segment(hd, first);
        ([s, s], 1)
    } else if prefix.len > 0 {
        ([prefix.segment(hd, None), own.segment(hd, first)], 2)
    } else {
        let s = own.segment(hd, first);
        ([s, s], 1)
    }
}
