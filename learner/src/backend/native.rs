//! Quorum's own engine as the backend. Every rank holds all weights, and its shard of the optimiser's state.

use super::{Backend, Context, Saved, Teacher};
use crate::batch::{Packs, Part};
use crate::checkpoint::{self, Contents, Loaded, sharded};
use crate::error::LearnerError;
use crate::learner::RETRY_TIMEOUT;
use crate::objective::LogProbs;
use crate::options::Options;
use crate::publish::{Whose, publish};
use crate::reference::{self, Reader};
use crate::zero::{StepError, take_step};
use quorum_core::config::RunConfig;
use quorum_core::digest::{params_digest, policy_digest};
use quorum_core::parallel::each;
use quorum_engine::{
    AdamW, CpuEngine, Engine, EngineError, HostWeights, Moments, Objective, Pack, PackScores, StepStats, Trainer,
    TrainerSettings, TrainerState,
};
use quorum_model::FeatureCache;
use quorum_proto::v1;
use std::time::Duration;

/// How many weights a thread checks for non-finite values at a time.
const FINITE_CHECK_CHUNK: usize = 1 << 24;

pub(crate) struct Native<E: Engine> {
    engine: E,
    trainer: E::Trainer,
    /// `None` until [`Backend::load`] has succeeded.
    models: Option<Models<E::Weights>>,
    /// To the workers of this learner's fabric.
    #[cfg(feature = "nccl")]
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
}

/// Creates an engine on the CPU, with the run's frozen weights.
pub(crate) fn load_cpu_engine(cx: &Context<'_>, options: &Options) -> Result<CpuEngine, LearnerError> {
    let config = cx.config;
    let frozen = cx.open_frozen_weights()?;
    let engine_error = |e| cx.engine_error(e);
    let loader = CpuEngine::loader(&cx.model.config, cx.parts.clone(), frozen.bf16(), options.threads(config));
    let cache = FeatureCache::configured(&config.cache);
    let mut loader = loader.map_err(engine_error)?.with_cache(cache).with_int8(config.model.int8);
    frozen.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(engine_error))?;
    loader.finish().map_err(engine_error)
}

impl<E: Engine> Native<E> {
    #[cfg_attr(not(feature = "nccl"), expect(unused_variables))]
    pub fn new(engine: E, cx: &Context<'_>, options: &Options, optim: AdamW) -> Self {
        let trainer = engine.trainer(TrainerSettings {
            optim,
            share: cx.group.share(),
            reduction: cx.config.learner.reduction,
            checkpointing: cx.config.train.checkpointing,
            shares_prefixes: cx.config.learner.share_prefixes,
        });
        Self {
            engine,
            trainer,
            models: None,
            #[cfg(feature = "nccl")]
            broadcaster: options
                .member
                .fabric
                .clone()
                .map(|f| crate::broadcast::Broadcaster::new(f, options.device_index())),
        }
    }

    /// Adds the teachers that the run uses to the policy of `step`.
    /// A checkpoint stores at most one teacher; any other has the start weights.
    fn restore_teachers(
        &self,
        cx: &Context<'_>,
        policy: E::Weights,
        step: u64,
        mut stored: Option<Vec<f32>>,
    ) -> Result<Models<E::Weights>, LearnerError> {
        let load = |weights: HostWeights| self.engine.load(&weights).map_err(|e| cx.engine_error(e));
        let mut take_weights = || match stored.take() {
            Some(weights) => load(weights.into()),
            None if step == 0 => Ok(policy.clone()),
            None => load(load_start_weights(cx)?.into()),
        };
        let average = cx.config.teacher.averages().then(&mut take_weights).transpose()?;
        let reference = cx.config.objective.keeps_reference().then(take_weights).transpose()?;
        Ok(Models { policy, reference, average })
    }

    fn export(&self, cx: &Context<'_>, weights: &E::Weights) -> Result<HostWeights, LearnerError> {
        self.engine.export(weights).map_err(|e| cx.engine_error(e))
    }
}

impl<E: Engine> Backend for Native<E> {
    fn load(&mut self, cx: Context<'_>, candidates: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        // Free the old state first, or a rollback would hold two copies.
        self.models = None;
        self.trainer.release();

        let owned = self.trainer.owned();
        let run_id = &cx.connection.session.reply.run_id;
        let loaded = checkpoint::load_newest(cx.run_dir, candidates, cx.parts, run_id, &owned, cx.group)?;
        let Some(Loaded { state, weights, teacher, m, v }) = loaded else {
            let policy = self.trainer.restore(load_start_weights(&cx)?.into(), Moments::new(owned.len()));
            let policy = policy.map_err(|e| cx.engine_error(e))?;
            self.models = Some(self.restore_teachers(&cx, policy, 0, None)?);
            return Ok(0);
        };

        let step = state.step;
        let policy = self.trainer.restore(weights.into(), Moments { m, v, t: state.adam_steps });
        let policy = policy.map_err(|source| LearnerError::Engine { step, source })?;
        self.models = Some(self.restore_teachers(&cx, policy, step, teacher)?);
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
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let policy = self.export(&cx, &models.policy)?;
        let chunks: Vec<&[f32]> = policy.chunks(FINITE_CHECK_CHUNK).collect();
        let finite_by_chunk = each(&chunks, |chunk| chunk.iter().all(|weight| weight.is_finite()), || false);
        if finite_by_chunk.contains(&false) {
            return Err(cx.not_finite_error());
        }
        Ok(policy_digest(&policy, cx.parts.precision))
    }

    fn publish(&mut self, cx: Context<'_>, digest: &str) -> Result<(), LearnerError> {
        if !cx.group.leads() {
            return Ok(());
        }
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let connection = cx.connection;
        if let Some(average) = &models.average
            && cx.config.average_answers(cx.step)
        {
            let average = self.export(&cx, average)?;
            let digest = policy_digest(&average, cx.parts.precision);
            connection.wait(publish(&connection.session, Whose::Teacher, &average, cx.step, &digest, RETRY_TIMEOUT))?;
        }
        let policy = self.export(&cx, &models.policy)?;
        connection.wait(publish(&connection.session, Whose::Policy, &policy, cx.step, digest, RETRY_TIMEOUT))?;
        #[cfg(feature = "nccl")]
        if let Some(broadcaster) = &mut self.broadcaster {
            connection.wait(async {
                broadcaster.begin(&connection.session, &policy, cx.step).await;
                Ok::<(), LearnerError>(())
            })?;
        }
        Ok(())
    }

    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError> {
        let models = self.models.as_ref().ok_or_else(not_loaded_error)?;
        let reply = &cx.connection.session.reply;
        let teacher = models.find_ema_teacher(cx.config).map(|teacher| self.export(&cx, teacher)).transpose()?;
        let TrainerState { master, optim } = self.trainer.read_state(&models.policy).map_err(|e| cx.engine_error(e))?;
        let digest = params_digest(&master);
        let state = checkpoint::state(cx.step, optim.t, &digest, &reply.run_id, &reply.config_digest);
        let contents = Contents { parts: cx.parts, state: &state, weights: &master, teacher: teacher.as_deref() };
        let written = match cx.group.share().world {
            1 => checkpoint::write(cx.run_dir, contents, optim)?,
            _ => sharded::write(cx.group, cx.run_dir, contents, optim)?,
        };
        Ok(Saved::Durable(written))
    }
}

fn not_loaded_error() -> LearnerError {
    LearnerError::Engine { step: 0, source: EngineError::Request("no weights are loaded".into()) }
}

/// Loads the trainable weights of version 0, and checks that they are those the run began with.
fn load_start_weights(cx: &Context<'_>) -> Result<Vec<f32>, LearnerError> {
    let weights = match cx.parts.lora {
        Some(_) => cx.parts.fresh_adapters(cx.config.run.seed),
        None => cx.model.stored()?.load(&cx.parts.trainable)?,
    };
    cx.check_start_digest(|| policy_digest(&weights, cx.parts.precision))?;
    Ok(weights)
}
