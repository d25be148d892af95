//! Quorum's own engine as the backend. Every rank holds all weights, and its stretch of the optimiser.

use super::{Backend, Context, Saved, Teacher};
use crate::batch::{Packs, Part};
use crate::checkpoint::{self, Contents, Loaded, Origin, sharded};
use crate::error::LearnerError;
use crate::learner::RETRY_TIMEOUT;
use crate::metrics;
use crate::objective::LogProbs;
use crate::options::Options;
use crate::publish::{Whose, publish};
use crate::reference::{self, Reader, follow};
use crate::zero::{StepError, Zero};
use quorum_core::digest::{params_digest, policy_digest};
use quorum_core::parallel::each;
use quorum_engine::{AdamW, Engine, Objective, Pack, PackScores, StepStats, Trainer};
use quorum_model::FeatureCache;
use quorum_proto::v1;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Native {
    trainer: Trainer,
    zero: Zero,
    /// The trainable weights, f32 masters.
    weights: Arc<Vec<f32>>,
    /// With adapters that is little: the base is the frozen part of both.
    reference: Option<Vec<f32>>,
    average: Option<Arc<Vec<f32>>>,
    /// To the workers of this learner's fabric.
    #[cfg(feature = "nccl")]
    broadcaster: Option<crate::broadcast::Broadcaster>,
}

impl Native {
    /// Creates the backend and loads the frozen weights.
    pub fn open(cx: Context<'_>, options: &Options, optim: AdamW) -> Result<Self, LearnerError> {
        let config = cx.config;
        let share = cx.group.share();
        let source = cx.frozen()?;
        let at = |e| cx.engine(e);
        let devices = options.device.clone();
        let threads = options.threads(config);
        let loader = Engine::loader_on(devices, &cx.model.config, cx.parts.clone(), source.bf16(), threads);
        let cache = FeatureCache::configured(&config.cache);
        let mut loader = loader.map_err(at)?.with_cache(cache).with_int8(config.model.int8);
        source.visit(|entry, tensor| loader.put(&entry.name, &tensor).map_err(at))?;
        let zero = Zero::new(cx.parts.trainable.total(), share, config.learner.reduction);
        let trainer = Trainer::sharded(loader.finish().map_err(at)?, share.own_lanes(), optim, zero.owned())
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
}

impl Backend for Native {
    fn load(&mut self, cx: Context<'_>, named: &[v1::CheckpointRef]) -> Result<u64, LearnerError> {
        let config = cx.config;
        let owned = self.zero.owned();
        // Free the old state first, or a rollback would hold two copies.
        // Zeros use no memory until written, and are the start model's moments.
        self.weights = Default::default();
        self.reference = Default::default();
        self.trainer.restore(vec![0.0; owned.len()], vec![0.0; owned.len()], 0).map_err(|e| cx.engine(e))?;
        let origin = Origin { run_id: &cx.connection.session.reply.run_id, config_digests: &cx.config_digests() };
        let loaded = checkpoint::load_newest(cx.run_dir, named, cx.parts, origin, &owned, cx.group)?;
        let (step, weights, teacher) = match loaded {
            Some(Loaded { state, weights, teacher, m, v }) => {
                let restored = self.trainer.restore(m, v, state.adam_steps);
                restored.map_err(|source| LearnerError::Engine { step: state.step, source })?;
                (state.step, weights, teacher)
            }
            None => (0, start_weights(&cx)?, None),
        };
        let or_start = |stored: Option<Vec<f32>>| match stored {
            Some(stored) => Ok(stored),
            None if step == 0 => Ok(weights.clone()),
            None => start_weights(&cx),
        };
        let (average, reference) = if config.teacher.averages() { (teacher, None) } else { (None, teacher) };
        self.average = config.teacher.averages().then(|| or_start(average).map(Arc::new)).transpose()?;
        self.reference = config.objective.keeps_reference().then(|| or_start(reference)).transpose()?;
        self.weights = Arc::new(weights);
        Ok(step)
    }

    fn score(&mut self, cx: Context<'_>, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let weights = self.reference.as_ref().filter(|_| reader == Reader::Reference).unwrap_or(&self.weights);
        reference::of_step(self.trainer.engine(), weights, packs, reader, cx.policy).map_err(|e| cx.engine(e))
    }

    fn backward(
        &mut self,
        cx: Context<'_>,
        packs: &[Pack],
        objective: &Objective,
    ) -> Result<Vec<PackScores>, LearnerError> {
        let scores = self.trainer.accumulate(&self.weights, packs, cx.policy, objective);
        if let Some(bytes) = self.trainer.engine().gpu_memory() {
            metrics::gpu_memory(cx.group.share().rank, bytes);
        }
        scores.map_err(|e| cx.engine(e))
    }

    fn clear(&mut self) -> Result<(), LearnerError> {
        self.trainer.clear();
        Ok(())
    }

    fn step(&mut self, cx: Context<'_>, part: &Part, rate: f32) -> Result<(StepStats, Duration), LearnerError> {
        let weights: &mut Vec<f32> = Arc::make_mut(&mut self.weights);
        match self.zero.step(cx.group.ranks(), &mut self.trainer, weights, part.packs.len(), rate) {
            Ok(stats) => Ok((stats, self.zero.take_spent())),
            Err(StepError::Engine(e)) => Err(cx.engine(e)),
            Err(StepError::Collective(source)) => Err(LearnerError::Group { what: "optimiser step", source }),
        }
    }

    fn follow(&mut self, teacher: Teacher, rate: f32) -> Result<(), LearnerError> {
        let teacher_weights = match teacher {
            Teacher::Reference => self.reference.as_mut(),
            Teacher::Average => self.average.as_mut().map(Arc::make_mut),
        };
        teacher_weights.into_iter().for_each(|teacher_weights| follow(teacher_weights, &self.weights, rate));
        Ok(())
    }

    fn seal(&mut self, cx: Context<'_>) -> Result<String, LearnerError> {
        let parts: Vec<&[f32]> = self.weights.chunks(1 << 24).collect();
        if !each(&parts, |part| part.iter().all(|w| w.is_finite()), || false).into_iter().all(|finite| finite) {
            return Err(cx.not_finite());
        }
        Ok(policy_digest(&self.weights, cx.parts.precision))
    }

    fn publish(&mut self, cx: Context<'_>, digest: &str) -> Result<(), LearnerError> {
        if !cx.group.leads() {
            return Ok(());
        }
        let c = cx.connection;
        if let Some(average) = self.average.as_ref().filter(|_| cx.config.average_answers(cx.step)) {
            let digest = policy_digest(average, cx.parts.precision);
            c.wait(publish(&c.session, Whose::Teacher, average, cx.step, &digest, RETRY_TIMEOUT))?;
        }
        c.wait(publish(&c.session, Whose::Policy, &self.weights, cx.step, digest, RETRY_TIMEOUT))?;
        #[cfg(feature = "nccl")]
        if let Some(broadcaster) = &mut self.broadcaster {
            c.wait(async {
                broadcaster.begin(&c.session, &self.weights, cx.step).await;
                Ok::<(), LearnerError>(())
            })?;
        }
        Ok(())
    }

    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError> {
        let reply = &cx.connection.session.reply;
        let optim = self.trainer.state();
        let state =
            checkpoint::state(cx.step, optim.t, &params_digest(&self.weights), &reply.run_id, &reply.config_digest);
        let teacher = self.reference.as_deref().filter(|_| cx.config.objective.averages());
        let teacher = teacher.or(self.average.as_deref().map(Vec::as_slice));
        let held = Contents { parts: cx.parts, state: &state, weights: &self.weights, teacher };
        let written = match cx.group.share().world {
            1 => checkpoint::write(cx.run_dir, held, optim)?,
            _ => sharded::write(cx.group, cx.run_dir, held, optim)?,
        };
        Ok(Saved::Durable(written))
    }
}

/// The trainable weights of version 0, if they are those the run began with.
fn start_weights(cx: &Context<'_>) -> Result<Vec<f32>, LearnerError> {
    let weights = match cx.parts.lora {
        Some(_) => cx.parts.fresh_adapters(cx.config.run.seed),
        None => cx.model.stored()?.load(&cx.parts.trainable)?,
    };
    cx.same_start(|| policy_digest(&weights, cx.parts.precision))?;
    Ok(weights)
}
