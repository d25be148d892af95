//! The norm of a residual stream as a layer of the model: RMSNorm or LayerNorm, forward, again, and backward.

use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::kernels::layer_norm::{layer_norm, layer_norm_again, layer_norm_backward_input, layer_norm_backward_weight};
use crate::kernels::norm::{add_columns, rms_norm, rms_norm_again, rms_norm_backward};
use crate::plan::Norm;

impl Norm {
    /// The number of statistics saved per row.
    fn stats(&self) -> usize {
        match self {
            Self::Rms { .. } => 1,
            Self::Layer { .. } => 2,
        }
    }

    /// Whether any of its tensors is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        match self {
            Self::Rms { weight, .. } => grads.wants(weight),
            Self::Layer { weight, bias, .. } => grads.wants(weight) || grads.wants(bias),
        }
    }

    /// out ← norm(x); `stats` keeps what [`Norm::again`] and [`Norm::backward`] need. Both buffers grow as needed.
    pub fn forward(&self, w: &Weights, x: &[f32], rows: usize, stats: &mut Buffer, out: &mut Buffer) {
        let x = &x[..rows * self.width()];
        let n = rows * self.stats();
        out.reserve(x.len());
        stats.reserve(n);
        match self {
            Self::Rms { weight, zero_centred, eps } => {
                rms_norm(x, &w.gain(weight, *zero_centred), *eps, &mut stats[..n], out)
            }
            Self::Layer { weight, bias, eps } => {
                layer_norm(x, w.vector(weight), w.vector(bias), *eps, &mut stats[..n], out);
            }
        }
    }

    /// The result of [`Norm::forward`] once more, bit for bit.
    pub fn again(&self, w: &Weights, x: &[f32], rows: usize, stats: &[f32], out: &mut Buffer) {
        let x = &x[..rows * self.width()];
        out.reserve(x.len());
        match self {
            Self::Rms { weight, zero_centred, .. } => rms_norm_again(x, &w.gain(weight, *zero_centred), stats, out),
            Self::Layer { weight, bias, .. } => layer_norm_again(x, w.vector(weight), w.vector(bias), stats, out),
        }
    }

    /// dx += gradient of the input; gradients of trained tensors are added.
    pub fn backward(
        &self,
        w: &Weights,
        x: &[f32],
        rows: usize,
        stats: &[f32],
        dy: &[f32],
        dx: &mut [f32],
        grads: &mut Grads,
    ) {
        let n = rows * self.width();
        let x = &x[..n];
        let dy = &dy[..n];
        match self {
            Self::Rms { weight, zero_centred, .. } => {
                rms_norm_backward(x, &w.gain(weight, *zero_centred), stats, dy, dx, grads.get_mut(weight))
            }
            Self::Layer { weight, bias, .. } => {
                if let Some(dw) = grads.get_mut(weight) {
                    layer_norm_backward_weight(x, stats, dy, dw);
                }
                if let Some(db) = grads.get_mut(bias) {
                    add_columns(dy, db);
                }
                layer_norm_backward_input(x, w.vector(weight), stats, dy, dx);
            }
        }
    }
}
