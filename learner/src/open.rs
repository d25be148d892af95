//! Opening a learner, and rolling it back: the model, the newest checkpoint that verifies, the reference policy.

use crate::batch::Batch;
use crate::checkpoint::{self, Loaded, Origin};
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::group::Group;
use crate::learner::Learner;
use crate::metrics::{StepRecord, Timer};
use crate::objective::Rule;
use crate::options::Options;
use crate::zero::Zero;
use quorum_core::config::RunConfig;
use quorum_core::digest::policy_digest;
use quorum_core::metric;
use quorum_engine::{AdamW, Device, Devices, Engine, PolicyDist, Trainer};
use quorum_model::{Checkpoint, FeatureCache, FrozenSource, Partition};
use quorum_proto::v1;
use std::path::{Path, PathBuf};
use std::sync::Arc;

impl<'g> Learner<'g> {
    /// Loads the newest checkpoint that verifies on every rank, else the start model.
    ///
    /// # Errors
    /// A model that cannot be read or is not the one the run began with.
    pub fn open(connection: Connection, group: &'g mut Group, options: &Options) -> Result<Self, LearnerError> {
        let session = connection.session.clone();
        let config = session.config.clone();
        let place = session.reply.learner.clone().unwrap_or_default();
        let (model_dir, run_dir) = (PathBuf::from(&place.model_dir), PathBuf::from(&place.run_dir));
        let model = Checkpoint::open(&model_dir)?.configured(&config)?;
        same_files(&session.reply.model_files, &model, &model_dir)?;
        let threads = options.threads(&config);
        let engine = engine(&model, &model_dir, &session.reply, &config, &options.device, threads)?;
        let share = group.share();
        let zero = Zero::new(engine.partition().trainable.total(), share, config.learner.reduction);
        let trainer = Trainer::sharded(engine, share.own_lanes(), adamw(&config), zero.owned());
        let trainer =
            trainer.with_checkpointing(config.train.checkpointing).with_shared_prefixes(config.learner.share_prefixes);
        let rule = Rule::of(&config.objective);
        #[cfg(feature = "nccl")]
        let broadcaster =
            options.member.fabric.clone().map(|f| crate::broadcast::Broadcaster::new(f, options.device_index()));
        let policy = policy(&config, &model);
        metric::LEARNER_ROLLOUT_MISMATCH_BOUND_NATS.with([]).set(config.mismatch_bound());
        let mut learner = Self {
            reference: None,
            average: None,
            config,
            connection,
            model,
            group,
            trainer,
            zero,
            rule,
            policy,
            weights: Arc::default(),
            digest: String::new(),
            step: 0,
            run_dir,
            threads,
            instruction_set: own_kernels(&options.device),
            timer: Timer::default(),
            #[cfg(feature = "nccl")]
            broadcaster,
        };
        learner.step = learner.load(&checkpoints(&place))?;
        let (version, digest) = (learner.step, &learner.digest);
        tracing::info!(version, committed = place.committed_steps, digest, threads, "learner ready");
        Ok(learner)
    }

    /// A step that learns nothing: weights and optimiser are those of `to` again.
    ///
    /// # Errors
    /// That checkpoint, or the start model, is not what it was.
    pub fn roll_back(&mut self, batch: &Batch, to: &v1::CheckpointRef) -> Result<StepRecord, LearnerError> {
        // Room first, or all would be held twice. Zeros take none until they are written, and are the start model's moments.
        (self.weights, self.reference) = Default::default();
        let (step, owned) = (self.step, self.zero.owned().len());
        let emptied = self.trainer.restore(vec![0.0; owned], vec![0.0; owned], 0);
        emptied.map_err(|source| LearnerError::Engine { step, source })?;
        if self.load(if to.step == 0 { &[] } else { std::slice::from_ref(to) })? != to.step {
            let reason = format!(
                "it rolls back to checkpoints/{}, which is damaged or gone; put it back from a copy of the run directory",
                to.name
            );
            return Err(LearnerError::Batch { step, reason });
        }
        Ok(StepRecord::of(batch, 0.0, false, 0))
    }

    /// Takes weights, optimiser and teacher from the first of `named` that verifies on every rank, else from the start model. Returns their step.
    fn load(&mut self, named: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        let (config, reply) = (&self.config, &self.connection.session.reply);
        let (parts, owned) = (self.trainer.engine().partition().clone(), self.zero.owned());
        // Also those of before the run was extended.
        let digests: Vec<String> = config.generations().iter().map(quorum_core::config::digest).collect();
        let origin = Origin { run_id: &reply.run_id, config_digests: &digests };
        let loaded = checkpoint::load_newest(&self.run_dir, named, &parts, origin, &owned, self.group)
            .map_err(|e| self.connection.cause(e))?;
        let start = || start_weights(&self.model, &parts, reply, config);
        let (step, weights, teacher) = match loaded {
            Some(Loaded { state, weights, teacher, m, v }) => {
                let restored = self.trainer.restore(m, v, state.adam_steps);
                restored.map_err(|source| LearnerError::Engine { step: state.step, source })?;
                (state.step, weights, teacher)
            }
            None => (0, start()?, None),
        };
        let or_start = |kept: Option<Vec<f32>>| match kept {
            Some(kept) => Ok(kept),
            None if step == 0 => Ok(weights.clone()),
            None => start(),
        };
        let (average, reference) = if config.teacher.averages() { (teacher, None) } else { (None, teacher) };
        self.average = config.teacher.averages().then(|| or_start(average).map(Arc::new)).transpose()?;
        self.reference = config.objective.keeps_reference().then(|| or_start(reference)).transpose()?;
        self.digest = policy_digest(&weights, config.train.precision);
        self.weights = Arc::new(weights);
        Ok(step)
    }
}

/// Instruction set of our own kernels, whose bits are the same in every process; empty where another backend computes.
fn own_kernels(devices: &Devices) -> String {
    if devices.first() == Device::Cpu { devices.describe() } else { String::new() }
}

fn adamw(config: &RunConfig) -> AdamW {
    let o = &config.optim;
    let max_grad_norm = if o.grad_clip > 0.0 { o.grad_clip } else { f32::INFINITY };
    AdamW { beta1: o.beta1, beta2: o.beta2, eps: o.epsilon, weight_decay: o.weight_decay, max_grad_norm }
}

/// π: at the sampling temperature for policy optimisation, the model's own for supervised tuning.
fn policy(config: &RunConfig, model: &Checkpoint) -> PolicyDist {
    let temperature = if config.objective.kind.samples() { config.rollout.temperature } else { 1.0 };
    PolicyDist {
        temperature,
        forbidden: model.processor.forbidden_tokens(),
        stop: model.processor.stop_tokens().to_vec(),
    }
}

/// The engine with the frozen weights in place.
fn engine(
    model: &Checkpoint,
    dir: &Path,
    reply: &v1::JoinReply,
    config: &RunConfig,
    devices: &Devices,
    threads: usize,
) -> Result<Engine, LearnerError> {
    let parts = Partition::of(&model.config, &model.layout, &config.train)?;
    let source = FrozenSource::new(model.stored()?, &parts);
    if source.total() > 0 {
        let found = source.digest();
        if found != reply.frozen_digest {
            let what = format!("its frozen weights have digest {found}, the run began with {}", reply.frozen_digest);
            return Err(LearnerError::AnotherModel { dir: dir.display().to_string(), what });
        }
    }
    let at = |source| LearnerError::Engine { step: 0, source };
    let loader = Engine::loader_on(devices.clone(), &model.config, parts, source.bf16(), threads).map_err(at)?;
    let mut loader = loader.with_cache(FeatureCache::configured(&config.cache));
    source.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(at))?;
    loader.finish().map_err(at)
}

/// The trainable weights of version 0, if they are those the run began with (an empty digest: it begins now).
fn start_weights(
    model: &Checkpoint,
    parts: &Partition,
    reply: &v1::JoinReply,
    config: &RunConfig,
) -> Result<Vec<f32>, LearnerError> {
    let weights = match parts.lora {
        Some(_) => parts.fresh_adapters(config.run.seed),
        None => model.stored()?.load(&parts.trainable)?,
    };
    let digest = reply.start_weights_digest.as_str();
    if !digest.is_empty() {
        let found = policy_digest(&weights, config.train.precision);
        if found != digest {
            let what = format!("its weights have digest {found}, the run began with {digest}");
            let dir = reply.learner.as_ref().map(|place| place.model_dir.clone()).unwrap_or_default();
            return Err(LearnerError::AnotherModel { dir, what });
        }
    }
    Ok(weights)
}

/// The model directory as this machine sees it must be the coordinator's.
fn same_files(files: &[v1::SideFile], model: &Checkpoint, dir: &Path) -> Result<(), LearnerError> {
    for file in files {
        let here = model.side_files().get(&file.name).map(|bytes| blake3::hash(bytes).to_hex().to_string());
        if here.as_deref() != Some(file.hash.as_str()) {
            return Err(LearnerError::AnotherModel {
                dir: dir.display().to_string(),
                what: format!("{} differs", file.name),
            });
        }
    }
    Ok(())
}

/// The checkpoints that the ledger names, newest first.
fn checkpoints(place: &v1::LearnerStart) -> Vec<v1::CheckpointRef> {
    let newest = v1::CheckpointRef {
        name: place.checkpoint.clone(),
        step: place.checkpoint_step,
        manifest: place.checkpoint_manifest.clone(),
    };
    [newest].into_iter().chain(place.older.iter().cloned()).filter(|c| !c.name.is_empty()).collect()
}
