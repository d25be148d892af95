//! Quorum's own engine as the backend. Every rank holds all weights, and its shard of the optimiser's state.

use super::{Backend, Context, Saved, Teacher};
use crate::batch::{Packs, Part};
use crate::checkpoint::{self, Contents, Loaded, sharded};
use crate::error::LearnerError;
use crate::learner::RETRY_TIMEOUT;
use crate::metrics;
use crate::objective::LogProbs;
use crate::options::Options;
use crate::publish::{Whose, publish};
use crate::reference::{self, Reader, follow};
use crate::zero::{StepError, Zero};
use quorum_core::config::RunConfig;
use quorum_core::digest::{params_digest, policy_digest};
use quorum_core::parallel::each;
use quorum_engine::{AdamW, Engine, Objective, Pack, PackScores, StepStats, Trainer};
use quorum_model::FeatureCache;
use quorum_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// How many weights a thread checks for non-finite values at a time.
const FINITE_CHECK_CHUNK: usize = 1 << 24;

pub(crate) struct Native {
    trainer: Trainer,
    zero: Zero,
    /// The f32 master copy of the trainable weights.
    weights: Arc<Vec<f32>>,
    /// The trainable weights of [`Teacher::Reference`]. It shares the frozen weights with the policy.
    reference: Option<Vec<f32>>,
    /// The trainable weights of [`Teacher::Average`].
    average: Option<Arc<Vec<f32>>>,
    /// To the workers of this learner's fabric.
    #[cfg(feature = "nccl")]
    broadcaster: Option<crate::broadcast::Broadcaster>,
}

impl Native {
    /// Creates the backend and loads the frozen weights.
    pub fn open(cx: Context<'_>, options: &Options, optim: AdamW) -> Result<Self, LearnerError> {
        let config = cx.config;
        let frozen = cx.open_frozen_weights()?;
        let engine_error = |e| cx.engine_error(e);
        let devices = options.device.clone();
        let threads = options.threads(config);
        let loader = Engine::loader_on(devices, &cx.model.config, cx.parts.clone(), frozen.bf16(), threads);
        let cache = FeatureCache::configured(&config.cache);
        let mut loader = loader.map_err(engine_error)?.with_cache(cache).with_int8(config.model.int8);
        frozen.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(engine_error))?;

        let share = cx.group.share();
        let zero = Zero::new(cx.parts.trainable.total(), share, config.learner.reduction);
        let engine = loader.finish().map_err(engine_error)?;
        let trainer = Trainer::sharded(engine, share.own_lanes(), optim, zero.owned())
            .with_checkpointing(config.train.checkpointing)
            .with_shared_prefixes(config.learner.share_prefixes);
        Ok(Self {
            trainer,
            zero,
            weights: Arc::default(),
            reference: None,
            average: None,
            #[cfg(feature = "nccl")]
            broadcaster: options
                .member
                .fabric
                .clone()
                .map(|f| crate::broadcast::Broadcaster::new(f, options.device_index())),
        })
    }

    /// Sets the teachers that the run uses, after the policy of `step` is loaded.
    /// A checkpoint stores at most one teacher; any other has the start weights.
    fn restore_teachers(
        &mut self,
        cx: &Context<'_>,
        step: u64,
        mut stored: Option<Vec<f32>>,
    ) -> Result<(), LearnerError> {
        let mut take_weights = || match stored.take() {
            Some(weights) => Ok(weights),
            None if step == 0 => Ok(self.weights.to_vec()),
            None => load_start_weights(cx),
        };
        if cx.config.teacher.averages() {
            self.average = Some(Arc::new(take_weights()?));
        }
        if cx.config.objective.keeps_reference() {
            self.reference = Some(take_weights()?);
        }
        Ok(())
    }

    /// The weights of the teacher that is a moving average, which a checkpoint must store.
    fn ema_teacher(&self, config: &RunConfig) -> Option<&[f32]> {
        match &self.reference {
            Some(reference) if config.objective.averages() => Some(reference),
            _ => self.average.as_deref().map(Vec::as_slice),
        }
    }
}

impl Backend for Native {
    fn load(&mut self, cx: Context<'_>, candidates: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        // Free the old state first, or a rollback would hold two copies.
        // Zeros use no memory until written, and are the start model's moments.
        self.weights = Arc::default();
        self.reference = None;
        let owned = self.zero.owned();
        self.trainer.restore(vec![0.0; owned.len()], vec![0.0; owned.len()], 0).map_err(|e| cx.engine_error(e))?;

        let run_id = &cx.connection.session.reply.run_id;
        let loaded = checkpoint::load_newest(cx.run_dir, candidates, cx.parts, run_id, &owned, cx.group)?;
        let Some(Loaded { state, weights, teacher, m, v }) = loaded else {
            self.weights = Arc::new(load_start_weights(&cx)?);
            self.restore_teachers(&cx, 0, None)?;
            return Ok(0);
        };

        let step = state.step;
        self.trainer.restore(m, v, state.adam_steps).map_err(|source| LearnerError::Engine { step, source })?;
        self.weights = Arc::new(weights);
        self.restore_teachers(&cx, step, teacher)?;
        Ok(step)
    }

    fn score(&mut self, cx: Context<'_>, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let weights = match &self.reference {
            Some(reference) if reader == Reader::Reference => reference,
            _ => &*self.weights,
        };
        reference::score_step(self.trainer.engine(), weights, packs, reader, cx.policy).map_err(|e| cx.engine_error(e))
    }

    fn backward(
        &mut self,
        cx: Context<'_>,
        packs: &[Pack],
        questions: &[usize],
        objective: &Objective,
    ) -> Result<Vec<PackScores>, LearnerError> {
        let questions = crate::encode::keeps_questions_together(cx.config).then_some(questions);
        let scores = self.trainer.accumulate_by_question(&self.weights, packs, questions, cx.policy, objective);
        if let Some(bytes) = self.trainer.engine().gpu_memory() {
            metrics::gpu_memory(cx.group.share().rank, bytes);
        }
        scores.map_err(|e| cx.engine_error(e))
    }

    fn clear_gradient(&mut self) -> Result<(), LearnerError> {
        self.trainer.clear();
        Ok(())
    }

    fn step(&mut self, cx: Context<'_>, part: &Part, rate: f32) -> Result<(StepStats, Duration), LearnerError> {
        let weights: &mut Vec<f32> = Arc::make_mut(&mut self.weights);
        match self.zero.step(cx.group.ranks(), &mut self.trainer, weights, part.packs.len(), rate) {
            Ok(stats) => Ok((stats, self.zero.take_spent())),
            Err(StepError::Engine(e)) => Err(cx.engine_error(e)),
            Err(StepError::Collective(source)) => Err(LearnerError::Group { what: "optimiser step", source }),
        }
    }

    fn update_teacher(&mut self, teacher: Teacher, rate: f32) -> Result<(), LearnerError> {
        let teacher_weights = match teacher {
            Teacher::Reference => self.reference.as_mut(),
            Teacher::Average => self.average.as_mut().map(Arc::make_mut),
        };
        if let Some(teacher_weights) = teacher_weights {
            follow(teacher_weights, &self.weights, rate);
        }
        Ok(())
    }

    fn prepare_to_publish(&mut self, cx: Context<'_>) -> Result<String, LearnerError> {
        let chunks: Vec<&[f32]> = self.weights.chunks(FINITE_CHECK_CHUNK).collect();
        let finite_by_chunk = each(&chunks, |chunk| chunk.iter().all(|weight| weight.is_finite()), || false);
        if finite_by_chunk.contains(&false) {
            return Err(cx.not_finite_error());
        }
        Ok(policy_digest(&self.weights, cx.parts.precision))
    }

    fn publish(&mut self, cx: Context<'_>, digest: &str) -> Result<(), LearnerError> {
        if !cx.group.leads() {
            return Ok(());
        }
        let connection = cx.connection;
        if let Some(average) = &self.average
            && cx.config.average_answers(cx.step)
        {
            let digest = policy_digest(average, cx.parts.precision);
            connection.wait(publish(&connection.session, Whose::Teacher, average, cx.step, &digest, RETRY_TIMEOUT))?;
        }
        connection.wait(publish(&connection.session, Whose::Policy, &self.weights, cx.step, digest, RETRY_TIMEOUT))?;
        #[cfg(feature = "nccl")]
        if let Some(broadcaster) = &mut self.broadcaster {
            connection.wait(async {
                broadcaster.begin(&connection.session, &self.weights, cx.step).await;
                Ok::<(), LearnerError>(())
            })?;
        }
        Ok(())
    }

    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError> {
        let reply = &cx.connection.session.reply;
        let optim = self.trainer.state();
        let digest = params_digest(&self.weights);
        let state = checkpoint::state(cx.step, optim.t, &digest, &reply.run_id, &reply.config_digest);
        let teacher = self.ema_teacher(cx.config);
        let contents = Contents { parts: cx.parts, state: &state, weights: &self.weights, teacher };
        let written = match cx.group.share().world {
            1 => checkpoint::write(cx.run_dir, contents, optim)?,
            _ => sharded::write(cx.group, cx.run_dir, contents, optim)?,
        };
        Ok(Saved::Durable(written))
    }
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
