//! The LM head and the policy distribution: final norm, logits in chunks of rows, log-probs, entropy, and their
//! gradient. One function for rollout, training forward and reference scoring.

use crate::cpu::weights::{Grads, Weights};
use crate::error::EngineError;
use crate::kernels::buffer::Buffer;
use crate::kernels::softmax::{PolicyRow, finite_sum, policy_row, scaled_exp, temper};
use crate::plan::Plan;
use crate::plan::batch::{Target, TokenBatch};
use crate::policy::{BLOCKED_ODDS, Policy};
use crate::types::PackScores;
use quorum_core::footprint::LOGITS;
use std::ops::Range;

/// Buffers of the head.
#[derive(Default)]
pub struct HeadBuffers {
    x: Buffer,
    stats: Buffer,
    normed: Buffer,
    /// Logits of the current chunk; divided by the temperature in the rows that were read.
    z: Buffer,
    /// exp(z − max) of the row that was read last.
    p: Buffer,
    /// Normalisers of all rows that were scored.
    rows: Vec<PolicyRow>,
    d_normed: Buffer,
    dx: Buffer,
}

impl HeadBuffers {
    /// The policy of row `i` of the chunk, whose rows have `vocab` logits. Each row can be read once.
    pub fn read(&mut self, i: usize, vocab: usize, policy: &Policy) -> Result<Distribution<'_>, EngineError> {
        let z = &mut self.z[i * vocab..][..vocab];
        let p = self.p.reserve_slice(vocab);
        let forbidden = policy.forbidden.iter().map(|&token| (token as u32, z[token] * policy.inverse_temperature));
        let likeliest = forbidden.max_by(|(_, a), (_, b)| a.total_cmp(b));
        let row = policy_row(z, p, policy.inverse_temperature, &policy.forbidden);
        let row = row.ok_or_else(|| EngineError::NotFinite("the logits".into()))?;
        let blocked = likeliest.filter(|(_, logit)| (logit - row.max).exp() >= BLOCKED_ODDS * row.sum);
        Ok(Distribution { z, p, row, blocked: blocked.map(|(token, _)| token) })
    }
}

/// The policy at one position.
#[derive(Clone, Copy)]
pub struct Distribution<'a> {
    /// Logits / temperature, −∞ where forbidden.
    pub z: &'a [f32],
    /// exp(z − max).
    pub p: &'a [f32],
    pub row: PolicyRow,
    /// A forbidden token that would have been likely.
    pub blocked: Option<u32>,
}

impl Distribution<'_> {
    /// log p of a token, nats.
    pub fn log_prob(&self, token: usize) -> f32 {
        self.z[token] - self.row.max - self.row.ln_sum
    }
}

impl Plan {
    /// Rows of one chunk.
    pub fn chunk(&self) -> usize {
        (LOGITS / self.head.n_out).max(12)
    }

    /// Copies rows of `x` and norms them.
    fn head_norm(&self, w: &Weights, x: &[f32], rows: impl ExactSizeIterator<Item = usize>, b: &mut HeadBuffers) {
        let d = self.head.n_in;
        let n = rows.len();
        b.x.reserve(n * d);
        for (i, row) in rows.enumerate() {
            b.x[i * d..(i + 1) * d].copy_from_slice(&x[row * d..(row + 1) * d]);
        }
        self.norm.forward(w, &b.x, n, &mut b.stats, &mut b.normed);
    }

    /// Logits of some of the normed rows, into `b.z`.
    fn head_chunk(&self, w: &Weights, rows: Range<usize>, b: &mut HeadBuffers) {
        let v = self.head.n_out;
        let d = self.head.n_in;
        self.head.forward(w, &b.normed[rows.start * d..rows.end * d], rows.len(), b.z.reserve_slice(rows.len() * v));
    }

    /// `n` rows in chunks of about one size: each reads the whole matrix, however few its rows.
    fn chunks(&self, n: usize) -> impl Iterator<Item = Range<usize>> {
        let size = n.div_ceil(n.div_ceil(self.chunk()).max(1)).max(1);
        (0..n).step_by(size).map(move |from| from..n.min(from + size))
    }

    /// Logits of `n` rows of `x` (at most one chunk), for sampling by `HeadBuffers::read`.
    pub fn sampling_rows(&self, w: &Weights, x: &[f32], n: usize, b: &mut HeadBuffers) {
        self.head_norm(w, x, 0..n, b);
        self.head_chunk(w, 0..n, b);
    }

    /// Plain logits of all `n` rows \[n, vocab\]; for inspection of short inputs.
    pub fn logits(&self, w: &Weights, x: &[f32], n: usize, b: &mut HeadBuffers) -> Vec<f32> {
        self.head_norm(w, x, 0..n, b);
        let mut out = vec![0.0; n * self.head.n_out];
        self.head.forward(w, &b.normed, n, &mut out);
        out
    }

    /// Scores of the batch's targets.
    pub fn head_scores(
        &self,
        w: &Weights,
        batch: &TokenBatch,
        x: &[f32],
        policy: &Policy,
        scores: &mut [PackScores],
        b: &mut HeadBuffers,
    ) -> Result<(), EngineError> {
        self.head_norm(w, x, batch.head_rows.iter().map(|h| h.row), b);
        let n = batch.head_rows.len();
        let v = self.head.n_out;
        let allowed = (v - policy.forbidden.len()) as f32;
        b.rows.clear();
        for rows in self.chunks(n) {
            self.head_chunk(w, rows.clone(), b);
            for (i, head) in batch.head_rows[rows].iter().enumerate() {
                let all @ Distribution { row, .. } = b.read(i, v, policy)?;
                let mean = finite_sum(all.z) / allowed;
                for t in &batch.targets[head.targets.clone()] {
                    let s = &mut scores[t.pack];
                    s.logprobs[t.completion][t.at] = all.log_prob(t.token as usize);
                    s.entropy[t.completion][t.at] = row.entropy;
                    s.certainty[t.completion][t.at] = row.max + row.ln_sum - mean - allowed.ln();
                }
                b.rows.push(row);
            }
        }
        Ok(())
    }

    /// Backpropagates Σ g · logp into `dx` (only this batch's rows are touched) and the parameter gradients.
    /// `gradient(pack, completion, at)` is dL/dlogp.
    /// Follows [`Plan::head_scores`] of the same batch with the same buffers.
    pub fn head_backward(
        &self,
        w: &Weights,
        batch: &TokenBatch,
        policy: &Policy,
        gradient: &[Vec<Vec<f32>>],
        dx: &mut [f32],
        grads: &mut Grads,
        b: &mut HeadBuffers,
        s: &mut Buffer,
    ) {
        let n = batch.head_rows.len();
        let v = self.head.n_out;
        let d = self.head.n_in;
        b.d_normed.reserve(n * d);
        for rows in self.chunks(n) {
            // A single chunk still holds its logits from the scoring pass.
            let again = rows.len() < n;
            if again {
                self.head_chunk(w, rows.clone(), b);
            }
            for (at, z) in rows.clone().zip(b.z.chunks_exact_mut(v)) {
                if again {
                    temper(z, policy.inverse_temperature, &policy.forbidden);
                }
                let targets = &batch.targets[batch.head_rows[at].targets.clone()];
                let of = |t: &Target| gradient[t.pack][t.completion][t.at];
                let total: f32 = targets.iter().map(of).sum();
                scaled_exp(z, b.rows[at].max, -total * policy.inverse_temperature / b.rows[at].sum);
                for t in targets {
                    z[t.token as usize] += of(t) * policy.inverse_temperature;
                }
            }
            let dz = &b.z[..rows.len() * v];
            let states = rows.start * d..rows.end * d;
            self.head.backward_weights(w, &b.normed[states.clone()], dz, rows.len(), grads, s);
            self.head.backward_input(w, dz, rows.len(), &mut b.d_normed[states]);
        }
        b.dx.reserve_slice(n * d).fill(0.0);
        self.norm.backward(w, &b.x, n, &b.stats, &b.d_normed, &mut b.dx, grads);
        for (head, from) in batch.head_rows.iter().zip(b.dx.chunks_exact(d)) {
            dx[head.row * d..(head.row + 1) * d].copy_from_slice(from);
        }
    }
}
