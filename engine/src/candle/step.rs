//! One decoding step of all sequences, from their newest tokens to the last block's output. Inputs and outputs keep
//! their addresses and shapes from token to token, so that a GPU can record the step once and replay it with one
//! launch.

use super::Result;
use super::kv::Cache;
use super::model::OnDevice;
use super::ops;
use super::rows::NEVER;
use candle_core::{DType, Tensor};

/// What a step reads and writes, for as long as grid and cache keep their shapes.
pub struct DeviceStep {
    /// Newest tokens `[sequences]`.
    ids: Tensor,
    /// Rotary tables `[sequences, head_dim / 2]`, f32.
    cos: Tensor,
    sin: Tensor,
    /// The tokens' number in their responses: `[1]`.
    at: Tensor,
    /// Additive mask `[capacity]`, f32: 0 for the tokens generated so far, `NEVER` after them.
    own_mask: Tensor,
    /// Output of the last block `[sequences, hidden]`.
    x: Tensor,
    #[cfg(feature = "cuda")]
    recording: super::recording::Recording<candle_core::cuda::cudarc::driver::CudaGraph>,
}

/// What changes from token to token.
pub struct Newest {
    pub ids: Vec<u32>,
    pub cos: Vec<f32>,
    pub sin: Vec<f32>,
    /// The tokens' number in their responses.
    pub t: usize,
}

impl DeviceStep {
    /// Allocates a step for `sequences` sequences of up to `capacity` generated tokens each.
    pub fn new(on_device: &OnDevice, sequences: usize, capacity: usize) -> Result<Self> {
        let device = on_device.device;
        let table = || Tensor::zeros((sequences, on_device.plan.config.text.head_dim / 2), DType::F32, device);
        Ok(Self {
            ids: Tensor::zeros(sequences, DType::U32, device)?,
            cos: table()?,
            sin: table()?,
            at: Tensor::zeros(1, DType::U32, device)?,
            own_mask: Tensor::zeros(capacity, DType::F32, device)?,
            x: Tensor::zeros((sequences, on_device.plan.hidden()), on_device.dtype, device)?,
            #[cfg(feature = "cuda")]
            recording: super::recording::Recording::default(),
        })
    }

    /// Runs the newest tokens, caches their keys and values, and returns the last block's output `[sequences, hidden]`.
    pub fn run(&mut self, on_device: &OnDevice, cache: &Cache, newest: Newest) -> Result<&Tensor> {
        self.set(newest)?;
        #[cfg(feature = "cuda")]
        if let Some(graphs) = on_device.graphs {
            // After an error it is gone, as it should be.
            let mut recording = std::mem::take(&mut self.recording);
            recording.run(graphs, &self.x, &|| self.compute(on_device, cache))?;
            self.recording = recording;
            return Ok(&self.x);
        }
        self.compute(on_device, cache)?;
        Ok(&self.x)
    }

    fn set(&self, newest: Newest) -> Result<()> {
        let capacity = self.own_mask.elem_count();
        let t = newest.t;
        let mask = (0..capacity).map(|i| if i <= t { 0.0 } else { NEVER }).collect();
        write(&self.ids, newest.ids)?;
        write(&self.cos, newest.cos)?;
        write(&self.sin, newest.sin)?;
        write(&self.at, vec![t as u32])?;
        write(&self.own_mask, mask)
    }

    /// All that is recorded: from token to token nothing changes but the tensors' values.
    fn compute(&self, on_device: &OnDevice, cache: &Cache) -> Result<()> {
        let mut x = on_device.embed_tokens(&self.ids)?;
        let indices = cache.write_indices(&self.at)?;
        for (layer, block) in on_device.plan.blocks.iter().enumerate() {
            let p = on_device.weights.project(block, &x, &self.cos, &self.sin)?;
            let kv = cache.step(layer, &indices, &self.own_mask, &p.k, &p.v)?;
            let mixed = ops::attend_step(&p.q, &kv, f64::from(block.scale()))?;
            x = on_device.weights.finish(block, &x, &mixed)?.out;
        }
        self.x.slice_set(&x, 0, 0)?;
        Ok(())
    }
}

/// Puts values where the tensor's are.
fn write<T: candle_core::WithDType>(to: &Tensor, values: Vec<T>) -> Result<()> {
    to.slice_set(&Tensor::from_vec(values, to.shape(), to.device())?, 0, 0)?;
    Ok(())
}
