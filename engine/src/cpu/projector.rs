//! A projector, forward and backward: the states of merge² neighbouring patches become one row of the decoder's width.

use crate::cpu::block::{BlockScratch, keep};
use crate::cpu::mlp::MlpScratch;
use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::kernels::norm::add_assign;
use crate::plan::{Projector, Step};

/// Buffers of one projector, saved for the backward pass.
#[derive(Default)]
pub struct ProjectorBuffers {
    /// The input of each step, then the output of the last.
    stages: Vec<StageBuffers>,
    /// Merged tokens in raster order \[units, out_hidden\]; on the way back, their gradient.
    pub out: Buffer,
}

#[derive(Default)]
struct StageBuffers {
    values: Buffer,
    len: usize,
    /// Of the norm that reads the values.
    stats: Buffer,
}

impl Step {
    /// Whether any of its tensors is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        match self {
            Self::Norm(norm) => norm.trained(grads),
            Self::Linear(linear) => linear.trained(grads),
            Self::Act(_) => false,
        }
    }

    fn forward(&self, w: &Weights, from: &mut StageBuffers, to: &mut StageBuffers) {
        let x = &from.values[..from.len];
        let n = from.len;
        to.len = n;
        match self {
            Self::Norm(norm) => norm.forward(w, x, n / norm.width(), &mut from.stats, &mut to.values),
            Self::Linear(linear) => {
                to.len = n / linear.n_in * linear.n_out;
                linear.forward(w, x, n / linear.n_in, to.values.reserve_slice(to.len));
            }
            Self::Act(act) => act.forward(x, n, to.values.reserve_slice(n)),
        }
    }

    /// dx += gradient of the input.
    fn backward(
        &self,
        w: &Weights,
        from: &StageBuffers,
        dy: &[f32],
        dx: &mut [f32],
        grads: &mut Grads,
        s: &mut Buffer,
    ) {
        let x = &from.values[..from.len];
        let n = from.len;
        match self {
            Self::Norm(norm) => return norm.backward(w, x, n / norm.width(), &from.stats, dy, dx, grads),
            Self::Linear(linear) => {
                linear.backward_weights(w, x, dy, n / linear.n_in, grads, s);
                linear.backward_input(w, dy, n / linear.n_in, s.reserve_slice(n));
            }
            Self::Act(act) => {
                let (own, again) = s.reserve_slice(2 * n).split_at_mut(n);
                act.backward(x, n, &dy[..n], again, own);
            }
        }
        add_assign(dx, &s[..n]);
    }
}

impl Projector {
    /// `b.out` ← merged tokens of the states `x`; unit i of the states is row `raster[i]` of `b.out`.
    pub fn forward(&self, w: &Weights, x: &[f32], raster: &[usize], b: &mut ProjectorBuffers) {
        b.stages.resize_with(self.steps.len() + 1, StageBuffers::default);
        let (Some((mut from, later)), false) = (b.stages.split_first_mut(), raster.is_empty()) else { return };
        keep(&mut from.values, x);
        from.len = x.len();
        for (step, to) in self.steps.iter().zip(later) {
            step.forward(w, from, to);
            from = to;
        }
        put_rows(&from.values, raster, from.len / raster.len(), b.out.reserve_slice(from.len));
    }

    /// dx += gradient of the states, from that of the merged tokens in `b.out`; gradients of trained tensors are added.
    pub fn backward(
        &self,
        w: &Weights,
        raster: &[usize],
        b: &ProjectorBuffers,
        dx: &mut [f32],
        grads: &mut Grads,
        s: &mut BlockScratch,
    ) {
        let MlpScratch { act: scratch, d_act, d_wide } = &mut s.mlp;
        let mut dy = d_act;
        let mut below = d_wide;
        let n = b.stages[self.steps.len()].len;
        take_rows(&b.out, raster, n / raster.len(), dy.reserve_slice(n));
        for (step, from) in self.steps.iter().zip(&b.stages).skip(1).rev() {
            below.reserve_slice(from.len).fill(0.0);
            step.backward(w, from, dy, &mut below[..from.len], grads, scratch);
            std::mem::swap(&mut dy, &mut below);
        }
        self.steps[0].backward(w, &b.stages[0], dy, dx, grads, scratch);
    }
}

/// x\[row\] += token for each row: states fed from merged tokens.
pub fn add_rows(tokens: &[f32], rows: &[usize], width: usize, x: &mut [f32]) {
    for (token, &row) in tokens.chunks_exact(width).zip(rows) {
        add_assign(&mut x[row * width..(row + 1) * width], token);
    }
}

/// token ← x\[row\] for each row.
pub fn take_rows(x: &[f32], rows: &[usize], width: usize, tokens: &mut [f32]) {
    for (token, &row) in tokens.chunks_exact_mut(width).zip(rows) {
        token.copy_from_slice(&x[row * width..(row + 1) * width]);
    }
}

/// x\[row\] ← token for each row.
pub fn put_rows(tokens: &[f32], rows: &[usize], width: usize, x: &mut [f32]) {
    for (token, &row) in tokens.chunks_exact(width).zip(rows) {
        x[row * width..(row + 1) * width].copy_from_slice(token);
    }
}
