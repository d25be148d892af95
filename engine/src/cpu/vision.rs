//! The vision tower of all families: patch embedding, learned positions (if any), blocks, projectors.
//! Forward and explicit backward. What differs between families is in the plan and in the rows.

use crate::cpu::block::{BlockScratch, Rows};
use crate::cpu::projector::ProjectorBuffers;
use crate::cpu::tape::{Keep, Tape};
use crate::cpu::weights::{Grads, Weights};
use crate::error::EngineError;
use crate::kernels::buffer::Buffer;
use crate::kernels::norm::add_assign;
use crate::kernels::threads;
use crate::plan::vision_rows::VisionRows;
use crate::plan::{Plan, VisionPlan};
use crate::schedule::side_by_side;
use quorum_model::EncodedImage;
use std::sync::Mutex;

/// Buffers of the tower; what the backward pass needs stays in them.
#[derive(Default)]
pub struct VisionBuffers {
    patches: Buffer,
    tape: Tape,
    /// States in the order of the rows; after the forward pass, the last block's output.
    pub x: Buffer,
    position: Buffer,
    pub main: ProjectorBuffers,
    /// One for each deepstack projector.
    pub deep: Vec<ProjectorBuffers>,
    dx: Buffer,
}

impl VisionBuffers {
    /// The output of the main projector, then those of the deepstack ones.
    pub fn outputs(&mut self) -> impl Iterator<Item = &mut Buffer> {
        std::iter::once(&mut self.main).chain(&mut self.deep).map(|projector| &mut projector.out)
    }
}

impl Plan {
    /// Fills the projectors' outputs with the tokens of all images.
    /// Returns the rows for a backward pass, unless the tower is frozen.
    pub fn see(
        &self,
        w: &Weights,
        images: &[&EncodedImage],
        b: &mut VisionBuffers,
        keep: Keep,
        s: &mut BlockScratch,
    ) -> Result<Option<VisionRows>, EngineError> {
        let (Some(v), false) = (&self.vision, images.is_empty()) else { return Ok(None) };
        let run = |images: &[&EncodedImage], b: &mut VisionBuffers, s: &mut BlockScratch| {
            VisionRows::new(v, images).inspect(|rows| v.forward(w, rows, images, b, keep, s, &mut |_, _| {}))
        };
        let Some(frozen) = &self.frozen_tower else { return run(images, b, s).map(Some) };
        let one = |image: &EncodedImage, b: &mut VisionBuffers, s: &mut BlockScratch| {
            let n = run(&[image], b, s)?.units() * self.hidden();
            Ok(b.outputs().flat_map(|out| &out[..n]).copied().collect())
        };
        let own = Mutex::new((&mut *b, s));
        let outputs = frozen.outputs(images, |missing| {
            side_by_side(threads::allowed(), missing.len(), |i| match own.try_lock().as_deref_mut() {
                Ok((b, s)) => one(missing[i], b, s),
                Err(_) => w.workspaces.with(|ws| one(missing[i], &mut ws.vision, &mut ws.scratch)),
            })
        })?;
        b.deep.resize_with(v.deepstack.len(), ProjectorBuffers::default);
        b.outputs().zip(outputs).for_each(|(to, from)| to.reserve_slice(from.len()).copy_from_slice(&from));
        Ok(None)
    }
}

impl VisionRows {
    /// (patch, its row) wherever a class token has moved it.
    fn moved(&self) -> impl DoubleEndedIterator<Item = (usize, usize)> {
        self.patch_rows.iter().copied().enumerate().filter(|(patch, row)| patch != row)
    }

    /// Spreads the patches at the start of `x` to their rows, and writes `token` into the others.
    fn insert_class(&self, token: &[f32], x: &mut [f32]) {
        let d = token.len();
        self.moved().rev().for_each(|(patch, row)| x.copy_within(patch * d..(patch + 1) * d, row * d));
        self.class_rows.iter().for_each(|row| x[row * d..][..d].copy_from_slice(token));
    }

    /// The reverse.
    fn drop_class(&self, d: usize, x: &mut [f32]) {
        self.moved().for_each(|(patch, row)| x.copy_within(row * d..(row + 1) * d, patch * d));
    }
}

/// Stages of the tower, for whoever watches a forward pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Patch embedding, before positions are added.
    Patches,
    /// Output of a block.
    Block,
}

impl VisionPlan {
    /// Whether any of its tensors is trained.
    pub fn trained(&self, grads: &Grads) -> bool {
        self.patch.trained(grads)
            || self.positions.iter().chain(&self.class_token).any(|p| grads.wants(p))
            || self.blocks.iter().any(|b| b.trained(grads))
            || self.steps().any(|step| step.trained(grads))
    }

    pub fn rows<'a>(&self, r: &'a VisionRows, block: usize) -> Rows<'a> {
        let packs = if self.config.full_attention_blocks.contains(&block) { &r.full } else { &r.windows };
        Rows { n: r.n, packs, cos: &r.cos, sin: &r.sin }
    }

    /// Fills the projectors' outputs with the merged tokens of all images. `keep` selects what is saved of each block.
    pub fn forward(
        &self,
        w: &Weights,
        r: &VisionRows,
        images: &[&EncodedImage],
        b: &mut VisionBuffers,
        keep: Keep,
        s: &mut BlockScratch,
        watch: &mut dyn FnMut(Stage, &[f32]),
    ) {
        let d = self.config.hidden_size;
        let patches = r.source.len();
        self.embed(w, r, images, b, watch);
        b.deep.resize_with(self.deepstack.len(), ProjectorBuffers::default);
        for (i, block) in self.blocks.iter().enumerate() {
            b.tape.forward(i, block, w, self.rows(r, i), &mut b.x, keep, s);
            watch(Stage::Block, &b.x[..r.n * d]);
            for ((at, projector), deep) in self.deepstack.iter().zip(&mut b.deep) {
                if *at == i {
                    projector.forward(w, &b.x[..r.n * d], &r.unit, deep);
                }
            }
        }
        r.drop_class(d, &mut b.x);
        self.projector.forward(w, &b.x[..patches * d], &r.unit, &mut b.main);
    }

    /// `b.x` ← the input of the first block.
    pub fn embed(
        &self,
        w: &Weights,
        r: &VisionRows,
        images: &[&EncodedImage],
        b: &mut VisionBuffers,
        watch: &mut dyn FnMut(Stage, &[f32]),
    ) {
        let d = self.config.hidden_size;
        let dim = self.patch.n_in;
        let patches = r.source.len();
        r.gather(images, dim, b.patches.reserve_slice(patches * dim));
        b.x.reserve(r.n * d);
        self.patch.forward(w, &b.patches[..patches * dim], patches, &mut b.x);
        watch(Stage::Patches, &b.x[..patches * d]);
        if let Some(token) = &self.class_token {
            r.insert_class(w.vector(token), &mut b.x);
        }
        self.add_positions(w, r, b);
    }

    /// x += Σ weight · table row over each patch's taps, the sum taken first.
    fn add_positions(&self, w: &Weights, r: &VisionRows, b: &mut VisionBuffers) {
        let Some(table) = &self.positions else { return };
        let d = self.config.hidden_size;
        let (sum, row) = b.position.reserve_slice(2 * d).split_at_mut(d);
        for (x, taps) in b.x.chunks_exact_mut(d).zip(&r.taps) {
            sum.fill(0.0);
            for &(at, weight) in taps {
                w.copy_row(table, at, row);
                sum.iter_mut().zip(&*row).for_each(|(s, v)| *s += v * weight);
            }
            x.iter_mut().zip(&*sum).for_each(|(x, s)| *x += s);
        }
    }

    /// Adds the tower's gradients, the projectors' buffers holding the gradients of the merged tokens.
    /// Follows [`VisionPlan::forward`] on the same rows, which must have saved activations.
    pub fn backward(
        &self,
        w: &Weights,
        r: &VisionRows,
        b: &mut VisionBuffers,
        grads: &mut Grads,
        s: &mut BlockScratch,
    ) {
        let d = self.config.hidden_size;
        let dx = b.dx.reserve_slice(r.n * d);
        dx.fill(0.0);
        self.projector.backward(w, &r.unit, &b.main, dx, grads, s);
        r.insert_class(&vec![0.0; d], dx);
        for (i, block) in self.blocks.iter().enumerate().rev() {
            for ((at, projector), deep) in self.deepstack.iter().zip(&mut b.deep) {
                if *at == i {
                    projector.backward(w, &r.unit, deep, dx, grads, s);
                }
            }
            b.tape.backward(i, block, w, self.rows(r, i), dx, grads, s);
        }
        if let Some(table) = self.positions.as_ref().and_then(|p| grads.get_mut(p)) {
            for (dx, taps) in dx.chunks_exact(d).zip(&r.taps) {
                for &(at, weight) in taps {
                    table[at * d..(at + 1) * d].iter_mut().zip(dx).for_each(|(t, g)| *t += weight * g);
                }
            }
        }
        if let Some(sum) = self.class_token.as_ref().and_then(|p| grads.get_mut(p)) {
            r.class_rows.iter().for_each(|row| add_assign(sum, &dx[row * d..][..d]));
        }
        r.drop_class(d, dx);
        self.patch.backward_weights(w, &b.patches, dx, r.source.len(), grads, &mut s.gemm);
    }
}
