//! The engine: shapes and caches behind a cheap handle; entry points for scoring.
//! Generation and training have their own files.

#[cfg(feature = "candle")]
use crate::candle::Call;
use crate::cpu::generate::{Decoder, Rollout};
use crate::cpu::head::Policy;
use crate::cpu::pool::Pool;
use crate::cpu::store::Filler;
#[cfg(feature = "candle")]
use crate::cpu::store::Frozen;
use crate::device::{Device, Devices};
use crate::error::EngineError;
use crate::kernels::isa::{Isa, available};
use crate::plan::batch::{Sharing, TokenBatch, check_prompt};
use crate::plan::frozen_tower::{FullPrecisionTower, TowerLoader};
use crate::plan::{Plan, VisionPlan};
use crate::sampling::check;
use crate::schedule::{packs_sharing_images, side_by_side};
use crate::types::{GenRequest, Pack, PackScores, PolicyDist, Sample};
use quorum_core::footprint::ROWS;
use quorum_model::memo::Memo;
use quorum_model::{Arithmetic, FeatureCache, Layout, ModelConfig, Partition, RawTensor};
use std::sync::Arc;

/// A model's arithmetic without its weights. Cheap to clone; clones share caches.
#[derive(Clone)]
pub struct Engine {
    pub(crate) plan: Arc<Plan>,
    pub(crate) pool: Arc<Pool>,
    parts: Arc<Partition>,
    pub(crate) threads: usize,
    devices: Devices,
    pub(crate) backend: Backend,
}

/// What computes.
#[derive(Clone)]
pub(crate) enum Backend {
    /// The exact kernels of `cpu`, on panels of the pool.
    Cpu,
    /// Tensors of candle, which hold the weights themselves.
    #[cfg(feature = "candle")]
    Candle(Arc<crate::candle::CandleBackend>),
}

impl Engine {
    /// An engine for full training: every tensor of `layout` learns.
    ///
    /// # Errors
    /// Names the tensor or shape that does not fit; also on an x86-64 CPU without AVX2.
    pub fn new(config: &ModelConfig, layout: Arc<Layout>, threads: usize) -> Result<Self, EngineError> {
        Self::loader(config, Partition::full(layout), false, threads)?.finish()
    }

    /// Begins an engine with frozen weights, which the loader takes over tensor by tensor; with `bf16` their matrices
    /// are held as bf16.
    ///
    /// # Errors
    /// As for [`Engine::new`].
    pub fn loader(config: &ModelConfig, parts: Partition, bf16: bool, threads: usize) -> Result<Loader, EngineError> {
        Self::loader_on(Device::Cpu, config, parts, bf16, threads)
    }

    /// [`Engine::loader`] for another device, or for several that hold a part of the model each.
    /// A new backend changes the arithmetic, not the interface: see `docs/clusters/gpus.md` for what differs.
    ///
    /// # Errors
    /// As for [`Engine::new`], or a device that this executable or this machine does not have, or a number of them that
    /// does not fit the model.
    pub fn loader_on(
        devices: impl Into<Devices>,
        config: &ModelConfig,
        parts: Partition,
        bf16: bool,
        threads: usize,
    ) -> Result<Loader, EngineError> {
        Loader::new(devices.into(), config, parts, bf16, threads)
    }

    /// Where it computes.
    pub fn devices(&self) -> &Devices {
        &self.devices
    }

    /// The layout of the trainable parameters, shared by the flat buffers of weights, gradients and moments.
    pub fn layout(&self) -> &Arc<Layout> {
        &self.parts.trainable
    }

    /// Which tensors learn.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.parts
    }

    /// Bytes in use on the GPUs it computes on, by whatever process; `None` on another device.
    pub fn gpu_memory(&self) -> Option<u64> {
        match &self.backend {
            Backend::Cpu => None,
            #[cfg(feature = "candle")]
            Backend::Candle(backend) => backend.gpu_memory(),
        }
    }

    /// Bytes of the weights that each of its devices holds: the frozen ones, and `weights` as they are held for
    /// computing. Empty on `cpu`.
    ///
    /// # Errors
    /// `weights` has the wrong length, or a device fails.
    #[cfg(feature = "candle")]
    pub fn device_bytes(&self, weights: &[f32]) -> Result<Vec<usize>, EngineError> {
        match &self.backend {
            Backend::Cpu => Ok(Vec::new()),
            Backend::Candle(backend) => backend.weight_bytes(self, weights),
        }
    }

    /// Threads used at most.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Samples all groups in one ragged batch; every row is independent of what else is in the batch (bit for bit).
    /// `cancel` is polled once per token.
    ///
    /// # Errors
    /// A request that does not fit the model, logits that are not finite, or [`EngineError::Cancelled`].
    pub fn generate(
        &self,
        weights: &[f32],
        groups: &[GenRequest],
        cancel: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Vec<Sample>>, EngineError> {
        #[cfg(feature = "candle")]
        if let Backend::Candle(backend) = &self.backend {
            let (policies, last) = self.check_requests(groups)?;
            return backend.generate(self, weights, groups, &policies, last, cancel);
        }
        let mut decoder = self.decoder(weights)?;
        let mut rollouts = decoder.prefill(groups, cancel)?;
        while !rollouts.iter().all(Rollout::is_done) {
            decoder.advance(&mut rollouts, cancel)?;
        }
        Ok(rollouts.into_iter().map(Rollout::into_samples).collect())
    }

    /// Whether prompts can join a batch that is under way ([`Engine::decoder`]): on `cpu`.
    pub fn batches_continuously(&self) -> bool {
        matches!(self.backend, Backend::Cpu)
    }

    /// [`Engine::generate`] token by token, with the same bits, for callers who bring new prompts while others are
    /// decoded.
    ///
    /// # Errors
    /// `weights` has the wrong length, or the device only supports whole batches.
    pub fn decoder<'a>(&'a self, weights: &'a [f32]) -> Result<Decoder<'a>, EngineError> {
        if !self.batches_continuously() {
            return Err(EngineError::Request("this device decodes whole batches only".into()));
        }
        Decoder::new(self, weights)
    }

    /// Checks all requests; returns their policies and the largest position.
    pub(crate) fn check_requests(&self, groups: &[GenRequest]) -> Result<(Vec<Policy>, i32), EngineError> {
        let mut last = 0;
        for g in groups {
            check(&g.sampling)?;
            last = last.max(check_prompt(&self.plan, g.prompt, g.sampling.max_new_tokens as usize)?);
        }
        let policies = groups.iter().map(|g| Policy::new(&g.policy, self.plan.head.n_out));
        Ok((policies.collect::<Result<_, _>>()?, last))
    }

    /// Log-prob, entropy and self-certainty of given completions: the training forward, no gradient.
    /// Bit for bit what [`Engine::generate`] reports.
    ///
    /// # Errors
    /// A prompt or completion that does not fit the model, or logits that are not finite.
    pub fn score(&self, weights: &[f32], packs: &[Pack], policy: &PolicyDist) -> Result<Vec<PackScores>, EngineError> {
        let policy = Policy::new(policy, self.plan.head.n_out)?;
        let last = self.check_packs(packs, &policy)?;
        #[cfg(feature = "candle")]
        if let Backend::Candle(backend) = &self.backend {
            let members: Vec<usize> = (0..packs.len()).collect();
            let call = Call { engine: self, packs, members: &members, policy: &policy, last };
            return backend.score(weights, &call);
        }
        let panels = self.pool.panels(&self.plan, weights, self.threads)?;
        let rope = self.pool.rope(&self.plan, last);
        let order: Vec<usize> = (0..packs.len()).collect();
        let parts = packs_sharing_images(&self.plan, packs, ROWS);
        let results = side_by_side(self.threads, parts.len(), |i| {
            let members = &order[parts[i].clone()];
            let (batch, mut scores) = self.batch(packs, members, Sharing::Images, &rope);
            let w = panels.weights(weights);
            self.pool.with_workspace(|ws| self.plan.score(&w, &batch, &policy, &mut scores, ws))?;
            Ok(scores)
        })?;
        Ok(results.into_iter().flatten().collect())
    }

    /// The ragged batch of some packs, and score tables of their shape.
    pub(crate) fn batch<'a>(
        &self,
        packs: &[Pack<'a>],
        members: &[usize],
        sharing: Sharing,
        rope: &crate::plan::rope_table::RopeTable,
    ) -> (TokenBatch<'a>, Vec<PackScores>) {
        let mut batch = TokenBatch { sharing, ..TokenBatch::default() };
        let mut scores = Vec::with_capacity(members.len());
        for &i in members {
            batch.push(&self.plan, rope, packs[i].prompt, &packs[i].completions);
            let zeros: Vec<Vec<f32>> = packs[i].completions.iter().map(|c| vec![0.0; c.len()]).collect();
            scores.push(PackScores { logprobs: zeros.clone(), entropy: zeros.clone(), certainty: zeros });
        }
        (batch, scores)
    }

    /// Checks all packs; returns the largest position.
    pub(crate) fn check_packs(&self, packs: &[Pack], policy: &Policy) -> Result<i32, EngineError> {
        let mut last = 0;
        for pack in packs {
            let longest = pack.completions.iter().map(|c| c.len()).max().unwrap_or(0);
            last = last.max(check_prompt(&self.plan, pack.prompt, longest)?);
            for &token in pack.completions.iter().copied().flatten() {
                if token as usize >= self.plan.head.n_out || policy.forbids(token) {
                    let why = "which the policy gives no probability (outside the vocabulary or forbidden)";
                    return Err(EngineError::Request(format!("a completion holds token {token}, {why}")));
                }
            }
        }
        Ok(last)
    }
}

/// Takes the frozen weights over, then becomes an [`Engine`].
pub struct Loader {
    plan: Plan,
    parts: Partition,
    filler: Holder,
    tower: Option<TowerLoader>,
    /// The plan of the tower in full precision, if it computes in 8 bits.
    vision_before_int8: Option<VisionPlan>,
    threads: usize,
    devices: Devices,
}

/// Where the frozen weights go.
enum Holder {
    Panels(Box<Filler>),
    #[cfg(feature = "candle")]
    Candle(Box<crate::candle::BackendFiller>),
}

impl Holder {
    fn as_panels(&mut self) -> Option<&mut Filler> {
        match self {
            Self::Panels(filler) => Some(filler),
            #[cfg(feature = "candle")]
            Self::Candle(_) => None,
        }
    }
}

impl Loader {
    fn new(
        devices: Devices,
        config: &ModelConfig,
        parts: Partition,
        bf16: bool,
        threads: usize,
    ) -> Result<Self, EngineError> {
        let needed = if devices.first() == Device::Cpu { Arithmetic::Cpu } else { Arithmetic::Everywhere };
        if config.family.arithmetic < needed {
            return Err(EngineError::Shape(format!(
                "Quorum's own engine cannot compute {} on {devices}; train with learner.backend=torch and sample with \
                 --engine-url",
                config.family.model_type
            )));
        }
        devices.check()?;
        let plan = Plan::new(config, &parts)?;
        let threads = threads.max(1);
        let filler = match devices.first() {
            #[cfg(feature = "candle")]
            Device::CandleCpu | Device::Cuda(_) => {
                Holder::Candle(Box::new(crate::candle::BackendFiller::new(&devices, &plan, &parts, bf16)?))
            }
            _ if available() == [Isa::Baseline] => return Err(EngineError::Processor),
            _ => Holder::Panels(Box::new(Filler::new(&plan, &parts, bf16, threads))),
        };
        let tower = TowerLoader::new(config, &parts, bf16, &devices);
        Ok(Self { plan, parts, filler, tower, vision_before_int8: None, threads, devices })
    }

    /// Keeps the outputs of the vision tower in `cache`, if the tower is frozen.
    /// Call it before the first [`Loader::put`].
    pub fn with_cache(mut self, cache: Option<FeatureCache>) -> Self {
        if let Some(tower) = &mut self.tower {
            tower.cache = cache.map(Arc::new);
        }
        self
    }

    /// Names the digest of all frozen weights, by which the cache knows them without hashing them. Call it before the
    /// first [`Loader::put`], and finish only once the weights are known to have that digest.
    pub fn with_digest(mut self, digest: &str, memo: Memo) -> Self {
        if let Some(tower) = &mut self.tower {
            tower.recall_hashes(digest, &self.parts, memo);
        }
        self
    }

    /// Has a frozen vision tower compute in 8 bits, on [`Device::Cpu`]. Call it before the first [`Loader::put`].
    pub fn with_int8(mut self, on: bool) -> Self {
        let parts = (&mut self.filler, self.tower.as_ref().filter(|_| on), &mut self.plan.vision);
        if let (Holder::Panels(filler), Some(_), Some(vision)) = parts {
            self.vision_before_int8 = Some(vision.clone());
            vision.use_int8();
            filler.use_int8(&self.plan);
        }
        self
    }

    /// Keeps a tower that computes in 8 bits also in full precision, for the images that ask for that.
    /// Call it before the first [`Loader::put`].
    pub fn with_full_precision_too(mut self, on: bool) -> Self {
        if let Some(filler) = self.filler.as_panels() {
            filler.keeps_full_precision = on;
        }
        self
    }

    /// Takes a frozen tensor over; a name that is not among the frozen ones is left alone.
    ///
    /// # Errors
    /// A tensor of another size.
    pub fn put(&mut self, name: &str, tensor: &RawTensor) -> Result<(), EngineError> {
        let Some(entry) = self.parts.frozen.get(name) else { return Ok(()) };
        if let Some(tower) = &mut self.tower {
            tower.put(entry, tensor);
        }
        match &mut self.filler {
            Holder::Panels(filler) => filler.put(entry, tensor),
            #[cfg(feature = "candle")]
            Holder::Candle(filler) => filler.put(entry, tensor),
        }
    }

    /// The engine, once every frozen tensor was put.
    ///
    /// # Errors
    /// Names a tensor that did not come.
    pub fn finish(mut self) -> Result<Engine, EngineError> {
        if let Some(tower) = &self.tower {
            self.plan.frozen_tower = Some(Arc::new(tower.build(self.vision_before_int8.is_some())));
            let is_kept = self.filler.as_panels().is_some_and(|filler| filler.keeps_full_precision);
            if let Some(vision) = self.vision_before_int8.filter(|_| is_kept) {
                let frozen = tower.build(false);
                self.plan.full_precision_tower = Some(Arc::new(FullPrecisionTower { vision, frozen }));
            }
        }
        let (frozen, backend) = match self.filler {
            Holder::Panels(filler) => (filler.finish(&self.parts)?, Backend::Cpu),
            #[cfg(feature = "candle")]
            Holder::Candle(filler) => {
                (Frozen::default(), Backend::Candle(Arc::new(filler.finish(&self.plan, &self.parts)?)))
            }
        };
        let pool = Arc::new(Pool::new(&self.plan, &self.parts, frozen));
        Ok(Engine {
            plan: Arc::new(self.plan),
            pool,
            parts: Arc::new(self.parts),
            threads: self.threads,
            devices: self.devices,
            backend,
        })
    }
}
