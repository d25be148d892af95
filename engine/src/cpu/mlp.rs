//! Two linear layers with an activation between, forward and backward: the MLP of a block.
//! What comes before (a norm) and behind (a residual sum or not) belongs to the caller.

use crate::cpu::weights::{Grads, Weights};
use crate::kernels::act::{
    gelu, gelu_backward, gelu_tanh, gelu_tanh_backward, sigmoid_gate, sigmoid_gate_backward, swiglu, swiglu_backward,
};
use crate::kernels::buffer::Buffer;
use crate::plan::{Act, Mlp};

impl Act {
    /// out\[rows, n\] from the first layer's output.
    pub fn forward(self, hidden: &[f32], n: usize, out: &mut [f32]) {
        match self {
            Self::SwiGlu => swiglu(hidden, n, out),
            Self::SigmoidGate(f) => sigmoid_gate(f, hidden, out),
            Self::Gelu => gelu(hidden, out),
            Self::GeluTanh => gelu_tanh(hidden, out),
        }
    }

    /// From the first layer's output and d(out): out again, and the gradient of the first layer's output.
    pub fn backward(self, hidden: &[f32], n: usize, dout: &[f32], out: &mut [f32], dhidden: &mut [f32]) {
        match self {
            Self::SwiGlu => swiglu_backward(hidden, n, dout, out, dhidden),
            Self::SigmoidGate(f) => sigmoid_gate_backward(f, hidden, dout, out, dhidden),
            Self::GeluTanh => gelu_tanh_backward(hidden, dout, out, dhidden),
            Self::Gelu => {
                gelu(hidden, out);
                dhidden.copy_from_slice(dout);
                gelu_backward(hidden, out, dhidden);
            }
        }
    }
}

/// Buffers of a backward pass.
#[derive(Default)]
pub struct MlpScratch {
    pub act: Buffer,
    pub d_act: Buffer,
    pub d_wide: Buffer,
}

impl Mlp {
    /// Whether any of its tensors is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        self.up.trained(grads) || self.down.trained(grads)
    }

    /// `hidden` ← up(x) and `act` ← its activation, for the caller to send through `down`. Both grow as needed.
    pub fn inner(&self, w: &Weights, x: &[f32], rows: usize, hidden: &mut Buffer, act: &mut Buffer) {
        let n = rows * self.down.n_in;
        let wide = rows * self.up.n_out;
        hidden.reserve(wide);
        act.reserve(n);
        self.up.forward(w, x, rows, hidden);
        self.act.forward(&hidden[..wide], self.down.n_in, &mut act[..n]);
    }

    /// `dx` ← gradient of the input, from the input `x`, what [`Mlp::inner`] left in `hidden`, and the output's
    /// gradient `dy`.
    pub fn backward(
        &self,
        w: &Weights,
        x: &[f32],
        hidden: &[f32],
        dy: &[f32],
        rows: usize,
        dx: &mut [f32],
        grads: &mut Grads,
        s: &mut MlpScratch,
        gemm: &mut Buffer,
    ) {
        let n = rows * self.down.n_in;
        let wide = rows * self.up.n_out;
        s.act.reserve(n);
        s.d_act.reserve(n);
        s.d_wide.reserve(wide);
        self.down.backward_input(w, dy, rows, &mut s.d_act);
        let act = &mut s.act[..n];
        let d_wide = &mut s.d_wide[..wide];
        self.act.backward(&hidden[..wide], self.down.n_in, &s.d_act[..n], act, d_wide);
        self.down.backward_weights(w, &s.act, dy, rows, grads, gemm);
        self.up.backward_weights(w, x, &s.d_wide, rows, grads, gemm);
        self.up.backward_input(w, &s.d_wide, rows, dx);
    }
}
