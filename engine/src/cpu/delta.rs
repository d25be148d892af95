//! Gated DeltaNet between its projections, head by head: over packs, backward, and one step of decoding.
//! Rows of the input are q|k|v|z|b|a.

use crate::cpu::tree::Tree;
use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::kernels::delta::{Token, activate, activate_backward, add_products, advance, retreat};
use crate::kernels::exp::{exp, sigmoid};
use crate::kernels::norm::add_assign;
use crate::plan::DeltaNet;
use std::ops::Range;
use std::sync::Arc;

/// Rows of a state that go through all tokens together.
/// The backward pass recomputes and keeps only these for every token.
const STRIP: usize = 16;

/// What a layer remembers of a sequence: for each head its state, then the convolution's last inputs, newest first.
/// It is copied when first written to.
pub type Memory = Arc<[f32]>;

/// One head of v, with the heads of q and k that it reads.
struct Head {
    key_dim: usize,
    /// Of q, k and v in the input; `width` together.
    columns: [Range<usize>; 3],
    width: usize,
    /// The columns of b and a.
    gates: [usize; 2],
    /// `[kernel, width]`, for the newest token first.
    taps: Vec<f32>,
    rate: f32,
    dt_bias: f32,
}

/// A head's tokens. The first three are `[rows, width]`.
#[derive(Default)]
struct Tokens {
    inputs: Vec<f32>,
    convolved: Vec<f32>,
    qkv: Vec<f32>,
    factors: Vec<[f32; 2]>,
    /// β, the decay and its logarithm.
    gates: Vec<[f32; 3]>,
}

impl Head {
    fn at(&self, row: usize) -> Range<usize> {
        row * self.width..(row + 1) * self.width
    }

    /// Fills `t` from the rows of the input. `convolve` adds a row's convolution, given the head's inputs.
    fn read<'a>(
        &self,
        rows: impl Iterator<Item = &'a [f32]>,
        t: &mut Tokens,
        mut convolve: impl FnMut(usize, &[f32], &mut [f32]),
    ) {
        [&mut t.inputs, &mut t.convolved].into_iter().for_each(Vec::clear);
        t.gates.clear();
        for row in rows {
            self.columns.iter().for_each(|columns| t.inputs.extend_from_slice(&row[columns.clone()]));
            let a = row[self.gates[1]] + self.dt_bias;
            let log_decay = -self.rate * (a.max(0.0) + f64::from(exp(-a.abs())).ln_1p() as f32);
            t.gates.push([sigmoid(row[self.gates[0]]), exp(log_decay), log_decay]);
        }
        t.convolved.resize(t.inputs.len(), 0.0);
        t.qkv.resize(t.inputs.len(), 0.0);
        t.factors.clear();
        for (row, convolved) in t.convolved.chunks_exact_mut(self.width).enumerate() {
            convolve(row, &t.inputs, convolved);
            t.factors.push(activate(convolved, self.key_dim, &mut t.qkv[self.at(row)]));
        }
    }

    fn read_tree<'a>(&self, rows: impl Iterator<Item = &'a [f32]>, tree: &Tree, t: &mut Tokens) {
        self.read(rows, t, |row, inputs, out| {
            for (taps, from) in self.taps.chunks_exact(self.width).zip(tree.lineage(row)) {
                add_products(taps, &inputs[self.at(from)], out);
            }
        });
    }

    fn token<'a>(&self, t: &'a Tokens, row: usize, strip: &Range<usize>) -> Token<'a> {
        let (q, rest) = t.qkv[self.at(row)].split_at(self.key_dim);
        let (k, v) = rest.split_at(self.key_dim);
        let [beta, decay, _] = t.gates[row];
        Token { q, k, v: &v[strip.clone()], beta, decay }
    }

    /// From the gradient of the activated q|k|v, adds that of the input's rows, `ld` apart. Returns that of the taps.
    fn convolution_backward(&self, tree: &Tree, t: &Tokens, d_qkv: &mut [f32], dx: &mut [f32], ld: usize) -> Vec<f32> {
        let mut d_inputs = vec![0.0; d_qkv.len()];
        let mut d_taps = vec![0.0; self.taps.len()];
        for (row, d) in d_qkv.chunks_exact_mut(self.width).enumerate() {
            activate_backward(&t.convolved[self.at(row)], self.key_dim, &t.qkv[self.at(row)], t.factors[row], d);
            for (age, from) in tree.lineage(row).take(self.taps.len() / self.width).enumerate() {
                add_products(d, &self.taps[self.at(age)], &mut d_inputs[self.at(from)]);
                add_products(d, &t.inputs[self.at(from)], &mut d_taps[self.at(age)]);
            }
        }
        for (dx, d) in dx.chunks_exact_mut(ld).zip(d_inputs.chunks_exact(self.width)) {
            for (i, columns) in self.columns.iter().enumerate() {
                add_assign(&mut dx[columns.clone()], &d[i * self.key_dim..][..columns.len()]);
            }
        }
        d_taps
    }
}

impl DeltaNet {
    /// Columns of q|k|v.
    pub fn channels(&self) -> usize {
        2 * self.heads.kv_heads * self.key_dim + self.heads.heads * self.heads.hd
    }

    /// Columns of the input and of the output.
    fn widths(&self) -> (usize, usize) {
        let out = self.heads.heads * self.heads.hd;
        (self.channels() + out + 2 * self.heads.heads, out)
    }

    fn kernel(&self) -> usize {
        self.conv.len() / self.channels()
    }

    /// A head's state and inputs in a [`Memory`].
    fn remembered<'a>(&self, memory: &'a mut Memory, h: usize) -> (&'a mut [f32], &'a mut [f32]) {
        let size = memory.len() / self.heads.heads;
        Arc::make_mut(memory)[h * size..][..size].split_at_mut(self.heads.hd * self.key_dim)
    }

    fn strips(&self) -> impl Iterator<Item = Range<usize>> {
        (0..self.heads.hd).step_by(STRIP).map(|from| from..self.heads.hd.min(from + STRIP))
    }

    /// Where each of a head's taps is in the convolution's weight.
    fn tap_offsets(&self, columns: &[Range<usize>; 3]) -> impl Iterator<Item = usize> {
        let kernel = self.kernel();
        (0..kernel).rev().flat_map(move |tap| columns.iter().cloned().flatten().map(move |c| c * kernel + tap))
    }

    fn head(&self, w: &Weights, h: usize) -> Head {
        let heads = self.heads.heads;
        let keys = self.heads.kv_heads;
        let dk = self.key_dim;
        let dv = self.heads.hd;
        let key = h / (heads / keys);
        let b = self.channels() + heads * dv + h;
        let conv = w.vector(&self.conv);
        let columns = [(key * dk, dk), ((keys + key) * dk, dk), (2 * keys * dk + h * dv, dv)].map(|(at, n)| at..at + n);
        let taps = self.tap_offsets(&columns).map(|at| conv[at]).collect();
        let rate = exp(w.vector(&self.a_log)[h]);
        let dt_bias = w.vector(&self.dt_bias)[h];
        Head { key_dim: dk, columns, width: 2 * dk + dv, gates: [b, b + heads], taps, rate, dt_bias }
    }

    /// Writes the heads' outputs, before their norm. Returns the memory after each of the rows `ends`, which ascend.
    pub fn forward(&self, w: &Weights, tree: &Tree, x: &[f32], ends: &[usize], out: &mut [f32]) -> Vec<Memory> {
        let (ld, ldo) = self.widths();
        let dk = self.key_dim;
        let dv = self.heads.hd;
        let mut t = Tokens::default();
        let size = self.heads.heads * (dv * dk + (self.kernel() - 1) * (2 * dk + dv));
        let mut memories: Vec<Memory> = ends.iter().map(|_| std::iter::repeat_n(0.0, size).collect()).collect();
        for h in 0..self.heads.heads {
            let head = self.head(w, h);
            head.read_tree(x.chunks_exact(ld), tree, &mut t);
            for strip in self.strips() {
                tree.forward(strip.len() * dk, |row, state| {
                    advance(head.token(&t, row, &strip), state, &mut out[row * ldo + h * dv..][strip.clone()]);
                    if let Ok(i) = ends.binary_search(&row) {
                        self.remembered(&mut memories[i], h).0[strip.start * dk..strip.end * dk].copy_from_slice(state);
                    }
                });
            }
            for (memory, &end) in memories.iter_mut().zip(ends) {
                for (to, from) in self.remembered(memory, h).1.chunks_exact_mut(head.width).zip(tree.lineage(end)) {
                    to.copy_from_slice(&t.inputs[head.at(from)]);
                }
            }
        }
        memories
    }

    /// [`Self::forward`] for one more token of each sequence.
    pub fn step(&self, w: &Weights, x: &[f32], memories: &mut [Memory], out: &mut [f32]) {
        let (ld, ldo) = self.widths();
        let dv = self.heads.hd;
        let mut t = Tokens::default();
        for h in 0..self.heads.heads {
            let head = self.head(w, h);
            head.read(x.chunks_exact(ld).take(memories.len()), &mut t, |row, inputs, out| {
                let earlier = self.remembered(&mut memories[row], h).1;
                let window = [&inputs[head.at(row)], &*earlier].concat();
                for (taps, input) in head.taps.chunks_exact(head.width).zip(window.chunks_exact(head.width)) {
                    add_products(taps, input, out);
                }
                earlier.copy_from_slice(&window[..window.len() - head.width]);
            });
            for (row, memory) in memories.iter_mut().enumerate() {
                advance(
                    head.token(&t, row, &(0..dv)),
                    self.remembered(memory, h).0,
                    &mut out[row * ldo + h * dv..][..dv],
                );
            }
        }
    }

    /// Adds the gradient of q, k, v, b and a to `dx`, and those of trained tensors.
    pub fn backward(
        &self,
        w: &Weights,
        tree: &Tree,
        x: &[f32],
        d_out: &[f32],
        dx: &mut [f32],
        grads: &mut Grads,
        scratch: &mut Buffer,
    ) {
        let (ld, ldo) = self.widths();
        let dk = self.key_dim;
        let mut t = Tokens::default();
        let n = x.len() / ld;
        for h in 0..self.heads.heads {
            let head = self.head(w, h);
            head.read_tree(x.chunks_exact(ld), tree, &mut t);
            let mut d_qkv = vec![0.0; t.qkv.len()];
            let mut d_gates = vec![[0.0f32; 2]; n];
            for strip in self.strips() {
                let size = strip.len() * dk;
                let before = scratch.reserve_slice(n * size);
                tree.forward(size, |row, state| {
                    before[row * size..][..size].copy_from_slice(state);
                    advance(head.token(&t, row, &strip), state, &mut [0.0; STRIP]);
                });
                tree.backward(size, |row, d_state| {
                    let (d_qk, dv) = d_qkv[head.at(row)].split_at_mut(2 * dk);
                    let token = head.token(&t, row, &strip);
                    let d_out = &d_out[row * ldo + h * self.heads.hd + strip.start..];
                    let own = retreat(token, &before[row * size..], d_out, d_state, d_qk, &mut dv[strip.clone()]);
                    d_gates[row] = [0, 1].map(|i| d_gates[row][i] + own[i]);
                });
            }
            let mut d_a_log = 0.0;
            let mut d_dt_bias = 0.0;
            for (row, ([d_beta, d_decay], [beta, decay, log_decay])) in d_gates.iter().zip(&t.gates).enumerate() {
                let [b, a] = head.gates.map(|column| row * ld + column);
                dx[b] = d_beta * beta * (1.0 - beta);
                dx[a] = -d_decay * decay * head.rate * sigmoid(x[a] + head.dt_bias);
                d_a_log += d_decay * decay * log_decay;
                d_dt_bias += dx[a];
            }
            for (param, d) in [(&self.a_log, d_a_log), (&self.dt_bias, d_dt_bias)] {
                grads.get_mut(param).into_iter().for_each(|sum| sum[h] += d);
            }
            let d_taps = head.convolution_backward(tree, &t, &mut d_qkv, dx, ld);
            if let Some(sum) = grads.get_mut(&self.conv) {
                self.tap_offsets(&head.columns).zip(d_taps).for_each(|(at, d)| sum[at] += d);
            }
        }
    }
}
