//! One pre-norm transformer block, forward and explicit backward. All decoders and all vision towers are made of it;
//! they differ in norms, biases, mixer, MLP, qk-norm, head counts, causality and in the tables of positions.

use crate::cpu::mixer::Mixed;
use crate::cpu::mlp::MlpScratch;
use crate::cpu::projector::{put_rows, take_rows};
use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::kernels::delta::add_products;
use crate::kernels::packs::{AttentionScratch, PackRows};
use crate::plan::Block;
use std::borrow::Cow;

/// Rows a block runs on.
#[derive(Clone, Copy)]
pub struct Rows<'a> {
    pub n: usize,
    pub packs: &'a [PackRows],
    /// Rotary tables \[n, pairs\].
    pub cos: &'a [f32],
    pub sin: &'a [f32],
}

impl Rows<'_> {
    /// The last row of each prompt.
    pub fn ends(&self) -> Vec<usize> {
        self.packs.iter().filter_map(|pack| pack.prefix).map(|run| run.start + run.len - 1).collect()
    }
}

/// What the backward pass needs of a forward pass; norms, activations and probabilities are recomputed.
#[derive(Default)]
pub struct Activations {
    pub x_in: Buffer,
    pub mixed: Mixed,
    x_mid: Buffer,
    mlp: Hidden,
}

/// What the second half of a block keeps.
#[derive(Default)]
pub struct Hidden {
    stats: Buffer,
    hidden: Buffer,
    /// The outputs of the two branches before their layer scale.
    unscaled: [Buffer; 2],
}

/// Buffers that live for one block only.
#[derive(Default)]
pub struct BlockScratch {
    h: Buffer,
    dh: Buffer,
    pub mlp: MlpScratch,
    attention: AttentionScratch,
    pub gemm: Buffer,
}

impl Block {
    /// Whether any of its tensors is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        self.norm1.trained(grads)
            || self.qkv.trained(grads)
            || self.qk_norm.as_ref().is_some_and(|n| n.trained(grads))
            || self.delta().is_some_and(|d| [&d.conv, &d.a_log, &d.dt_bias, &d.norm].iter().any(|p| grads.wants(p)))
            || self.out.trained(grads)
            || self.norm2.trained(grads)
            || self.mlp.trained(grads)
            || self.scales.iter().any(|p| grads.wants(p))
    }

    /// Everything behind attention: x += out(att); x += mlp(norm(x)). `mid` sees x between the two.
    pub fn finish(
        &self,
        w: &Weights,
        rows: usize,
        att: &[f32],
        x: &mut [f32],
        a: &mut Hidden,
        s: &mut BlockScratch,
        mid: impl FnOnce(&[f32]),
    ) {
        let d = self.norm1.width();
        self.add_branch(0, w, att, rows, x, a);
        mid(&x[..rows * d]);
        self.norm2.forward(w, x, rows, &mut a.stats, &mut s.h);
        self.mlp.inner(w, &s.h, rows, &mut a.hidden, &mut s.mlp.act);
        self.add_branch(1, w, &s.mlp.act, rows, x, a);
    }

    /// x += the last projection of the attention (0) or of the MLP (1).
    fn add_branch(&self, i: usize, w: &Weights, input: &[f32], rows: usize, x: &mut [f32], a: &mut Hidden) {
        let linear = [&self.out, &self.mlp.down][i];
        let d = self.norm1.width();
        let Some(scale) = self.scales.get(i) else { return linear.forward_add(w, input, rows, x) };
        let y = a.unscaled[i].reserve_slice(rows * d);
        linear.forward(w, input, rows, y);
        y.chunks_exact(d).zip(x.chunks_exact_mut(d)).for_each(|(y, x)| add_products(w.vector(scale), y, x));
    }

    /// The gradient of that projection's output.
    fn branch_backward<'a>(
        &self,
        i: usize,
        w: &Weights,
        a: &Hidden,
        dx: &'a [f32],
        grads: &mut Grads,
    ) -> Cow<'a, [f32]> {
        let Some(scale) = self.scales.get(i) else { return dx.into() };
        if let Some(sum) = grads.get_mut(scale) {
            let d = sum.len();
            dx.chunks_exact(d).zip(a.unscaled[i].chunks_exact(d)).for_each(|(dx, y)| add_products(dx, y, sum));
        }
        dx.iter().zip(w.vector(scale).iter().cycle()).map(|(d, scale)| d * scale).collect()
    }

    /// x\[n, width\] ← block(x). With `save`, `a` receives what [`Block::backward`] needs.
    pub fn forward(
        &self,
        w: &Weights,
        rows: Rows,
        x: &mut [f32],
        a: &mut Activations,
        save: bool,
        s: &mut BlockScratch,
    ) {
        let n = rows.n;
        let d = self.norm1.width();
        if save {
            keep(&mut a.x_in, &x[..n * d]);
        }
        self.project(w, rows, x, &mut a.mixed, &mut s.h, save);
        self.mix(w, rows, &mut a.mixed, save, false, &mut s.attention);
        let x_mid = &mut a.x_mid;
        self.finish(w, n, &a.mixed.out, x, &mut a.mlp, s, |x| {
            if save {
                keep(x_mid, x);
            }
        });
    }

    /// [`Block::forward`] for the last block of a prefill: keys and values of all rows, but of `x` only the last row of
    /// each prefix changes.
    pub fn forward_ends(&self, w: &Weights, rows: Rows, x: &mut [f32], a: &mut Activations, s: &mut BlockScratch) {
        let d = self.norm1.width();
        let wide = self.out.n_in;
        self.project(w, rows, x, &mut a.mixed, &mut s.h, false);
        self.mix(w, rows, &mut a.mixed, false, true, &mut s.attention);
        let ends = rows.ends();
        let mut own_att = vec![0.0; ends.len() * wide];
        let mut own_x = vec![0.0; ends.len() * d];
        take_rows(&a.mixed.out, &ends, wide, &mut own_att);
        take_rows(x, &ends, d, &mut own_x);
        self.finish(w, ends.len(), &own_att, &mut own_x, &mut a.mlp, s, |_| {});
        put_rows(&own_x, &ends, d, x);
    }

    /// dx ← gradient of the block's input; gradients of trained tensors are added.
    pub fn backward(
        &self,
        w: &Weights,
        rows: Rows,
        a: &Activations,
        dx: &mut [f32],
        grads: &mut Grads,
        s: &mut BlockScratch,
    ) {
        let n = rows.n;
        s.dh.reserve(n * self.norm2.width());
        self.norm2.again(w, &a.x_mid, n, &a.mlp.stats, &mut s.h);
        let dy = self.branch_backward(1, w, &a.mlp, dx, grads);
        self.mlp.backward(w, &s.h, &a.mlp.hidden, &dy, n, &mut s.dh, grads, &mut s.mlp, &mut s.gemm);
        self.norm2.backward(w, &a.x_mid, n, &a.mlp.stats, &s.dh, dx, grads);
        let dy = self.branch_backward(0, w, &a.mlp, dx, grads);
        self.out.backward_weights(w, &a.mixed.out, &dy, n, grads, &mut s.gemm);
        self.out.backward_input(w, &dy, n, s.mlp.d_act.reserve_slice(n * self.out.n_in));
        self.mix_backward(w, rows, &a.mixed, grads, &mut s.mlp, &mut s.attention);
        self.norm1.again(w, &a.x_in, n, &a.mixed.norm_stats, &mut s.h);
        self.qkv.backward_weights(w, &s.h, &s.mlp.d_wide, n, grads, &mut s.gemm);
        self.qkv.backward_input(w, &s.mlp.d_wide, n, &mut s.dh);
        self.norm1.backward(w, &a.x_in, n, &a.mixed.norm_stats, &s.dh, dx, grads);
    }
}

/// Copies a slice into a reused buffer.
pub fn keep(to: &mut Buffer, from: &[f32]) {
    to.reserve_slice(from.len()).copy_from_slice(from);
}
