//! One step of decoding: the next token of each of some rows, whatever their prompts and however far each has come.

use crate::cpu::block::{BlockScratch, Hidden, Projected};
use crate::cpu::head::{HeadBuffers, Policy, log_prob};
use crate::cpu::kv::{OwnKv, PrefixKv};
use crate::cpu::weights::Weights;
use crate::error::EngineError;
use crate::kernels::attention::attend_step;
use crate::kernels::gemm::grow;
use crate::plan::Plan;
use crate::plan::rope_table::RopeTable;
use crate::response::Row;
use crate::sampling::{DrawRow, DrawScratch, draw};
use quorum_core::types::Sampling;
use std::sync::Arc;

/// What the rows of a prompt share.
pub struct Prefix {
    pub kv: PrefixKv,
    /// Position of the first token of a response.
    pub next_position: i32,
    /// Covers the longest response.
    pub rope: Arc<RopeTable>,
    pub sampling: Sampling,
    pub policy: Policy,
    pub stop: Vec<u32>,
}

impl Prefix {
    /// Draws a token from row `k` of the head's buffers and books it.
    pub fn draw(&self, plan: &Plan, row: &mut Row, k: usize, head: &HeadBuffers, scratch: &mut DrawScratch) {
        let v = plan.head.n_out;
        let (z, p, policy) = (&head.z[k * v..(k + 1) * v], &head.p[k * v..(k + 1) * v], &head.rows[k]);
        let from = DrawRow { z, p, max: policy.max, inverse_temperature: self.policy.inverse_temperature };
        let token = draw(from, &self.sampling, || row.uniform(), scratch);
        row.push(&self.stop, &self.sampling, token as u32, log_prob(z[token], policy));
    }
}

/// A response that has not ended. Those of one prompt are equally long.
pub struct Living<'a> {
    pub prefix: &'a Prefix,
    pub row: &'a mut Row,
    pub kv: &'a mut OwnKv,
}

/// Buffers of one thread.
#[derive(Default)]
pub struct Step {
    x: Vec<f32>,
    h: Vec<f32>,
    projected: Projected,
    att: Vec<f32>,
    hidden: Hidden,
    block: BlockScratch,
    scores: Vec<f32>,
    cos: Vec<f32>,
    sin: Vec<f32>,
    draw: DrawScratch,
}

impl Step {
    /// Gives every row its next token.
    pub fn run(
        &mut self,
        plan: &Plan,
        w: &Weights,
        rows: &mut [Living],
        head: &mut HeadBuffers,
    ) -> Result<(), EngineError> {
        self.forward(plan, w, rows);
        let (d, mut at) = (plan.hidden(), 0);
        let alike = rows.chunk_by_mut(|a, b| a.prefix.policy == b.prefix.policy);
        for part in alike.flat_map(|rows| rows.chunks_mut(plan.chunk())) {
            let n = part.len();
            plan.policy_rows(w, &self.x[at * d..(at + n) * d], n, &part[0].prefix.policy, head)?;
            for (k, living) in part.iter_mut().enumerate() {
                living.prefix.draw(plan, living.row, k, head, &mut self.draw);
            }
            at += n;
        }
        Ok(())
    }

    /// Hidden states of the newest token of every row, into `self.x`.
    fn forward(&mut self, plan: &Plan, w: &Weights, rows: &mut [Living]) {
        let (n, d) = (rows.len(), plan.hidden());
        let ids: Vec<u32> = rows.iter().filter_map(|l| l.row.tokens.last().copied()).collect();
        grow(&mut self.x, n * d);
        plan.embed_tokens(w, &ids, &mut self.x[..n * d]);
        self.cos.clear();
        self.sin.clear();
        for Living { prefix, kv, .. } in rows.iter_mut() {
            let position = prefix.next_position + kv.push() as i32;
            prefix.rope.extend([position; 3], &mut self.cos, &mut self.sin);
        }
        for (layer, block) in plan.blocks.iter().enumerate() {
            let (ld, ldo) = (block.qkv.n_out, block.out.n_in);
            block.project(w, n, &self.cos, &self.sin, &self.x, &mut self.projected, &mut self.h, false);
            let qkv = &self.projected.qkv;
            for (living, qkv) in rows.iter_mut().zip(qkv.chunks_exact(ld)) {
                living.kv.set(layer, qkv);
            }
            grow(&mut self.att, n * ldo);
            let mut at = 0;
            for part in rows.chunk_by(|a, b| std::ptr::eq(a.prefix, b.prefix)) {
                attend_step(
                    &qkv[at * ld..],
                    ld,
                    part.len(),
                    block.heads,
                    |g| part[0].prefix.kv.segment(block.heads, layer, g),
                    |r, g| part[r].kv.segment(layer, g),
                    &mut self.scores,
                    &mut self.att[at * ldo..],
                    ldo,
                );
                at += part.len();
            }
            block.finish(w, n, &self.att, &mut self.x[..n * d], &mut self.hidden, &mut self.block, |_| {});
        }
    }
}
