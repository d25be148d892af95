//! The first half of a block up to its output projection, for each kind of mixer: project, mix tokens, gate; and
//! backward.

use crate::cpu::block::{Rows, keep};
use crate::cpu::delta::Memory;
use crate::cpu::mlp::MlpScratch;
use crate::cpu::tree::Tree;
use crate::cpu::weights::{Grads, Weights};
use crate::kernels::act::{output_gate, output_gate_backward};
use crate::kernels::attention::Heads;
use crate::kernels::buffer::Buffer;
use crate::kernels::head_norm::{head_norm, head_norm_backward_input, head_norm_backward_weight};
use crate::kernels::int8;
use crate::kernels::packs::{AttentionScratch, Geometry, attend_packs, attend_packs_backward};
use crate::kernels::rope::rotate;
use crate::plan::{Block, DeltaNet, Mixer};
use std::ops::Range;

/// What the first half of a block makes of its rows.
#[derive(Default)]
pub struct Mixed {
    /// Of the block's first norm.
    pub norm_stats: Buffer,
    /// The projection's whole output, where that holds gates.
    pub projected: Buffer,
    /// Rotated q (scaled), rotated k, v: \[n, (heads + 2 kv_heads) · head_dim\].
    pub qkv: Buffer,
    /// q|k before their norms, and 1 / deviation of each of their heads. Only with qk-norm.
    raw: Buffer,
    raw_stats: Buffer,
    /// (max, 1 / Σ) of each attention row: \[heads, n, 2\].
    stats: Buffer,
    /// `out` before its gate.
    ungated: Buffer,
    pub out: Buffer,
    /// What a DeltaNet remembers of each prompt of a prefill.
    pub memories: Vec<Memory>,
}

impl Block {
    pub fn geometry(&self) -> Geometry {
        Geometry { heads: self.heads, causal: self.causal }
    }

    /// 1 / √head_dim, folded into q.
    pub fn scale(&self) -> f32 {
        1.0 / (self.heads.hd as f32).sqrt()
    }

    /// Its mixer, if that is a recurrence.
    pub fn delta(&self) -> Option<&DeltaNet> {
        if let Mixer::Delta(delta) = &self.mixer { Some(delta) } else { None }
    }

    /// Each head of q, k and v of gated attention: its elements in `projected` and in `qkv`.
    fn gated_heads(&self, rows: usize) -> impl Iterator<Item = [Range<usize>; 2]> {
        let Heads { heads, hd, .. } = self.heads;
        let ld = self.geometry().ld();
        let starts = move |row, h: usize| [row * self.qkv.n_out + (h + h.min(heads)) * hd, row * ld + h * hd];
        (0..rows).flat_map(move |row| (0..ld / hd).map(move |h| starts(row, h).map(|at| at..at + hd)))
    }

    /// Each head of the output, if there is a gate: the gate's elements in `projected`, and its own in `out`.
    fn gates(&self, rows: usize) -> impl Iterator<Item = [Range<usize>; 2]> {
        let Heads { heads, hd, .. } = self.heads;
        let (n, first, apart) = match &self.mixer {
            Mixer::Softmax => (0, 0, 0),
            Mixer::Gated => (rows * heads, hd, 2 * hd),
            Mixer::Delta(delta) => (rows * heads, delta.channels(), hd),
        };
        (0..n).map(move |i| [i / heads * self.qkv.n_out + first + i % heads * apart, i * hd].map(|at| at..at + hd))
    }

    /// Norms and projects rows, and rotates q and k; shared with decoding. `save`: for a backward pass.
    pub fn project(&self, w: &Weights, rows: Rows, x: &[f32], m: &mut Mixed, h: &mut Buffer, save: bool) {
        let n = rows.n;
        let ld = self.geometry().ld();
        self.norm1.forward(w, x, n, &mut m.norm_stats, h);
        m.out.reserve(n * self.out.n_in);
        let to = if matches!(self.mixer, Mixer::Softmax) { &mut m.qkv } else { &mut m.projected };
        self.qkv.forward(w, h, n, to.reserve_slice(n * self.qkv.n_out));
        if self.delta().is_some() {
            return;
        }
        let qkv = m.qkv.reserve_slice(n * ld);
        if matches!(self.mixer, Mixer::Gated) {
            self.gated_heads(n).for_each(|[from, to]| qkv[to].copy_from_slice(&m.projected[from]));
        }
        if let Some(norm) = &self.qk_norm {
            norm.forward(w, self.heads, qkv, n, save.then_some(&mut m.raw), &mut m.raw_stats);
        }
        let Heads { heads, kv_heads, hd } = self.heads;
        rotate(qkv, ld, heads + kv_heads, hd, rows.cos, rows.sin, 1.0, heads, self.scale());
    }

    /// Fills `m.out` from projected packs. With `ends_only`, only the last row of each prompt need be right.
    pub fn mix(&self, w: &Weights, rows: Rows, m: &mut Mixed, save: bool, ends_only: bool, s: &mut AttentionScratch) {
        let n = rows.n;
        if let Some(delta) = self.delta() {
            let prefill = !save && rows.packs.iter().all(|pack| pack.branches.is_empty());
            let tree = Tree::new(rows.packs, n);
            let ends = if prefill { rows.ends() } else { Vec::new() };
            m.memories = delta.forward(w, &tree, &m.projected[..n * self.qkv.n_out], &ends, &mut m.out);
        } else if self.is_int8() {
            int8::attend_packs(self.heads, rows.packs, &m.qkv, &mut m.out);
        } else {
            let stats = save.then(|| m.stats.reserve_slice(self.heads.heads * n * 2));
            attend_packs(&self.geometry(), rows.packs, n, &m.qkv, &mut m.out, stats, ends_only, s);
        }
        if save && !matches!(self.mixer, Mixer::Softmax) {
            keep(&mut m.ungated, &m.out[..n * self.out.n_in]);
        }
        self.gate(w, n, m);
    }

    /// Applies the mixer's output norm and gate, if it has them, to `m.out`.
    pub fn gate(&self, w: &Weights, rows: usize, m: &mut Mixed) {
        if let Some(delta) = self.delta() {
            let stats = m.stats.reserve_slice(rows * self.heads.heads);
            head_norm(&mut m.out, self.out.n_in, self.heads.heads, w.vector(&delta.norm), delta.eps, stats);
        }
        self.gates(rows).for_each(|[z, x]| output_gate(self.delta().is_some(), &m.projected[z], &mut m.out[x]));
    }

    /// From the gradient of `m.out` in `b.d_act` to that of the projection's output in `b.d_wide`.
    pub fn mix_backward(
        &self,
        w: &Weights,
        rows: Rows,
        m: &Mixed,
        grads: &mut Grads,
        b: &mut MlpScratch,
        s: &mut AttentionScratch,
    ) {
        let n = rows.n;
        let wide = self.out.n_in;
        let Heads { heads, kv_heads, hd } = self.heads;
        let d_out = &mut b.d_act[..n * wide];
        let d_projected = b.d_wide.reserve_slice(n * self.qkv.n_out);
        d_projected.fill(0.0);
        let mut ungate = |input: &[f32]| {
            for [z, x] in self.gates(n) {
                let gate = &m.projected[z.clone()];
                let d_gate = &mut d_projected[z];
                output_gate_backward(self.delta().is_some(), gate, &input[x.clone()], &mut d_out[x], d_gate);
            }
        };
        if let Some(delta) = self.delta() {
            let gain = w.vector(&delta.norm);
            let mut stats = vec![0.0; n * heads];
            keep(&mut b.act, &m.ungated[..n * wide]);
            head_norm(&mut b.act, wide, heads, gain, delta.eps, &mut stats);
            ungate(&b.act);
            if let Some(d_gain) = grads.get_mut(&delta.norm) {
                head_norm_backward_weight(&m.ungated, wide, heads, &stats, d_out, wide, d_gain);
            }
            head_norm_backward_input(&m.ungated, wide, heads, gain, &stats, d_out, wide);
            let tree = Tree::new(rows.packs, n);
            let x = &m.projected[..d_projected.len()];
            return delta.backward(w, &tree, x, d_out, d_projected, grads, &mut b.act);
        }
        ungate(&m.ungated);
        let ld = self.geometry().ld();
        let mut attention = |out: &[f32], d_qkv: &mut [f32]| {
            attend_packs_backward(&self.geometry(), rows.packs, n, &m.qkv, out, d_out, &m.stats, d_qkv, s);
            rotate(d_qkv, ld, heads + kv_heads, hd, rows.cos, rows.sin, -1.0, heads, self.scale());
            if let Some(norm) = &self.qk_norm {
                norm.backward(w, self.heads, &m.raw, &m.raw_stats, n, d_qkv, grads);
            }
        };
        if matches!(self.mixer, Mixer::Softmax) {
            return attention(&m.out, d_projected);
        }
        let d_qkv = b.act.reserve_slice(n * ld);
        d_qkv.fill(0.0);
        attention(&m.ungated, d_qkv);
        self.gated_heads(n).for_each(|[to, from]| d_projected[to].copy_from_slice(&d_qkv[from]));
    }
}
