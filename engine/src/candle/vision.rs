//! The vision tower of all families on device tensors.
//! Its geometry comes from the same [`VisionRows`] as the `cpu` backend's.

use super::Result;
use super::block::{BlockTape, Keeping};
use super::model::OnDevice;
use super::projector::{Merged, Order};
use super::rows::DeviceRows;
use super::store::{DeviceGrads, DeviceWeights};
use crate::cpu::vision::Stage;
use crate::plan::VisionPlan;
use crate::plan::vision_rows::VisionRows;
use candle_core::{DType, Device, Tensor};
use quorum_model::EncodedImage;

/// A forward pass of the tower, with what its backward pass reads.
pub struct Seen {
    windows: DeviceRows,
    full: DeviceRows,
    order: Order,
    patches: Tensor,
    tape: Vec<BlockTape>,
    /// The merged tokens, and those of each deepstack projector.
    pub main: Merged,
    pub deep: Vec<Merged>,
    /// Rows of the learned table `[n · 4]` and their weights `[n, 4, 1]`.
    taps: Option<(Tensor, Tensor)>,
    class: Option<ClassRows>,
}

/// Indices for a tower with a class token.
struct ClassRows {
    patches: Tensor,
    tokens: Tensor,
    /// For each row its patch, or the number of patches for a class token.
    sources: Tensor,
}

impl ClassRows {
    fn new(r: &VisionRows, device: &Device) -> Result<Self> {
        let mut sources = vec![r.patch_rows.len(); r.n];
        r.patch_rows.iter().enumerate().for_each(|(patch, &row)| sources[row] = patch);
        let index = |rows: &[usize]| Tensor::from_iter(rows.iter().map(|&row| row as u32), device);
        Ok(Self { patches: index(&r.patch_rows)?, tokens: index(&r.class_rows)?, sources: index(&sources)? })
    }

    fn insert(&self, patches: &Tensor, token: &Tensor) -> Result<Tensor> {
        Ok(Tensor::cat(&[patches, token], 0)?.index_select(&self.sources, 0)?)
    }
}

impl Seen {
    fn outputs(&self) -> Vec<Tensor> {
        std::iter::once(&self.main).chain(&self.deep).map(|merged| merged.out.clone()).collect()
    }
}

/// The elements of a tensor, on the host.
pub fn host(x: &Tensor) -> Result<Vec<f32>> {
    Ok(x.to_dtype(DType::F32)?.flatten_all()?.to_vec1()?)
}

impl OnDevice<'_> {
    /// The tokens of all images by the main projector, then by the deepstack ones; and what a backward pass reads,
    /// unless the tower is frozen.
    pub fn see(&self, images: &[&EncodedImage], keep: Keeping) -> Result<(Vec<Tensor>, Option<Seen>)> {
        let (Some(v), false) = (&self.plan.vision, images.is_empty()) else { return Ok((Vec::new(), None)) };
        let run = |images: &[&EncodedImage]| {
            self.weights.whole().see(v, images, keep, self.dtype, self.device, &mut |_, _| Ok(()))
        };
        let Some(frozen) = &self.plan.frozen_tower else { return run(images).map(|seen| (seen.outputs(), Some(seen))) };
        let one = |image: &&EncodedImage| host(&Tensor::cat(&run(&[image])?.outputs(), 0)?);
        let outputs = frozen.outputs(images, |missing| missing.iter().map(one).collect())?;
        let upload = |values| Tensor::from_vec(values, ((), self.plan.hidden()), self.device)?.to_dtype(self.dtype);
        Ok((outputs.into_iter().map(upload).collect::<candle_core::Result<_>>()?, None))
    }
}

impl DeviceWeights<'_> {
    /// Runs all images of a batch through the tower. `watch` sees its stages.
    pub fn see(
        &self,
        v: &VisionPlan,
        images: &[&EncodedImage],
        keep: Keeping,
        dtype: DType,
        device: &Device,
        watch: &mut dyn FnMut(Stage, &Tensor) -> Result<()>,
    ) -> Result<Seen> {
        let r = VisionRows::new(v, images)?;
        let heads = v.config.num_heads;
        let rows = |packs| DeviceRows::new(packs, &r.cos, &r.sin, r.n, heads, false, device);
        let windows = rows(&r.windows)?;
        let full = rows(&r.full)?;
        let order = order(&r, device)?;
        let patches = gather(&r, images, v.patch.n_in, device)?.to_dtype(dtype)?;
        let mut x = self.linear(&v.patch, &patches)?;
        watch(Stage::Patches, &x)?;
        let class = v.class_token.as_ref().map(|_| ClassRows::new(&r, device)).transpose()?;
        if let (Some(token), Some(class)) = (&v.class_token, &class) {
            x = class.insert(&x, self.get(token)?)?;
        }
        let taps = taps(&r, device)?;
        if let (Some(table), Some((at, weight))) = (&v.positions, &taps) {
            let picked = self.get(table)?.index_select(at, 0)?.reshape((r.n, 4, v.config.hidden_size))?;
            x = (x + weight.to_dtype(dtype)?.reshape((r.n, 1, 4))?.matmul(&picked)?.squeeze(1)?)?;
        }
        let mut tape = Vec::with_capacity(v.blocks.len());
        let mut deep = Vec::new();
        for (i, block) in v.blocks.iter().enumerate() {
            let rows = if v.config.full_attention_blocks.contains(&i) { &full } else { &windows };
            let (y, saved) = self.block(block, &x, rows)?;
            tape.push(keep.record(saved, &x));
            x = y;
            watch(Stage::Block, &x)?;
            for (_, projector) in v.deepstack.iter().filter(|(at, _)| *at == i) {
                deep.push(self.merge(projector, &x, &order)?);
            }
        }
        if let Some(class) = &class {
            x = x.index_select(&class.patches, 0)?;
        }
        let main = self.merge(&v.projector, &x, &order)?;
        Ok(Seen { windows, full, order, patches, tape, main, deep, taps, class })
    }

    /// Adds the tower's gradients from those of its merged tokens (`deep` in the order of the projectors).
    pub fn see_backward(
        &self,
        v: &VisionPlan,
        seen: Seen,
        d_main: &Tensor,
        d_deep: &[Tensor],
        grads: &mut DeviceGrads,
    ) -> Result<()> {
        let width = v.config.hidden_size;
        let mut dx = self.merge_backward(&v.projector, &seen.main, d_main, width, &seen.order, grads)?;
        if let Some(class) = &seen.class {
            dx = class.insert(&dx, &Tensor::zeros((1, width), dx.dtype(), dx.device())?)?;
        }
        for (i, (block, tape)) in v.blocks.iter().zip(seen.tape).enumerate().rev() {
            let deep = v.deepstack.iter().zip(&seen.deep).zip(d_deep);
            for (((_, projector), saved), d) in deep.filter(|(((at, _), _), _)| *at == i) {
                dx = (dx + self.merge_backward(projector, saved, d, width, &seen.order, grads)?)?;
            }
            let rows = if v.config.full_attention_blocks.contains(&i) { &seen.full } else { &seen.windows };
            dx = self.block_backward(block, rows, tape, &dx, grads)?;
        }
        if let (Some(table), Some((at, weight))) = (&v.positions, &seen.taps) {
            let n = dx.dim(0)?;
            let shares = dx.to_dtype(DType::F32)?.unsqueeze(1)?.broadcast_mul(weight)?.reshape((n * 4, width))?;
            grads.add_rows(table, (table.len() / width, width), at, &shares)?;
        }
        if let (Some(token), Some(class)) = (&v.class_token, &seen.class) {
            grads.add(token, || dx.index_select(&class.tokens, 0)?.to_dtype(DType::F32)?.sum(0))?;
            dx = dx.index_select(&class.patches, 0)?;
        }
        self.linear_weights(&v.patch, &seen.patches, &dx, grads)
    }
}

fn order(r: &VisionRows, device: &Device) -> Result<Order> {
    let mut rows = vec![0u32; r.unit.len()];
    for (row, &raster) in r.unit.iter().enumerate() {
        rows[raster] = row as u32;
    }
    let raster: Vec<u32> = r.unit.iter().map(|&u| u as u32).collect();
    let n = rows.len();
    Ok(Order { raster: Tensor::from_vec(raster, n, device)?, rows: Tensor::from_vec(rows, n, device)? })
}

/// Patches of all images in the order of the tower's rows: `[n, dim]`.
fn gather(r: &VisionRows, images: &[&EncodedImage], dim: usize, device: &Device) -> Result<Tensor> {
    let mut values = vec![0.0; r.source.len() * dim];
    r.gather(images, dim, &mut values);
    Ok(Tensor::from_vec(values, (r.source.len(), dim), device)?)
}

fn taps(r: &VisionRows, device: &Device) -> Result<Option<(Tensor, Tensor)>> {
    if r.taps.is_empty() {
        return Ok(None);
    }
    let at: Vec<u32> = r.taps.iter().flatten().map(|t| t.0 as u32).collect();
    let weight: Vec<f32> = r.taps.iter().flatten().map(|t| t.1).collect();
    let n = r.taps.len();
    Ok(Some((Tensor::from_vec(at, n * 4, device)?, Tensor::from_vec(weight, (n, 4, 1), device)?)))
}
