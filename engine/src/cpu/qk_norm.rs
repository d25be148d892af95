//! RMSNorm of every head of q and of k before rope, one weight for all heads of each: forward in place on rows of
//! q|k|v, and backward.

use crate::cpu::weights::{Grads, Weights};
use crate::kernels::attention::Heads;
use crate::kernels::buffer::Buffer;
use crate::kernels::head_norm::{head_norm, head_norm_backward_input, head_norm_backward_weight};
use crate::plan::{Param, QkNorm};

/// The heads of q, or those of k, in a row of q|k|v.
struct NormedHeads<'a> {
    weight: &'a Param,
    /// Their first element in the row.
    at: usize,
    heads: usize,
}

impl QkNorm {
    /// Whether a weight is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        grads.wants(&self.q) || grads.wants(&self.k)
    }

    /// The heads of q, then those of k.
    fn parts(&self, h: Heads) -> [NormedHeads<'_>; 2] {
        [
            NormedHeads { weight: &self.q, at: 0, heads: h.heads },
            NormedHeads { weight: &self.k, at: h.heads * h.hd, heads: h.kv_heads },
        ]
    }

    /// Norms q and k of rows of q|k|v in place. `raw` receives q|k as they were, \[rows, (heads + kv_heads) ·
    /// head_dim\]; `stats` one value a head, all of q, then all of k.
    pub fn forward(
        &self,
        w: &Weights,
        h: Heads,
        qkv: &mut [f32],
        rows: usize,
        raw: Option<&mut Buffer>,
        stats: &mut Buffer,
    ) {
        if rows == 0 {
            return;
        }
        let ld = qkv.len() / rows;
        let width = (h.heads + h.kv_heads) * h.hd;
        if let Some(raw) = raw {
            raw.reserve(rows * width);
            for (to, from) in raw.chunks_exact_mut(width).zip(qkv.chunks_exact(ld)) {
                to.copy_from_slice(&from[..width]);
            }
        }
        stats.reserve(rows * (h.heads + h.kv_heads));
        let mut stats = &mut stats[..];
        for NormedHeads { weight, at, heads } in self.parts(h) {
            let (own, rest) = stats.split_at_mut(rows * heads);
            head_norm(&mut qkv[at..], ld, heads, &w.gain(weight, self.zero_centred), self.eps, own);
            stats = rest;
        }
    }

    /// Turns the gradient of normed q and k in rows of q|k|v into that of raw q and k; gradients of trained weights are
    /// added.
    pub fn backward(
        &self,
        w: &Weights,
        h: Heads,
        raw: &[f32],
        stats: &[f32],
        rows: usize,
        d: &mut [f32],
        grads: &mut Grads,
    ) {
        if rows == 0 {
            return;
        }
        let ld = d.len() / rows;
        let width = (h.heads + h.kv_heads) * h.hd;
        let raw = &raw[..rows * width];
        let mut stats = stats;
        for NormedHeads { weight, at, heads } in self.parts(h) {
            let (own, rest) = stats.split_at(rows * heads);
            if let Some(dw) = grads.get_mut(weight) {
                head_norm_backward_weight(&raw[at..], width, heads, own, &d[at..], ld, dw);
            }
            head_norm_backward_input(
                &raw[at..],
                width,
                heads,
                &w.gain(weight, self.zero_centred),
                own,
                &mut d[at..],
                ld,
            );
            stats = rest;
        }
    }
}
