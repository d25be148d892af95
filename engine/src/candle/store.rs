//! Weights on the device and their gradients, summed in f32, both keyed by the parameter's offset in its flat buffer.
//! With several devices, each has its own part of both.

use super::Result;
use super::group::Peer;
use super::slices::Slices;
use crate::error::EngineError;
use crate::plan::{Block, Norm, Param, Plan, Step};
use candle_core::{DType, Device, Tensor};
use quorum_model::{Entry, Part, Partition};
use std::collections::{BTreeMap, HashMap};

/// The tensors of one flat buffer, keyed by their parameter's start offset.
pub type TensorTable = HashMap<usize, Tensor>;

/// One version of the weights.
#[derive(Clone, Copy)]
pub struct DeviceWeights<'a> {
    pub frozen: &'a TensorTable,
    pub trainable: &'a TensorTable,
    /// Whom products of a part of the columns are added with; none where every shard has the whole.
    pub peer: Option<Peer<'a>>,
}

impl<'a> DeviceWeights<'a> {
    /// The tensor of a parameter: `[n_out, n_in]` for a matrix, `[n]` for a vector.
    pub fn get(&self, p: &Param) -> Result<&'a Tensor> {
        let table = if p.part == Part::Frozen { self.frozen } else { self.trainable };
        table
            .get(&p.range.start)
            .ok_or_else(|| EngineError::Device(format!("no tensor at {} of the parameter buffer", p.range.start)))
    }

    /// The same weights, of which every shard has the whole.
    pub fn whole(self) -> Self {
        Self { peer: None, ..self }
    }

    /// The sum of the shards' tensors.
    pub fn sum(&self, x: Tensor) -> Result<Tensor> {
        match self.peer {
            Some(peer) => peer.sum(x),
            None => Ok(x),
        }
    }
}

/// Sums of a shard's gradients in f32, by the start of their parameter.
pub struct DeviceGrads<'a> {
    slices: &'a Slices,
    sums: BTreeMap<usize, (Param, Tensor)>,
}

impl<'a> DeviceGrads<'a> {
    /// Nothing yet.
    pub fn new(slices: &'a Slices) -> Self {
        Self { slices, sums: BTreeMap::new() }
    }

    /// Adds `gradient` to the parameter's sum; nothing for what is frozen or left to the first shard.
    pub fn add(&mut self, p: &Param, gradient: impl FnOnce() -> candle_core::Result<Tensor>) -> Result<()> {
        if !self.slices.counts(p) {
            return Ok(());
        }
        let gradient = gradient()?.to_dtype(DType::F32)?;
        let sum = match self.sums.remove(&p.range.start) {
            Some((_, sum)) => (sum + gradient)?,
            None => gradient,
        };
        self.sums.insert(p.range.start, (p.clone(), sum));
        Ok(())
    }

    /// Adds the rows of `gradient` to rows `ids` of a table of the given shape.
    pub fn add_rows(&mut self, p: &Param, shape: (usize, usize), ids: &Tensor, gradient: &Tensor) -> Result<()> {
        if !self.slices.counts(p) {
            return Ok(());
        }
        let gradient = gradient.to_dtype(DType::F32)?.contiguous()?;
        let sum = match self.sums.remove(&p.range.start) {
            Some((_, sum)) => sum.reshape(shape)?,
            None => Tensor::zeros(shape, DType::F32, gradient.device())?,
        };
        self.sums.insert(p.range.start, (p.clone(), sum.index_add(ids, &gradient, 0)?));
        Ok(())
    }

    /// Adds all gradients to a flat buffer in the layout of the trainable parameters.
    pub fn add_to_flat(self, flat: &mut [f32]) -> Result<()> {
        let mut values = Vec::new();
        for (p, sum) in self.sums.into_values() {
            fetch(&sum.flatten_all()?, &mut values)?;
            self.slices.add(&p, &values, &mut flat[p.range.clone()]);
        }
        Ok(())
    }
}

/// The elements of an f32 tensor `[n]`. `into` keeps its memory from one to the next: gradients are as large as the
/// model, and pages cost more than the way.
fn fetch(x: &Tensor, into: &mut Vec<f32>) -> Result<()> {
    #[cfg(feature = "cuda")]
    {
        let x = x.contiguous()?;
        let (storage, layout) = x.storage_and_layout();
        if let candle_core::Storage::Cuda(storage) = &*storage {
            let from = layout.start_offset();
            let n = x.elem_count();
            into.resize(n, 0.0);
            let slice = storage.as_cuda_slice::<f32>()?.slice(from..from + n);
            storage.device.memcpy_dtoh(&slice, into)?;
            // The copy may still be under way.
            return Ok(x.device().synchronize()?);
        }
    }
    *into = x.to_vec1::<f32>()?;
    Ok(())
}

/// Every parameter of the plan once, with its shape.
pub fn params(plan: &Plan) -> Vec<(&Param, Vec<usize>)> {
    let mut all = Vec::new();
    let t = &plan.config.text;
    all.push((&plan.embed, vec![t.vocab_size, t.hidden_size]));
    all.extend(plan.matrices().map(|m| (&m.param, vec![m.n_out, m.n_in])));
    all.extend(plan.linears().filter_map(|l| Some((l.bias.as_ref()?, vec![l.n_out]))));
    norm(&plan.norm, &mut all);
    plan.blocks.iter().for_each(|b| block_norms(b, &mut all));
    if let Some(v) = &plan.vision {
        let width = v.config.hidden_size;
        all.extend(v.positions.iter().chain(&v.class_token).map(|p| (p, vec![p.len() / width, width])));
        v.blocks.iter().for_each(|b| block_norms(b, &mut all));
        for step in v.steps() {
            if let Step::Norm(n) = step {
                norm(n, &mut all);
            }
        }
    }
    let mut seen = std::collections::HashSet::new();
    all.retain(|(p, _)| seen.insert((p.part, p.range.start)));
    all
}

fn norm<'a>(n: &'a Norm, all: &mut Vec<(&'a Param, Vec<usize>)>) {
    match n {
        Norm::Rms { weight, .. } => all.push((weight, vec![weight.len()])),
        Norm::Layer { weight, bias, .. } => all.extend([weight, bias].map(|p| (p, vec![p.len()]))),
    }
}

fn block_norms<'a>(b: &'a Block, all: &mut Vec<(&'a Param, Vec<usize>)>) {
    norm(&b.norm1, all);
    norm(&b.norm2, all);
    all.extend(b.qk_norm.iter().flat_map(|n| [&n.q, &n.k]).chain(&b.scales).map(|p| (p, vec![p.len()])));
}

/// Uploads a shard's part of the trainable weights in the compute type, rounded through bf16 if the policy computes
/// with bf16 weights.
pub fn upload(
    plan: &Plan,
    slices: &Slices,
    flat: &[f32],
    bf16: bool,
    dtype: DType,
    device: &Device,
) -> Result<TensorTable> {
    let mut table = TensorTable::new();
    for (p, shape) in params(plan).into_iter().filter(|(p, _)| p.trained()) {
        let mut t = Tensor::from_slice(&slices.share(p, 0, &flat[p.range.clone()]), shape, device)?;
        if bf16 {
            t = t.to_dtype(DType::BF16)?;
        }
        table.insert(p.range.start, t.to_dtype(dtype)?);
    }
    Ok(table)
}

/// Frozen tensors on their way to the device, one checkpoint tensor at a time.
pub struct ShardFiller {
    /// By their start.
    params: BTreeMap<usize, Param>,
    pieces: BTreeMap<usize, Tensor>,
    device: Device,
    dtype: DType,
    bf16: bool,
}

impl ShardFiller {
    /// Nothing yet. With `bf16`, values are rounded to it.
    pub fn new(plan: &Plan, device: Device, dtype: DType, bf16: bool) -> Self {
        let frozen = params(plan).into_iter().filter(|(p, _)| p.part == Part::Frozen);
        let params = frozen.map(|(p, _)| (p.range.start, p.clone())).collect();
        Self { params, pieces: BTreeMap::new(), device, dtype, bf16 }
    }

    /// Takes a shard's part of one tensor's values over.
    pub fn put(&mut self, entry: &Entry, values: &[f32], slices: &Slices) -> Result<()> {
        let start = entry.range.start;
        let own = match self.params.range(..=start).next_back() {
            Some((_, p)) => slices.share(p, start - p.range.start, values),
            None => values.into(),
        };
        let mut t = Tensor::from_slice(&own, own.len(), &self.device)?;
        if self.bf16 && entry.shape.len() > 1 {
            t = t.to_dtype(DType::BF16)?;
        }
        self.pieces.insert(start, t.to_dtype(self.dtype)?);
        Ok(())
    }

    /// The table of the plan's frozen parameters, if every tensor came.
    /// Tensors that lie side by side in one parameter become one.
    pub fn finish(mut self, plan: &Plan, partition: &Partition) -> Result<TensorTable> {
        if let Some(e) = partition.frozen.entries().iter().find(|e| !self.pieces.contains_key(&e.range.start)) {
            return Err(EngineError::Tensor {
                name: e.name.clone(),
                expected: e.shape.clone(),
                found: "no such frozen tensor".into(),
            });
        }
        let mut table = TensorTable::new();
        for (p, shape) in params(plan).into_iter().filter(|(p, _)| p.part == Part::Frozen) {
            let inside: Vec<usize> = self.pieces.range(p.range.clone()).map(|(&start, _)| start).collect();
            let parts: Vec<Tensor> = inside.iter().filter_map(|start| self.pieces.remove(start)).collect();
            table.insert(p.range.start, Tensor::cat(&parts, 0)?.reshape(shape)?);
        }
        Ok(table)
    }
}
