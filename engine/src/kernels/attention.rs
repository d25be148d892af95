//! The one attention kernel: a tile of query rows against a list of key segments. Prefill, decode, the training forward
//! and the vision tower all call it with the same segments in the same order, so a row's result is the same bits in
//! each of them.
//!
//! Scores of segment s start at column Σ padded(len) of the earlier ones; a score is one chain over head_dim, the sum
//! of exponentials runs in 16 fixed lanes by column, a value is a product of `gemm.rs` over the keys in order. Masked
//! positions hold exactly 0.

use super::buffer::Buffer;
use super::gemm::{Init, Left, Panels, gemm, padded, thin};
use super::norm::row_dots;
use super::panels::pack_rows;
use super::softmax::{normalise_rows, softmax_backward, softmax_rows};

/// Query rows handled at once.
pub const TILE: usize = 48;

/// A run of consecutive rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    pub start: usize,
    pub len: usize,
}

impl Run {
    /// Their numbers.
    pub fn rows(&self) -> std::ops::Range<usize> {
        self.start..self.start + self.len
    }
}

/// One run of keys and values of one kv head.
#[derive(Clone, Copy)]
pub struct Segment<'a> {
    /// Keys transposed: \[head_dim, len\].
    pub k: Panels<'a>,
    /// Values: \[len, head_dim\].
    pub v: Panels<'a>,
    pub len: usize,
    /// Row i of the tile sees keys 0..=first + i; `None`: all of them.
    pub first: Option<usize>,
}

impl Segment<'_> {
    /// Hints that `next` is read soon after this segment.
    /// Decoding reads each key once, and would otherwise stall on memory.
    pub fn then(self, next: Self) -> Self {
        Self { k: self.k.then(next.k), v: self.v.then(next.v), ..self }
    }

    /// Keys seen by the last row of a tile of `m` rows.
    pub fn visible(&self, m: usize) -> usize {
        self.first.map_or(self.len, |f| self.len.min(f + m))
    }

    /// Keys seen by row `i`.
    fn visible_to(&self, i: usize) -> usize {
        self.visible(i + 1)
    }
}

/// Columns of a score row.
fn width(segments: &[Segment], m: usize) -> usize {
    segments.iter().map(|s| padded(s.visible(m))).sum()
}

/// S = Q·K for all segments, with −∞ at masked positions.
fn scores(q: Left, m: usize, hd: usize, segments: &[Segment], s: &mut [f32], w: usize) {
    let mut at = 0;
    for seg in segments {
        let n = padded(seg.visible(m));
        gemm(m, n, hd, q, seg.k, &mut s[at..], w, Init::Zero);
        for i in 0..m {
            s[i * w + at + seg.visible_to(i)..i * w + at + n].fill(f32::NEG_INFINITY);
        }
        at += n;
    }
}

/// O\[m, head_dim\] (rows `ldo` apart) = softmax(Q·K) · V.
/// Q must be scaled already. `stats` receives (max, 1 / Σ) of each row.
pub fn attend(
    q: Left,
    m: usize,
    hd: usize,
    segments: &[Segment],
    buf: &mut Buffer,
    o: &mut [f32],
    ldo: usize,
    stats: Option<&mut [f32]>,
) {
    let w = width(segments, m);
    let (s, own_stats) = buf.reserve_slice(m * w + 2 * m).split_at_mut(m * w);
    let stats = &mut stats.unwrap_or(own_stats).as_chunks_mut().0[..m];
    scores(q, m, hd, segments, s, w);
    softmax_rows(s, w, stats);
    let mut at = 0;
    for (x, seg) in segments.iter().enumerate() {
        let init = if x == 0 { Init::Zero } else { Init::Keep };
        gemm(m, hd, seg.visible(m), Left::rows(&s[at..], w), seg.v, o, ldo, init);
        at += padded(seg.visible(m));
    }
    normalise_rows(o, ldo, hd, stats);
}

/// One new token of each of `rows` branches that share a prefix: the same arithmetic as [`attend`] with the segments
/// (prefix, own), the prefix part done for all rows at once.
/// Row r's queries start at `q[r * ldq]`, its own keys are `own(r, kv head)`.
pub fn attend_step<'a>(
    q: &[f32],
    ldq: usize,
    rows: usize,
    heads: Heads,
    prefix: impl Fn(usize) -> Segment<'a>,
    own: impl Fn(usize, usize) -> Segment<'a>,
    buf: &mut Buffer,
    o: &mut [f32],
    ldo: usize,
) {
    let Heads { heads: nh, kv_heads, hd } = heads;
    let rep = nh / kv_heads;
    let wp = padded(prefix(0).len);
    let w = wp + padded(own(0, 0).len);
    let (s, stats) = buf.reserve_slice(rows * nh * (w + 2)).split_at_mut(rows * nh * w);
    let (stats, _) = stats.as_chunks_mut();
    for g in 0..kv_heads {
        let pre = prefix(g);
        let h = g * rep;
        by_rows_or_heads(rows, rep, |r, h0, m, along_rows| {
            let (lda, ldc) = if along_rows { (ldq, nh * w) } else { (hd, w) };
            let left = Left::rows(&q[r * ldq + (h + h0) * hd..], lda);
            thin(m, wp, hd, left, pre.k, &mut s[(r * nh + h + h0) * w..], ldc, Init::Zero);
        });
        for r in 0..rows {
            let own = own(r, g);
            let s = &mut s[(r * nh + h) * w..][..rep * w];
            thin(rep, w - wp, hd, Left::rows(&q[r * ldq + h * hd..], hd), own.k, &mut s[wp..], w, Init::Zero);
            for row in s.chunks_exact_mut(w) {
                row[pre.len..wp].fill(f32::NEG_INFINITY);
                row[wp + own.len..].fill(f32::NEG_INFINITY);
            }
        }
    }
    softmax_rows(s, w, stats);
    for g in 0..kv_heads {
        let pre = prefix(g);
        let h = g * rep;
        by_rows_or_heads(rows, rep, |r, h0, m, along_rows| {
            let (lda, ldc) = if along_rows { (nh * w, ldo) } else { (w, hd) };
            let left = Left::rows(&s[(r * nh + h + h0) * w..], lda);
            thin(m, hd, pre.len, left, pre.v, &mut o[r * ldo + (h + h0) * hd..], ldc, Init::Zero);
        });
        for r in 0..rows {
            let own = own(r, g);
            let left = Left::rows(&s[(r * nh + h) * w + wp..], w);
            thin(rep, hd, own.len, left, own.v, &mut o[r * ldo + h * hd..], hd, Init::Keep);
        }
    }
    for (o, stats) in o.chunks_mut(ldo).zip(stats.chunks_exact(nh)) {
        normalise_rows(o, hd, hd, stats);
    }
}

/// Cuts rows × heads into products along rows (one a head) or along heads (one a row), whichever are fewer; the result
/// is the same. Calls `product(first row, first head, count, along rows)`.
fn by_rows_or_heads(rows: usize, rep: usize, mut product: impl FnMut(usize, usize, usize, bool)) {
    if rows < rep {
        (0..rows).for_each(|r| product(r, 0, rep, false));
    } else {
        (0..rep).for_each(|h| product(0, h, rows, true));
    }
}

/// Head counts of an attention layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heads {
    pub heads: usize,
    pub kv_heads: usize,
    /// Elements of a head.
    pub hd: usize,
}

/// What the gradient of one segment needs besides [`Segment`].
#[derive(Clone, Copy)]
pub struct SegmentGrad<'a> {
    /// Values transposed: \[head_dim, len\].
    pub vt: Panels<'a>,
    /// Keys: \[len, head_dim\].
    pub kr: Panels<'a>,
    /// The rows of `dqkv` that its keys are of, in order, and the columns at which the gradients of key and value
    /// begin.
    pub rows: &'a [Run],
    pub dk: usize,
    pub dv: usize,
}

/// Buffers of [`attend_backward`].
#[derive(Default)]
pub struct BackwardScratch {
    p: Buffer,
    dp: Buffer,
    delta: Buffer,
    q_rows: Buffer,
    do_rows: Buffer,
}

/// Gradients of one tile: dQ is written at `dqkv[dq..]`, dK and dV are added at the segments' offsets (all rows `ld`
/// apart). `o` and `d_o` are the tile's output and its gradient, rows `ldo` apart; probabilities are recomputed from
/// `stats`.
pub fn attend_backward(
    q: Left,
    m: usize,
    hd: usize,
    segments: &[Segment],
    grads: &[SegmentGrad],
    stats: &[f32],
    o: &[f32],
    d_o: &[f32],
    ldo: usize,
    dqkv: &mut [f32],
    ld: usize,
    dq: usize,
    b: &mut BackwardScratch,
) {
    let w = width(segments, m);
    b.p.reserve(m * w);
    b.dp.reserve(m * w);
    b.q_rows.reserve(padded(hd) * m);
    b.do_rows.reserve(padded(hd) * m);
    pack_rows(m, hd, q.data, q.rs, &mut b.q_rows);
    pack_rows(m, hd, d_o, ldo, &mut b.do_rows);
    let p = &mut b.p[..m * w];
    let dp = &mut b.dp[..m * w];
    scores(q, m, hd, segments, p, w);
    let mut at = 0;
    for (seg, g) in segments.iter().zip(grads) {
        let n = padded(seg.visible(m));
        gemm(m, n, hd, Left::rows(d_o, ldo), g.vt, &mut dp[at..], w, Init::Zero);
        at += n;
    }
    let delta = b.delta.reserve_slice(m);
    row_dots(d_o, o, ldo, hd, delta);
    softmax_backward(p, dp, w, stats.as_chunks().0, delta);
    let mut at = 0;
    for (x, (seg, g)) in segments.iter().zip(grads).enumerate() {
        let n = seg.visible(m);
        let init = if x == 0 { Init::Zero } else { Init::Keep };
        gemm(m, hd, n, Left::rows(&dp[at..], w), g.kr, &mut dqkv[dq..], ld, init);
        let mut key = 0;
        for run in g.rows {
            let keys = run.len.min(n - key);
            for (left, right, column) in [(&*dp, &b.q_rows, g.dk), (&*p, &b.do_rows, g.dv)] {
                let left = Left::transposed(&left[at + key..], w);
                let to = &mut dqkv[run.start * ld + column..];
                gemm(keys, hd, m, left, Panels::new(right, m), to, ld, Init::Keep);
            }
            key += keys;
        }
        at += padded(n);
    }
}
