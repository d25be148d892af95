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
    /// Room for one position embedding and one row of the table that it is interpolated from.
    position: Buffer,
    pub main: ProjectorBuffers,
    /// One for each deepstack projector.
    pub deep: Vec<ProjectorBuffers>,
    /// The gradient of `x`.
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
        weights: &Weights,
        images: &[&EncodedImage],
        buffers: &mut VisionBuffers,
        keep: Keep,
        scratch: &mut BlockScratch,
    ) -> Result<Option<VisionRows>, EngineError> {
        let Some(tower) = &self.vision else { return Ok(None) };
        if images.is_empty() {
            return Ok(None);
        }
        let Some(frozen) = &self.frozen_tower else {
            let rows = tower.encode(weights, images, buffers, keep, scratch)?;
            return Ok(Some(rows));
        };

        let mut outputs = vec![Vec::new(); 1 + tower.deepstack.len()];
        for alike in images.chunk_by(|a, b| a.needs_full_precision == b.needs_full_precision) {
            let (tower, frozen) = match &self.full_precision_tower {
                Some(full) if alike[0].needs_full_precision => (&full.vision, &full.frozen),
                _ => (tower, &**frozen),
            };
            let encode =
                |uncached: &[&EncodedImage]| self.encode_each(tower, weights, uncached, buffers, keep, scratch);
            for (all, tokens) in outputs.iter_mut().zip(frozen.outputs(alike, encode)?) {
                all.extend(tokens);
            }
        }
        buffers.deep.resize_with(tower.deepstack.len(), ProjectorBuffers::default);
        for (buffer, tokens) in buffers.outputs().zip(outputs) {
            buffer.reserve_slice(tokens.len()).copy_from_slice(&tokens);
        }
        Ok(None)
    }

    /// Runs the tower on each image by itself, in parallel. Returns each image's tokens, one projector after another.
    fn encode_each(
        &self,
        tower: &VisionPlan,
        weights: &Weights,
        images: &[&EncodedImage],
        buffers: &mut VisionBuffers,
        keep: Keep,
        scratch: &mut BlockScratch,
    ) -> Result<Vec<Vec<f32>>, EngineError> {
        let encode_one = |image: &EncodedImage, buffers: &mut VisionBuffers, scratch: &mut BlockScratch| {
            let rows = tower.encode(weights, &[image], buffers, keep, scratch)?;
            let output_len = rows.units() * self.hidden();
            Ok(buffers.outputs().flat_map(|output| &output[..output_len]).copied().collect())
        };
        // One thread at a time works in the caller's buffers. The others borrow a workspace instead of waiting.
        let callers_buffers = Mutex::new((buffers, scratch));
        side_by_side(threads::allowed(), images.len(), |index| {
            let image = images[index];
            match callers_buffers.try_lock().as_deref_mut() {
                Ok((buffers, scratch)) => encode_one(image, buffers, scratch),
                Err(_) => weights.workspaces.with(|spare| encode_one(image, &mut spare.vision, &mut spare.scratch)),
            }
        })
    }
}

impl VisionRows {
    /// Yields `(patch, row)` for each patch that class tokens have pushed to a later row.
    fn moved_patches(&self) -> impl DoubleEndedIterator<Item = (usize, usize)> {
        self.patch_rows.iter().copied().enumerate().filter(|(patch, row)| patch != row)
    }

    /// Spreads the patches at the start of `x` to their rows, and writes `token` into the rows of class tokens.
    fn insert_class(&self, token: &[f32], x: &mut [f32]) {
        let width = token.len();
        // The last patch goes first, so that none is overwritten before it has moved.
        for (patch, row) in self.moved_patches().rev() {
            x.copy_within(patch * width..(patch + 1) * width, row * width);
        }
        for row in &self.class_rows {
            x[row * width..][..width].copy_from_slice(token);
        }
    }

    /// Undoes [`Self::insert_class`] by moving the patches back together at the start of `x`.
    fn drop_class(&self, width: usize, x: &mut [f32]) {
        for (patch, row) in self.moved_patches() {
            x.copy_within(row * width..(row + 1) * width, patch * width);
        }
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
            || self.positions.iter().chain(&self.class_token).any(|param| grads.wants(param))
            || self.blocks.iter().any(|block| block.trained(grads))
            || self.steps().any(|step| step.trained(grads))
    }

    /// The rows as `block` sees them: it attends either over whole images or within windows.
    pub fn rows<'a>(&self, rows: &'a VisionRows, block: usize) -> Rows<'a> {
        let packs = if self.config.full_attention_blocks.contains(&block) { &rows.full } else { &rows.windows };
        Rows { n: rows.n, packs, cos: &rows.cos, sin: &rows.sin }
    }

    /// Lays out the rows of `images` and runs [`Self::forward`] on them without a watcher.
    fn encode(
        &self,
        weights: &Weights,
        images: &[&EncodedImage],
        buffers: &mut VisionBuffers,
        keep: Keep,
        scratch: &mut BlockScratch,
    ) -> Result<VisionRows, EngineError> {
        let rows = VisionRows::new(self, images)?;
        self.forward(weights, &rows, images, buffers, keep, scratch, &mut |_, _| {});
        Ok(rows)
    }

    /// Fills the projectors' outputs with the merged tokens of all images. `keep` selects what is saved of each block.
    pub fn forward(
        &self,
        weights: &Weights,
        rows: &VisionRows,
        images: &[&EncodedImage],
        buffers: &mut VisionBuffers,
        keep: Keep,
        scratch: &mut BlockScratch,
        watch: &mut dyn FnMut(Stage, &[f32]),
    ) {
        let width = self.config.hidden_size;
        let patches = rows.source.len();
        self.embed(weights, rows, images, buffers, watch);
        buffers.deep.resize_with(self.deepstack.len(), ProjectorBuffers::default);
        for (index, block) in self.blocks.iter().enumerate() {
            buffers.tape.forward(index, block, weights, self.rows(rows, index), &mut buffers.x, keep, scratch);
            let states = &buffers.x[..rows.n * width];
            watch(Stage::Block, states);
            for ((after_block, projector), deep) in self.deepstack.iter().zip(&mut buffers.deep) {
                if *after_block == index {
                    projector.forward(weights, states, &rows.unit, deep);
                }
            }
        }
        rows.drop_class(width, &mut buffers.x);
        self.projector.forward(weights, &buffers.x[..patches * width], &rows.unit, &mut buffers.main);
    }

    /// Writes the input of the first block to `buffers.x`.
    pub fn embed(
        &self,
        weights: &Weights,
        rows: &VisionRows,
        images: &[&EncodedImage],
        buffers: &mut VisionBuffers,
        watch: &mut dyn FnMut(Stage, &[f32]),
    ) {
        let width = self.config.hidden_size;
        let patch_dim = self.patch.n_in;
        let patches = rows.source.len();
        rows.gather(images, patch_dim, buffers.patches.reserve_slice(patches * patch_dim));
        buffers.x.reserve(rows.n * width);
        self.patch.forward(weights, &buffers.patches[..patches * patch_dim], patches, &mut buffers.x);
        watch(Stage::Patches, &buffers.x[..patches * width]);
        if let Some(token) = &self.class_token {
            rows.insert_class(weights.vector(token), &mut buffers.x);
        }
        self.add_positions(weights, rows, buffers);
    }

    /// Adds each row's position embedding to `buffers.x`. It is a weighted sum of a few rows of the learned table, the
    /// row's taps. The sum is completed before it is added, because the order affects rounding.
    fn add_positions(&self, weights: &Weights, rows: &VisionRows, buffers: &mut VisionBuffers) {
        let Some(table) = &self.positions else { return };
        let width = self.config.hidden_size;
        let (position, table_row) = buffers.position.reserve_slice(2 * width).split_at_mut(width);
        for (state, taps) in buffers.x.chunks_exact_mut(width).zip(&rows.taps) {
            position.fill(0.0);
            for &(table_index, share) in taps {
                weights.copy_row(table, table_index, table_row);
                add_scaled(position, table_row, share);
            }
            add_assign(state, position);
        }
    }

    /// Adds the tower's gradients to `grads`. The projectors' buffers must hold the gradients of the merged tokens.
    /// Follows [`VisionPlan::forward`] on the same rows, which must have saved activations.
    pub fn backward(
        &self,
        weights: &Weights,
        rows: &VisionRows,
        buffers: &mut VisionBuffers,
        grads: &mut Grads,
        scratch: &mut BlockScratch,
    ) {
        let width = self.config.hidden_size;
        let dx = buffers.dx.reserve_slice(rows.n * width);
        dx.fill(0.0);
        self.projector.backward(weights, &rows.unit, &buffers.main, dx, grads, scratch);
        // The main projector does not read the class tokens, so their gradient starts at zero.
        rows.insert_class(&vec![0.0; width], dx);
        for (index, block) in self.blocks.iter().enumerate().rev() {
            for ((after_block, projector), deep) in self.deepstack.iter().zip(&mut buffers.deep) {
                if *after_block == index {
                    projector.backward(weights, &rows.unit, deep, dx, grads, scratch);
                }
            }
            buffers.tape.backward(index, block, weights, self.rows(rows, index), dx, grads, scratch);
        }
        self.add_position_grads(rows, dx, grads);
        self.add_class_token_grad(rows, dx, grads);
        rows.drop_class(width, dx);
        self.patch.backward_weights(weights, &buffers.patches, dx, rows.source.len(), grads, &mut scratch.gemm);
    }

    fn add_position_grads(&self, rows: &VisionRows, dx: &[f32], grads: &mut Grads) {
        let Some(table) = &self.positions else { return };
        let Some(d_table) = grads.get_mut(table) else { return };
        let width = self.config.hidden_size;
        for (d_state, taps) in dx.chunks_exact(width).zip(&rows.taps) {
            for &(table_index, share) in taps {
                add_scaled(&mut d_table[table_index * width..][..width], d_state, share);
            }
        }
    }

    fn add_class_token_grad(&self, rows: &VisionRows, dx: &[f32], grads: &mut Grads) {
        let Some(token) = &self.class_token else { return };
        let Some(d_token) = grads.get_mut(token) else { return };
        let width = self.config.hidden_size;
        for row in &rows.class_rows {
            add_assign(d_token, &dx[row * width..][..width]);
        }
    }
}

/// sums += values · scale, with each product rounded before it is added.
#[inline]
fn add_scaled(sums: &mut [f32], values: &[f32], scale: f32) {
    for (sum, value) in sums.iter_mut().zip(values) {
        *sum += value * scale;
    }
}
