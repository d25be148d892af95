//! Opens a learner from the newest usable checkpoint or the start model, and rolls it back to an earlier checkpoint.

use crate::backend::engines::{load_cpu_engine, load_gpu_engine};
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
use crate::own_worker::OwnWorker;
use quorum_core::config::RunConfig;
use quorum_core::metric;
use quorum_engine::{AdamW, Device, PolicyDist, instruction_set};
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
        let model_dir = connection.model_dir.clone();
        let run_dir = PathBuf::from(&learner_start.run_dir);

        let model = Checkpoint::open(&model_dir)?.configured(&config)?;
        check_model_files(&session.reply.model_files, &model, &model_dir)?;
        let threads = options.threads(&config);
        let parts = Partition::from_config(&model.config, &model.layout, &config.train)?;
        let policy = configure_policy(&config, &model);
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
        let backend = open_backend(cx, options)?;

        let mut learner = Self {
            rule: Rule::from_config(&config.objective),
            instruction_set: describe_instruction_set(options.device, &config),
            config,
            connection,
            model,
            model_dir,
            parts,
            group,
            backend,
            policy,
            digest: String::new(),
            published_in: None,
            step: 0,
            run_dir,
            threads,
            timer: Timer::default(),
            background: None,
        };
        learner.restore(&list_checkpoints(&learner_start)).map_err(|e| learner.cause(e))?;

        let version = learner.step;
        let digest = &learner.digest;
        tracing::info!(version, committed = learner_start.committed_steps, digest, threads, "learner ready");
        Ok(learner)
    }

    /// Restores the weights and the optimiser of checkpoint `to`, instead of training on `batch`.
    ///
    /// # Errors
    /// That checkpoint or the start model is missing or has changed.
    pub fn roll_back(&mut self, batch: &Batch, to: &v1::CheckpointRef) -> Result<StepRecord, LearnerError> {
        // Step 0 has no checkpoint. With no candidates, the backend loads the start model.
        let candidates = if to.step == 0 { &[] } else { std::slice::from_ref(to) };
        let (backend, cx) = self.backend_and_context();
        let loaded_step = backend.load(cx, candidates)?;
        if loaded_step != to.step {
            let reason = format!(
                "it rolls back to checkpoints/{}, which is damaged or gone; put it back from a copy of the run \
                 directory",
                to.name
            );
            return Err(LearnerError::Batch { step: self.step, reason });
        }
        Ok(StepRecord::new(batch, 0.0, false, 0))
    }

    /// Loads the first usable checkpoint, or else the start model, and continues from its step.
    fn restore(&mut self, candidates: &[v1::CheckpointRef]) -> Result<(), LearnerError> {
        let (backend, cx) = self.backend_and_context();
        self.step = backend.load(cx, candidates)?;
        self.prepare_to_publish()
    }
}

fn open_backend(cx: Context<'_>, options: &Options) -> Result<Box<dyn Backend>, LearnerError> {
    let adamw = configure_adamw(cx.config);
    let python = cx.group.python.clone();
    let card = options.device.ordinal().filter(|_| python.is_none());
    if let Some(ordinal) = card {
        let engine = load_gpu_engine(&cx, ordinal, options)?;
        let worker = options.sample.then(|| OwnWorker::start(engine.clone(), &cx, options)).transpose()?;
        return Ok(Box::new(Native::new(engine, worker, &cx, options, adamw)));
    }
    if options.sample {
        return Err(LearnerError::Unsupported("--sample needs a GPU as --device, and a run with the native backend"));
    }
    let Some(python) = python else {
        let engine = load_cpu_engine(&cx, options)?;
        return Ok(Box::new(Native::new(engine, None, &cx, options, adamw)));
    };
    let connection = cx.connection;
    let torch = Torch::open(cx, python, options, adamw).map_err(|error| connection.cause(error))?;
    Ok(Box::new(torch))
}

/// Names the instruction set of Quorum's CPU kernels, or returns an empty string if the learner does not use them.
fn describe_instruction_set(device: Device, config: &RunConfig) -> String {
    if device == Device::Cpu && !config.learner.uses_torch() { instruction_set().to_owned() } else { String::new() }
}

fn configure_adamw(config: &RunConfig) -> AdamW {
    let optim = &config.optim;
    let max_grad_norm = if optim.grad_clip > 0.0 { optim.grad_clip } else { f32::INFINITY };
    AdamW {
        beta1: optim.beta1,
        beta2: optim.beta2,
        eps: optim.epsilon,
        weight_decay: optim.weight_decay,
        max_grad_norm,
    }
}

/// Returns how logits become the policy π: at the sampling temperature, or at 1 in supervised training.
fn configure_policy(config: &RunConfig, model: &Checkpoint) -> PolicyDist {
    let temperature = if config.objective.kind.samples() { config.rollout.temperature } else { 1.0 };
    PolicyDist {
        temperature,
        // The data's responses have whatever the chat template writes, and other trainers forbid nothing either.
        forbidden: if config.learns_responses() { Vec::new() } else { model.processor.forbidden_tokens() },
        stop: model.processor.stop_tokens().to_vec(),
    }
}

/// Checks that this machine's copy of the model's configuration and tokenizer files equals the coordinator's.
fn check_model_files(files: &[v1::SideFile], model: &Checkpoint, dir: &Path) -> Result<(), LearnerError> {
    for file in files {
        let local_hash = model.side_files().get(&file.name).map(|bytes| blake3::hash(bytes).to_hex().to_string());
        if local_hash.as_deref() != Some(file.hash.as_str()) {
            return Err(LearnerError::AnotherModel {
                dir: dir.display().to_string(),
                what: format!("{} differs", file.name),
            });
        }
    }
    Ok(())
}

/// The checkpoints that the ledger names, newest first.
fn list_checkpoints(learner_start: &v1::LearnerStart) -> Vec<v1::CheckpointRef> {
    let newest = v1::CheckpointRef {
        name: learner_start.checkpoint.clone(),
        step: learner_start.checkpoint_step,
        manifest: learner_start.checkpoint_manifest.clone(),
    };
    let mut checkpoints = vec![newest];
    checkpoints.extend_from_slice(&learner_start.older);
    checkpoints.retain(|checkpoint| !checkpoint.name.is_empty());
    checkpoints
}
