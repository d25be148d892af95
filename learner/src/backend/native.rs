//! Quorum's own engine as the backend. Every rank holds all weights, and its shard of the optimiser's state.

use super::{Backend, Context, Delivery, Saved, Teacher};
use crate::batch::{Packs, Part};
use crate::checkpoint::{self, Contents, Loaded, Written, sharded};
use crate::error::LearnerError;
use crate::group::Group;
use crate::learner::RETRY_TIMEOUT;
use crate::objective::LogProbs;
use crate::options::Options;
use crate::own_worker::OwnWorker;
use crate::publish::{Location, Whose, announce, publish};
use crate::reference::{self, Reader};
use crate::zero::{StepError, take_step};
use quorum_cluster::member::Session;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::RunConfig;
use quorum_core::digest::params_digest;
use quorum_engine::{
    AdamW, Download, Engine, EngineError, HostWeights, Moments, Objective, OptimState, Pack, PackScores, StepStats,
    Trainer, TrainerSettings, TrainerState,
};
use quorum_model::Partition;
use quorum_proto::v1;
use quorum_rollout_worker::weights::WeightsKey;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) struct Native<E: Engine> {
    engine: E,
    trainer: E::Trainer,
    /// `None` until [`Backend::load`] has succeeded.
    models: Option<Models<E::Weights>>,
    /// The digest of [`Models::find_voting_teacher`], if the current version has one.
    teacher_digest: String,
    worker: Option<OwnWorker>,
    /// To the workers of this learner's fabric.
    broadcaster: Option<crate::broadcast::Broadcaster>,
}

/// The trainable weights of each model. They all share the engine's frozen weights.
struct Models<W> {
    policy: W,
    /// [`Teacher::Reference`].
    reference: Option<W>,
    /// [`Teacher::Average`].
    average: Option<W>,
}

impl<W> Models<W> {
    /// The teacher that is a moving average, which a checkpoint must store.
    fn find_ema_teacher(&self, config: &RunConfig) -> Option<&W> {
        self.reference.as_ref().filter(|_| config.objective.averages()).or(self.average.as_ref())
    }

    /// The teacher whose weights the workers need with this version.
    fn find_voting_teacher(&self, cx: &Context<'_>) -> Option<&W> {
        self.average.as_ref().filter(|_| cx.config.average_answers(cx.step))
    }
}

impl<E: Engine> Native<E> {
    pub fn new(engine: E, worker: Option<OwnWorker>, cx: &Context<'_>, options: &Options, optim: AdamW) -> Self {
        let trainer = engine.trainer(TrainerSettings {
            optim,
            share: cx.group.share(),
            reduction: cx.config.learner.reduction,
            checkpointing: cx.config.train.checkpointing,
        });
        Self {
            engine,
            trainer,
            models: None,
            teacher_digest: String::new(),
            worker,
            broadcaster: options
                .member
                .fabric
                .clone()
                .map(|f| crate::broadcast::Broadcaster::new(f, options.device_index())),
        }
    }

    /// Adds the teachers that the run uses to the policy.
    /// A checkpoint stores at most one teacher; any other has the `start` weights, which are read if they are missing.
    fn restore_teachers(
        &self,
        cx: &Context<'_>,
        policy: E::Weights,
        start: Option<HostWeights>,
        mut stored: Option<Vec<f32>>,
    ) -> Result<Models<E::Weights>, LearnerError> {
        let config = cx.config;
        let mut load = |is_average: bool| {
            let weights = match stored.take() {
                Some(weights) => weights.into(),
                None => start.clone().map_or_else(|| load_start_weights(cx), Ok)?,
            };
            let loaded = if is_average { self.trainer.load_average(weights) } else { self.engine.load(&weights) };
            loaded.map_err(|e| cx.engine_error(e))
        };
        let average = config.teacher.averages().then(|| load(true)).transpose()?;
        let reference = config.objective.keeps_reference().then(|| load(config.objective.averages())).transpose()?;
        Ok(Models { policy, reference, average })
    }

    fn export(&self, cx: &Context<'_>, weights: &E::Weights) -> Result<HostWeights, LearnerError> {
        self.engine.export(weights).map_err(|e| cx.engine_error(e))
    }

    /// Returns the digest of a version, and lends the version to the worker in this process.
    fn seal(&self, cx: &Context<'_>, key: WeightsKey, weights: &E::Weights) -> Result<String, LearnerError> {
        let digest = self.engine.digest(weights, cx.config.policy_hash()).map_err(|error| match error {
            EngineError::NotFinite(_) => cx.not_finite_error(),
            error => cx.engine_error(error),
        })?;
        if let Some(worker) = &self.worker {
            let params = self.engine.lend(weights).map_err(|e| cx.engine_error(e))?;
            worker.lent.insert(key, PolicyVersion { version: cx.step, params, digest: digest.clone() });
        }
        Ok(digest)
    }

    fn take_back_before(&self, version: u64) {
        if let Some(worker) = &self.worker {
            worker.lent.take_back_before(version);
        }
    }

    /// Returns the weights if they were uploaded.
    fn deliver(
        &self,
        cx: &Context<'_>,
        whose: Whose,
        weights: &E::Weights,
        digest: &str,
        delivery: Delivery,
    ) -> Result<Option<HostWeights>, LearnerError> {
        let connection = cx.connection;
        if delivery == Delivery::DigestOnly {
            connection.wait(announce(&connection.session, Location::Learner, whose, cx.step, digest))?;
            return Ok(None);
        }
        let weights = self.export(cx, weights)?;
        connection.wait(publish(&connection.session, whose, &weights, cx.step, digest, RETRY_TIMEOUT))?;
        Ok(Some(weights))
    }
}

impl<E: Engine> Backend for Native<E> {
    fn load(&mut self, cx: Context<'_>, candidates: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        // Free the old state first, or a rollback would hold two copies.
        self.models = None;
        self.take_back_before(u64::MAX);
        self.trainer.release();

        let owned = self.trainer.owned();
        let run_id = &cx.connection.session.reply.run_id;
        let loaded = checkpoint::load_newest(cx.run_dir, candidates, cx.parts, run_id, &owned, cx.group)?;
        let Some(Loaded { state, weights, teacher, m, v }) = loaded else {
            let start = load_start_weights(&cx)?;
            let policy = self.trainer.restore(start.clone(), Moments::new(owned.len()));
            let policy = policy.map_err(|e| cx.engine_error(e))?;
            self.models = Some(self.restore_teachers(&cx, policy, Some(start), None)?);
            return Ok(0);
        };

        let step = state.step;
        let policy = self.trainer.restore(weights.into(), Moments { m, v, t: state.adam_steps });
        let policy = policy.map_err(|source| LearnerError::Engine { step, source })?;
        self.models = Some(self.restore_teachers(&cx, policy, None, teacher)?);
        Ok(step)
    }

    fn score(&mut self, cx: Context<'_>, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let weights = models.reference.as_ref().filter(|_| reader == Reader::Reference).unwrap_or(&models.policy);
        reference::score_step(&self.engine, weights, packs, reader, cx.policy).map_err(|e| cx.engine_error(e))
    }

    fn backward(
        &mut self,
        cx: Context<'_>,
        packs: &[Pack],
        questions: &[usize],
        objective: &Objective,
    ) -> Result<Vec<PackScores>, LearnerError> {
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let questions = crate::encode::keeps_questions_together(cx.config).then_some(questions);
        self.trainer.backward(&models.policy, packs, questions, cx.policy, objective).map_err(|e| cx.engine_error(e))
    }

    fn clear_gradient(&mut self) -> Result<(), LearnerError> {
        self.trainer.clear_gradient();
        Ok(())
    }

    fn step(&mut self, cx: Context<'_>, part: &Part, rate: f32) -> Result<(StepStats, Duration), LearnerError> {
        self.take_back_before(cx.config.sampled_by(cx.step + 1));
        let models = self.models.as_mut().ok_or_else(not_loaded_error)?;
        match take_step(cx.group.ranks(), &mut self.trainer, &mut models.policy, part.packs.len(), rate) {
            Ok(step) => Ok((step.stats, step.communication)),
            Err(StepError::Engine(e)) => Err(cx.engine_error(e)),
            Err(StepError::Collective(source)) => Err(LearnerError::Group { what: "optimiser step", source }),
        }
    }

    fn update_teacher(&mut self, cx: Context<'_>, teacher: Teacher, rate: f32) -> Result<(), LearnerError> {
        let models = self.models.as_mut().ok_or_else(not_loaded_error)?;
        let teacher_weights = match teacher {
            Teacher::Reference => models.reference.as_mut(),
            Teacher::Average => models.average.as_mut(),
        };
        let Some(teacher_weights) = teacher_weights else { return Ok(()) };
        self.trainer.follow(teacher_weights, &models.policy, rate).map_err(|e| cx.engine_error(e))
    }

    fn prepare_to_publish(&mut self, cx: Context<'_>) -> Result<String, LearnerError> {
        self.take_back_before(cx.config.sampled_by(cx.step));
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        if let Some(teacher) = models.find_voting_teacher(&cx) {
            self.teacher_digest = self.seal(&cx, WeightsKey::Teacher(cx.step), teacher)?;
        }
        self.seal(&cx, WeightsKey::Policy(cx.step), &models.policy)
    }

    fn publish(&mut self, cx: Context<'_>, digest: &str, delivery: Delivery) -> Result<(), LearnerError> {
        if !cx.group.leads() {
            return Ok(());
        }
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        if let Some(teacher) = models.find_voting_teacher(&cx) {
            self.deliver(&cx, Whose::Teacher, teacher, &self.teacher_digest, delivery)?;
        }
        let uploaded = self.deliver(&cx, Whose::Policy, &models.policy, digest, delivery)?;
        if let Some((broadcaster, policy)) = self.broadcaster.as_mut().zip(uploaded) {
            cx.connection.wait(async {
                broadcaster.begin(&cx.connection.session, &policy, cx.step).await;
                Ok::<(), LearnerError>(())
            })?;
        }
        Ok(())
    }

    fn is_sampling(&self) -> bool {
        self.worker.as_ref().is_some_and(OwnWorker::is_running)
    }

    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError> {
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let writer = CheckpointWriter {
            run_dir: cx.run_dir.to_owned(),
            parts: cx.parts.clone(),
            step: cx.step,
            session: cx.connection.session.clone(),
            teacher: models.find_ema_teacher(cx.config).map(|teacher| self.export(&cx, teacher)).transpose()?,
        };
        let state = self.trainer.read_state(&models.policy).map_err(|e| cx.engine_error(e))?;
        let group = Some(cx.group).filter(|group| group.share().world > 1);
        let download = match state {
            TrainerState::OnHost { master, optim } => return writer.write(group, &master, optim).map(Saved::Durable),
            TrainerState::OnDevice(download) => download,
        };
        match group {
            // Several ranks write together, over the connection that their next step needs.
            Some(_) => writer.download_and_write(group, download).map(Saved::Durable),
            None => Ok(Saved::Pending(Box::new(move || writer.download_and_write(None, download)))),
        }
    }
}

/// What a checkpoint needs beside the trainer's state.
struct CheckpointWriter {
    run_dir: PathBuf,
    parts: Partition,
    step: u64,
    session: Session,
    teacher: Option<HostWeights>,
}

impl CheckpointWriter {
    /// `group` is `None` for a single rank.
    fn write(&self, group: Option<&mut Group>, master: &[f32], optim: OptimState) -> Result<Written, LearnerError> {
        let reply = &self.session.reply;
        let state = checkpoint::state(self.step, optim.t, &params_digest(master), &reply.run_id, &reply.config_digest);
        let contents =
            Contents { parts: &self.parts, state: &state, weights: master, teacher: self.teacher.as_deref() };
        match group {
            Some(group) => sharded::write(group, &self.run_dir, contents, optim),
            None => Ok(checkpoint::write(&self.run_dir, contents, optim)?),
        }
    }

    fn download_and_write(&self, group: Option<&mut Group>, download: Download) -> Result<Written, LearnerError> {
        let downloaded = download().map_err(|source| LearnerError::Engine { step: self.step, source })?;
        self.write(group, &downloaded.master, downloaded.moments.as_state())
    }
}

fn not_loaded_error() -> LearnerError {
    LearnerError::Engine { step: 0, source: EngineError::Request("no weights are loaded".into()) }
}

/// Loads the trainable weights of version 0, and checks that they are those the run began with.
fn load_start_weights(cx: &Context<'_>) -> Result<HostWeights, LearnerError> {
    let weights = match cx.parts.lora {
        Some(_) => cx.parts.fresh_adapters(cx.config.run.seed),
        None => cx.model.stored()?.load(&cx.parts.trainable)?,
    };
    cx.check_start_digest(|| cx.config.policy_hash().digest(&weights))?;
    Ok(weights.into())
}
