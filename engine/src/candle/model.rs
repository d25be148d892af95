//! The whole model on a ragged batch of device tensors: embed, splice the images, run the blocks; and the gradient of
//! all of it, as far down as a trained tensor lies.

use super::Result;
use super::block::{BlockTape, Keeping, Projected};
use super::group::Peer;
use super::rows::DeviceRows;
use super::store::{DeviceGrads, DeviceWeights};
use super::vision::Seen;
use crate::cpu::weights::Grads;
use crate::plan::Plan;
use crate::plan::batch::TokenBatch;
use candle_core::{DType, Device, Tensor};
use std::sync::Arc;

/// How far down a gradient goes.
#[derive(Debug, Clone, Copy)]
pub struct DeviceReach {
    /// The lowest block of the decoder that it enters.
    from: usize,
    vision: bool,
    keep: Keeping,
}

impl DeviceReach {
    /// Forward only.
    pub const NONE: Self = Self { from: usize::MAX, vision: false, keep: Keeping::Nothing };

    /// Computes the reach for a batch. With `checkpointing`, only the blocks' inputs are saved.
    pub fn for_batch(plan: &Plan, batch: &TokenBatch, checkpointing: bool) -> Self {
        let nothing = Grads::new(&mut []);
        let vision = !batch.images.is_empty() && plan.vision.as_ref().is_some_and(|v| v.trained(&nothing));
        let lowest = plan.blocks.iter().position(|b| b.trained(&nothing)).unwrap_or(plan.blocks.len());
        let keep = if checkpointing { Keeping::Input } else { Keeping::All };
        let below = vision || plan.embed.trained() || plan.adapter_of(batch).is_some();
        Self { from: if below { 0 } else { lowest }, vision, keep }
    }

    fn block(&self, i: usize) -> Keeping {
        if i >= self.from { self.keep } else { Keeping::Nothing }
    }
}

/// A forward pass up to the last block.
pub struct Passed {
    /// Rows behind the last block `[n, hidden]`.
    pub x: Tensor,
    rows: DeviceRows,
    tape: Vec<BlockTape>,
    seen: Option<Seen>,
    /// The image tokens before the projector's adapter.
    projected: Option<Tensor>,
    image_rows: Tensor,
}

/// Where a model runs.
pub struct OnDevice<'a> {
    pub plan: &'a Plan,
    pub weights: DeviceWeights<'a>,
    pub peer: Peer<'a>,
    pub device: &'a Device,
    pub dtype: DType,
    /// Where decoding steps are recorded; not where shards meet on the host in between.
    #[cfg(feature = "cuda")]
    pub graphs: Option<&'a super::graphs::Graphs>,
}

impl OnDevice<'_> {
    /// What the first shard makes, for all of them; a single one makes it.
    pub fn share<T: Send + Sync + 'static>(&self, make: impl FnOnce() -> Result<T>) -> Result<Arc<T>> {
        self.peer.share(make)
    }

    /// A tensor of row numbers or token ids.
    pub fn ids(&self, values: Vec<u32>) -> Result<Tensor> {
        let n = values.len();
        Ok(Tensor::from_vec(values, n, self.device)?)
    }

    /// Embeddings `[n, hidden]` of ids `[n]` in the vocabulary.
    pub fn embed_tokens(&self, ids: &Tensor) -> Result<Tensor> {
        Ok(self.weights.get(&self.plan.embed)?.index_select(ids, 0)?)
    }

    /// Runs the batch, saving the activations that `reach` requires. `watch` receives each layer's keys and values.
    pub fn forward(
        &self,
        batch: &TokenBatch,
        reach: DeviceReach,
        watch: &mut dyn FnMut(usize, &Projected) -> Result<()>,
    ) -> Result<Passed> {
        let plan = self.plan;
        let heads = plan.blocks.first().map_or(1, |b| b.heads.heads);
        let rows = DeviceRows::new(&batch.packs, &batch.cos, &batch.sin, batch.len(), heads, true, self.device)?;
        let image_rows = self.ids(batch.image_rows.iter().map(|&r| r as u32).collect())?;
        let (tokens, seen) = self.see(&batch.images, if reach.vision { reach.keep } else { Keeping::Nothing })?;
        let projected = tokens.first().cloned();
        let adapted = match (plan.adapter_of(batch), &projected) {
            (Some(adapter), Some(x)) => Some((x + self.weights.adapter(adapter, x)?)?),
            _ => projected.clone(),
        };
        let mut x = self.embed(batch, adapted.as_ref())?;
        let mut tape = Vec::with_capacity(plan.blocks.len());
        for (i, block) in plan.blocks.iter().enumerate() {
            let (y, saved) = self.weights.block(block, &x, &rows)?;
            watch(i, saved.projected())?;
            tape.push(reach.block(i).record(saved, &x));
            x = y;
            if let Some(deep) = tokens.get(i + 1) {
                x = x.index_add(&image_rows, deep, 0)?;
            }
        }
        Ok(Passed { x, rows, tape, seen, projected, image_rows })
    }

    /// Token embeddings with the image rows replaced.
    fn embed(&self, batch: &TokenBatch, images: Option<&Tensor>) -> Result<Tensor> {
        let x = self.embed_tokens(&self.ids(batch.ids.clone())?)?;
        let Some(images) = images else { return Ok(x) };
        let n = batch.len() as u32;
        let mut source: Vec<u32> = (0..n).collect();
        for (token, &row) in batch.image_rows.iter().enumerate() {
            source[row] = n + token as u32;
        }
        Ok(Tensor::cat(&[&x, images], 0)?.index_select(&self.ids(source)?, 0)?)
    }

    /// Adds all gradients below the last block's output, whose gradient is `dx`.
    pub fn backward(
        &self,
        batch: &TokenBatch,
        passed: Passed,
        reach: DeviceReach,
        mut dx: Tensor,
        grads: &mut DeviceGrads,
    ) -> Result<()> {
        let deepstack = if reach.vision { passed.seen.as_ref().map_or(0, |s| s.deep.len()) } else { 0 };
        let mut d_deep = vec![None; deepstack];
        for (i, (block, tape)) in self.plan.blocks.iter().zip(passed.tape).enumerate().skip(reach.from).rev() {
            if let Some(d) = d_deep.get_mut(i) {
                *d = Some(dx.index_select(&passed.image_rows, 0)?);
            }
            dx = self.weights.block_backward(block, &passed.rows, tape, &dx, grads)?;
        }
        if reach.from == 0 {
            self.embed_backward(batch, &dx, grads)?;
        }
        if let (Some(adapter), Some(x)) = (self.plan.adapter_of(batch), &passed.projected) {
            self.weights.adapter_weights(adapter, x, &dx.index_select(&passed.image_rows, 0)?, grads)?;
        }
        if let (true, Some(v), Some(seen)) = (reach.vision, &self.plan.vision, passed.seen) {
            let d_main = dx.index_select(&passed.image_rows, 0)?;
            let d_deep: Vec<Tensor> = d_deep.into_iter().flatten().collect();
            self.weights.whole().see_backward(v, seen, &d_main, &d_deep, grads)?;
        }
        Ok(())
    }

    /// Gradient of the embedding rows in use; rows of image tokens have none.
    fn embed_backward(&self, batch: &TokenBatch, dx: &Tensor, grads: &mut DeviceGrads) -> Result<()> {
        let embed = &self.plan.embed;
        let mut is_text = vec![true; batch.len()];
        batch.image_rows.iter().for_each(|&row| is_text[row] = false);
        let rows: Vec<u32> = (0..batch.len()).filter(|&row| is_text[row]).map(|row| row as u32).collect();
        if !embed.trained() || rows.is_empty() {
            return Ok(());
        }
        let ids = self.ids(rows.iter().map(|&row| batch.ids[row as usize]).collect())?;
        let t = &self.plan.config.text;
        grads.add_rows(embed, (t.vocab_size, t.hidden_size), &ids, &dx.index_select(&self.ids(rows)?, 0)?)
    }
}
