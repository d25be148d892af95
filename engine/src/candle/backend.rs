//! The backend behind an [`Engine`]: its shards, one a device, and the calls that run on all of them.

use super::Result;
use super::block::Keeping;
use super::generate::Job;
use super::group::{Group, Peer};
use super::model::DeviceReach;
use super::shard::{Call, HostWeights, Shard};
use super::store::{DeviceGrads, ShardFiller, TensorTable};
use super::vision::host;
use crate::cpu::head::Policy;
use crate::cpu::pool::fingerprint;
use crate::cpu::vision::Stage;
use crate::device::{Device, Devices};
use crate::engine::Engine;
use crate::error::EngineError;
use crate::inspect::VisionTrace;
use crate::plan::Plan;
use crate::plan::batch::TokenBatch;
use crate::plan::vision_rows::VisionRows;
use crate::types::{GenRequest, PackScores, Sample};
use candle_core::{DType, Tensor};
use quorum_core::config::Precision;
use quorum_model::{EncodedImage, EncodedPrompt, Entry, Partition, RawTensor};

/// dL/dlogp of pack `i` of the call, checked.
pub type Ask<'a> = dyn Fn(usize, &PackScores) -> Result<Vec<Vec<f32>>> + Sync + 'a;

/// Takes the frozen weights over.
pub struct BackendFiller {
    group: Group,
    bf16: bool,
    shards: Vec<(Shard, ShardFiller)>,
}

impl BackendFiller {
    /// On `devices`. They compute in bf16 on CUDA where the policy does (`train.precision`), in f32 otherwise.
    pub fn new(devices: &Devices, plan: &Plan, parts: &Partition, bf16: bool) -> Result<Self> {
        let new = |(rank, device): (usize, &Device)| {
            let device = device.open()?;
            let narrow = device.is_cuda() && parts.precision == Precision::Bf16;
            let shard =
                Shard::new(plan, (rank, devices.count()), device, if narrow { DType::BF16 } else { DType::F32 })?;
            let filler = ShardFiller::new(&shard.plan, shard.device.clone(), shard.dtype, bf16);
            Ok((shard, filler))
        };
        let shards = devices.all().iter().enumerate().map(new).collect::<Result<_>>()?;
        Ok(Self { group: Group::new(devices.clone()), bf16: parts.precision == Precision::Bf16, shards })
    }

    pub fn put(&mut self, entry: &Entry, tensor: &RawTensor) -> Result<()> {
        if tensor.len() != entry.range.len() {
            let found = tensor.len();
            let expected = entry.range.len();
            return Err(EngineError::BufferLength { what: "a frozen tensor", found, expected });
        }
        let mut values = vec![0.0f32; tensor.len()];
        tensor.read(0, &mut values);
        self.shards.iter_mut().try_for_each(|(shard, filler)| filler.put(entry, &values, &shard.slices))
    }

    pub fn finish(self, plan: &Plan, parts: &Partition) -> Result<CandleBackend> {
        let finish = |(mut shard, filler): (Shard, ShardFiller)| {
            shard.frozen = filler.finish(&shard.plan, parts)?;
            shard.plan.frozen_tower = plan.frozen_tower.clone();
            Ok(shard)
        };
        let shards = self.shards.into_iter().map(finish).collect::<Result<_>>()?;
        Ok(CandleBackend { group: self.group, bf16: self.bf16, shards })
    }
}

/// A model's arithmetic on one device, or on several that hold a part of it each.
pub struct CandleBackend {
    group: Group,
    /// Whether the policy computes with weights rounded to bf16.
    bf16: bool,
    shards: Vec<Shard>,
}

impl CandleBackend {
    /// Nothing frozen, on the CPU, computing in `dtype`.
    #[cfg(test)]
    pub fn with_dtype(plan: &Plan, dtype: DType) -> Result<Self> {
        let shard = Shard::new(plan, (0, 1), candle_core::Device::Cpu, dtype)?;
        let group = Group::new(Device::CandleCpu.into());
        Ok(Self { group, bf16: dtype == DType::BF16, shards: vec![shard] })
    }

    fn host_weights<'a>(&self, engine: &Engine, weights: &'a [f32]) -> Result<HostWeights<'a>> {
        let expected = engine.plan.sizes.trainable;
        if weights.len() != expected {
            return Err(EngineError::BufferLength { what: "the parameter buffer", found: weights.len(), expected });
        }
        Ok(HostWeights { weights, print: fingerprint(weights), bf16: self.bf16 })
    }

    /// Runs `work` for every shard, side by side; what they return, in their order.
    fn each<'s, R: Send>(&'s self, work: impl Fn(&'s Shard, Peer) -> Result<R> + Sync) -> Result<Vec<R>> {
        #[cfg(feature = "cuda")]
        let _memory_guards: Vec<_> =
            self.shards.iter().map(|shard| super::memory::KeepMemory::on(&shard.device)).collect();
        self.group.run(|peer| work(&self.shards[peer.rank()], peer))
    }

    /// The first shard's answer, which stands for all.
    fn one<'s, R: Send>(&'s self, work: impl Fn(&'s Shard, Peer) -> Result<R> + Sync) -> Result<R> {
        let first = self.each(work)?.into_iter().next();
        first.ok_or_else(|| EngineError::Device("an engine without devices".into()))
    }

    /// Bytes in use on the devices, if they are GPUs that report it.
    pub fn gpu_memory(&self) -> Option<u64> {
        #[cfg(feature = "cuda")]
        {
            let used = |shard: &Shard| {
                let candle_core::Device::Cuda(device) = &shard.device else { return None };
                let (free, all) = device.cuda_stream().context().mem_get_info().ok()?;
                Some((all - free) as u64)
            };
            self.shards.iter().map(used).sum()
        }
        #[cfg(not(feature = "cuda"))]
        None
    }

    /// Bytes of weights on each device: the frozen ones and this version of the others.
    pub fn weight_bytes(&self, engine: &Engine, weights: &[f32]) -> Result<Vec<usize>> {
        let host_params = self.host_weights(engine, weights)?;
        let bytes =
            |table: &TensorTable| table.values().map(|t| t.elem_count() * t.dtype().size_in_bytes()).sum::<usize>();
        self.each(|shard, _| Ok(bytes(&shard.frozen) + bytes(&*shard.version(host_params)?)))
    }

    /// Log-probs and entropies of packs.
    pub fn score(&self, weights: &[f32], call: &Call) -> Result<Vec<PackScores>> {
        let host_params = self.host_weights(call.engine, weights)?;
        self.one(|shard, peer| {
            shard.run(peer, host_params, call, |on_device, batch, policy, _, scores| {
                let passed = on_device.forward(batch, DeviceReach::NONE, &mut |_, _| Ok(()))?;
                let predicting = on_device.predicting(batch, &passed.x)?;
                on_device.share(|| on_device.head_scores(batch, &predicting, policy, scores))?;
                Ok(())
            })
        })
    }

    /// Scores packs and adds the gradient of `ask` to `lane`. Returns their scores in order.
    pub fn accumulate(
        &self,
        weights: &[f32],
        call: &Call,
        checkpointing: bool,
        ask: &Ask,
        lane: &mut [f32],
    ) -> Result<Vec<PackScores>> {
        let host_params = self.host_weights(call.engine, weights)?;
        let results = self.each(|shard, peer| {
            let mut grads = DeviceGrads::new(&shard.slices);
            let scores = shard.run(peer, host_params, call, |on_device, batch, policy, members, scores| {
                let reach = DeviceReach::for_batch(on_device.plan, batch, checkpointing);
                let passed = on_device.forward(batch, reach, &mut |_, _| Ok(()))?;
                let predicting = on_device.predicting(batch, &passed.x)?;
                let dlogp = on_device.share(|| {
                    on_device.head_scores(batch, &predicting, policy, scores)?;
                    members.iter().zip(&*scores).map(|(&i, s)| ask(i, s)).collect::<Result<Vec<_>>>()
                })?;
                let dx = on_device.head_backward(batch, &predicting, policy, &dlogp, &mut grads)?;
                on_device.backward(batch, passed, reach, dx, &mut grads)
            })?;
            Ok((scores, grads))
        })?;
        let (scores, grads): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        grads.into_iter().try_for_each(|grads| grads.add_to_flat(lane))?;
        Ok(scores.into_iter().next().unwrap_or_default())
    }

    /// Samples all groups, which were checked; `last` is their largest position.
    pub fn generate(
        &self,
        engine: &Engine,
        weights: &[f32],
        groups: &[GenRequest],
        policies: &[Policy],
        last: i32,
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Vec<Sample>>> {
        let host_params = self.host_weights(engine, weights)?;
        let rope = engine.pool.rope(&engine.plan, last);
        self.one(|shard, peer| {
            let job = Job { rope: &rope, groups, policies, rows: shard.rows(), cancel };
            shard.on_device(&*shard.version(host_params)?, peer).generate(&job)
        })
    }

    /// The tokens of some images.
    pub fn image_features(&self, engine: &Engine, weights: &[f32], images: &[&EncodedImage]) -> Result<Vec<f32>> {
        let host_params = self.host_weights(engine, weights)?;
        self.one(|shard, peer| {
            let (tokens, _) = shard.on_device(&*shard.version(host_params)?, peer).see(images, Keeping::Nothing)?;
            tokens.first().map_or(Ok(Vec::new()), host)
        })
    }

    /// Stages of the vision tower, which every shard has whole.
    pub fn vision_trace(&self, engine: &Engine, weights: &[f32], images: &[&EncodedImage]) -> Result<VisionTrace> {
        let none = || EngineError::Request("the model has no vision tower".into());
        let vision = engine.plan.vision.as_ref().ok_or_else(none)?;
        let host_params = self.host_weights(engine, weights)?;
        self.one(|shard, peer| {
            let table = shard.version(host_params)?;
            let on_device = shard.on_device(&table, peer);
            let mut patches = Vec::new();
            let mut blocks = Vec::new();
            let mut watch = |stage, x: &Tensor| {
                match stage {
                    Stage::Patches => patches = host(x)?,
                    Stage::Block => blocks.push(host(x)?),
                }
                Ok(())
            };
            let tower = on_device.weights.whole();
            let seen = tower.see(vision, images, Keeping::Nothing, on_device.dtype, on_device.device, &mut watch)?;
            let rows = VisionRows::new(vision, images)?;
            let d = vision.config.hidden_size;
            let mut patch_embed = vec![0.0; patches.len()];
            for (row, &to) in patches.chunks_exact(d).zip(&rows.source) {
                patch_embed[to * d..(to + 1) * d].copy_from_slice(row);
            }
            let deepstack = seen.deep.iter().map(|m| host(&m.out)).collect::<Result<_>>()?;
            Ok(VisionTrace { patch_embed, blocks, out: host(&seen.main.out)?, deepstack })
        })
    }

    /// Logits `[tokens, vocab]` of a prompt, which was checked.
    pub fn logits(&self, engine: &Engine, weights: &[f32], prompt: &EncodedPrompt, last: i32) -> Result<Vec<f32>> {
        let host_params = self.host_weights(engine, weights)?;
        let mut batch = TokenBatch::default();
        batch.push(&engine.plan, &engine.pool.rope(&engine.plan, last), prompt, &[]);
        self.one(|shard, peer| {
            let table = shard.version(host_params)?;
            let on_device = shard.on_device(&table, peer);
            let passed = on_device.forward(&batch, DeviceReach::NONE, &mut |_, _| Ok(()))?;
            let logits = on_device.weights.linear(&on_device.plan.head, &on_device.head_norm(&passed.x)?)?;
            host(&logits)
        })
    }
}
