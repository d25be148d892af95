//! What a run of blocks keeps between the forward and the backward pass: everything, each block's input only (gradient
//! checkpointing: the forward pass is done again on the way back, bit for bit), or nothing.

use crate::cpu::block::{Activations, BlockScratch, Rows, keep};
use crate::cpu::mixer::Mixed;
use crate::cpu::weights::{Grads, Weights};
use crate::kernels::buffer::Buffer;
use crate::plan::Block;

/// How much of one block the forward pass saves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Keep {
    /// For blocks that no gradient reaches.
    #[default]
    Nothing,
    /// The block's input.
    Input,
    /// All that the backward pass reads.
    All,
}

/// Activations of consecutive blocks; buffers are reused from batch to batch.
#[derive(Default)]
pub struct Tape {
    blocks: Vec<(Keep, Activations)>,
    /// Scratch buffers for blocks whose activations are not all saved.
    passing: Activations,
    x: Buffer,
}

impl Tape {
    /// Runs block `i` on `x`.
    pub fn forward(
        &mut self,
        i: usize,
        block: &Block,
        w: &Weights,
        rows: Rows,
        x: &mut [f32],
        what: Keep,
        s: &mut BlockScratch,
    ) -> &Mixed {
        if self.blocks.len() <= i {
            self.blocks.resize_with(i + 1, Default::default);
        }
        let (saved, own) = &mut self.blocks[i];
        *saved = what;
        if what == Keep::Input {
            keep(&mut own.x_in, &x[..rows.n * block.norm1.width()]);
        }
        let a = if what == Keep::All { own } else { &mut self.passing };
        block.forward(w, rows, x, a, what == Keep::All, s);
        &a.mixed
    }

    /// Runs the last block of a prefill, see [`Block::forward_ends`].
    pub fn forward_ends(
        &mut self,
        block: &Block,
        w: &Weights,
        rows: Rows,
        x: &mut [f32],
        s: &mut BlockScratch,
    ) -> &Mixed {
        block.forward_ends(w, rows, x, &mut self.passing, s);
        &self.passing.mixed
    }

    /// Backward pass of block `i`, which must have been run with [`Keep::All`] or [`Keep::Input`].
    pub fn backward(
        &mut self,
        i: usize,
        block: &Block,
        w: &Weights,
        rows: Rows,
        dx: &mut [f32],
        grads: &mut Grads,
        s: &mut BlockScratch,
    ) {
        let (saved, own) = &self.blocks[i];
        debug_assert_ne!(*saved, Keep::Nothing);
        if *saved == Keep::All {
            block.backward(w, rows, own, dx, grads, s);
            return;
        }
        let n = rows.n * block.norm1.width();
        keep(&mut self.x, &own.x_in[..n]);
        block.forward(w, rows, &mut self.x[..n], &mut self.passing, true, s);
        block.backward(w, rows, &self.passing, dx, grads, s);
    }
}
