//! Opening a learner, and rolling it back: the model, the newest checkpoint that verifies, the reference policy.

use crate::backend::native::Native;
use crate::backend::torch::Torch;
use crate::backend::{Backend, Context};
use crate::batch::Batch;
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::group::Group;
use crate::learner::Learner;
use crate::metrics::{StepRecord, Timer};
use crate::objective::Rule;
use crate::options::Options;
use quorum_core::config::RunConfig;
use quorum_core::metric;
use quorum_engine::{AdamW, Device, Devices, PolicyDist};
use quorum_model::{Checkpoint, Partition};
use quorum_proto::v1;
use std::path::{Path, PathBuf};

impl<'g> Learner<'g> {
    /// Loads the newest checkpoint that verifies on every rank, else the start model.
    ///
    /// # Errors
    /// A model that cannot be read or is not the one the run began with.
    pub fn open(connection: Connection, group: &'g mut Group, options: &Options) -> Result<Self, LearnerError> {
        let session = connection.session.clone();
        let config = session.config.clone();
        let learner_start = session.reply.learner.clone().unwrap_or_default();
        let model_dir = PathBuf::from(&learner_start.model_dir);
        let run_dir = PathBuf::from(&learner_start.run_dir);
        let model = Checkpoint::open(&model_dir)?.configured(&config)?;
        same_files(&session.reply.model_files, &model, &model_dir)?;
        let threads = options.threads(&config);
        let parts = Partition::of(&model.config, &model.layout, &config.train)?;
        let policy = policy(&config, &model);
        metric::LEARNER_ROLLOUT_MISMATCH_BOUND_NATS.with([]).set(config.mismatch_bound());
        let cx = Context {
            config: &config,
            connection: &connection,
            model: &model,
            model_dir: &model_dir,
            parts: &parts,
            policy: &policy,
            run_dir: &run_dir,
            group,
            step: 0,
        };
        let backend: Box<dyn Backend> = match cx.group.python.clone() {
            Some(python) => {
                Box::new(Torch::open(cx, python, options, adamw(&config)).map_err(|e| connection.cause(e))?)
            }
            None => Box::new(Native::open(cx, options, adamw(&config))?),
        };
        let mut learner = Self {
            rule: Rule::of(&config.objective),
            instruction_set: own_kernels(&options.device, &config),
            config,
            connection,
            model,
            model_dir,
            parts,
            group,
            backend,
            policy,
            digest: String::new(),
            step: 0,
            run_dir,
            threads,
            timer: Timer::default(),
            background: None,
        };
        learner.begin(&checkpoints(&learner_start)).map_err(|e| learner.cause(e))?;
        let version = learner.step;
        let digest = &learner.digest;
        tracing::info!(version, committed = learner_start.committed_steps, digest, threads, "learner ready");
        Ok(learner)
    }

    /// A step that learns nothing: weights and optimiser are those of `to` again.
    ///
    /// # Errors
    /// That checkpoint, or the start model, is not what it was.
    pub fn roll_back(&mut self, batch: &Batch, to: &v1::CheckpointRef) -> Result<StepRecord, LearnerError> {
        let (backend, cx) = self.backend();
        if backend.load(cx, if to.step == 0 { &[] } else { std::slice::from_ref(to) })? != to.step {
            let reason = format!(
                "it rolls back to checkpoints/{}, which is damaged or gone; put it back from a copy of the run \
                 directory",
                to.name
            );
            return Err(LearnerError::Batch { step: self.step, reason });
        }
        Ok(StepRecord::of(batch, 0.0, false, 0))
    }

    fn begin(&mut self, named: &[v1::CheckpointRef]) -> Result<(), LearnerError> {
        let (backend, cx) = self.backend();
        self.step = backend.load(cx, named)?;
        self.seal()
    }
}

/// Instruction set of our own kernels, whose bits are the same in every process; empty where another backend computes.
fn own_kernels(devices: &Devices, config: &RunConfig) -> String {
    if devices.first() == Device::Cpu && !config.learner.uses_torch() { devices.describe() } else { String::new() }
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
fn checkpoints(learner_start: &v1::LearnerStart) -> Vec<v1::CheckpointRef> {
    let newest = v1::CheckpointRef {
        name: learner_start.checkpoint.clone(),
        step: learner_start.checkpoint_step,
        manifest: learner_start.checkpoint_manifest.clone(),
    };
    [newest].into_iter().chain(learner_start.older.iter().cloned()).filter(|c| !c.name.is_empty()).collect()
}
