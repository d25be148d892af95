//! The learner's state and the verbs of the loop.

use crate::backend::{Backend, Context, Teacher};
use crate::batch::{Batch, Packs, Part, gradient_batches, own_packs};
use crate::checkpoint::Written;
use crate::connection::Connection;
use crate::encode::{encode, estimated_tokens, outline};
use crate::error::LearnerError;
use crate::group::Group;
use crate::losses::BatchLosses;
use crate::metrics::{self, StepRecord, Timer};
use crate::mismatch;
use crate::objective::{GradientBatch, LogProbs, Rule};
use crate::reference::{self, Reader};
use crate::save::Background;
use crate::schedule::teacher_rate;
use quorum_cluster::logging::about_step;
use quorum_cluster::weights::WEIGHTS;
use quorum_core::config::{Reduction, RunConfig};
use quorum_core::digest::weight_size;
use quorum_engine::{EngineError, PolicyDist, StepStats};
use quorum_model::{Checkpoint, Partition};
use quorum_proto::v1;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Deadline of a commit.
pub(crate) const COMMIT: Duration = Duration::from_secs(60);
/// Publishing and committing are retried for as long as the coordinator answers heartbeats.
/// Its disk may be full, and it is the coordinator that decides when that has lasted too long.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Everything a learner holds between steps.
pub struct Learner<'g> {
    pub config: Arc<RunConfig>,
    pub(crate) connection: Connection,
    pub(crate) model: Checkpoint,
    pub(crate) model_dir: PathBuf,
    pub(crate) parts: Partition,
    /// The other ranks.
    pub(crate) group: &'g mut Group,
    /// Holds the weights of version `step`.
    pub(crate) backend: Box<dyn Backend>,
    pub(crate) rule: Rule,
    pub(crate) policy: PolicyDist,
    /// Of the weights as published.
    pub(crate) digest: String,
    pub(crate) step: u64,
    pub(crate) run_dir: PathBuf,
    pub(crate) threads: usize,
    /// Instruction set of our own kernels; empty on other devices, which do not repeat its bits.
    pub(crate) instruction_set: String,
    pub(crate) timer: Timer,
    pub(crate) background: Option<Background>,
}

impl Learner<'_> {
    /// Steps done; the version of the weights held.
    pub fn step(&self) -> u64 {
        self.step
    }

    /// Publishes the weights held as version `step`.
    ///
    /// # Errors
    /// The coordinator is gone or refuses them.
    pub fn publish(&mut self) -> Result<(), LearnerError> {
        let start = Instant::now();
        self.connection.holds(self.step);
        let digest = self.digest.clone();
        let (backend, cx) = self.backend();
        backend.publish(cx, &digest)?;
        self.timer.add("publish", start);
        Ok(())
    }

    /// The groups of the present step; `None` at the end of the run.
    /// Those that cannot be trained on are sampled again first.
    ///
    /// # Errors
    /// As `Connection::next_batch`, or messages that form no batch.
    pub fn receive_batch(&mut self) -> Result<Option<Batch>, LearnerError> {
        about_step(self.step);
        self.timer = Timer::default();
        let start = Instant::now();
        let Some((head, items)) = self.usable_batch()? else { return Ok(None) };
        self.timer.add("wait_batch", start);
        if head.step != self.step {
            return Err(LearnerError::Batch { step: self.step, reason: format!("step {} arrived instead", head.step) });
        }
        Batch::read(&head, items, &self.config).map(Some)
    }

    /// Fetches the images and encodes the prompts of this rank's packs.
    ///
    /// # Errors
    /// Names the image or prompt index that failed.
    pub fn encode(&mut self, batch: &Batch) -> Result<Packs, LearnerError> {
        let start = Instant::now();
        let mut outline = outline(batch, &self.config);
        let share = self.group.share();
        // The deal changes the order of sums, which runs on our CPU kernels must keep.
        let balanced = self.config.learner.reduction == Reduction::Fast
            && matches!(self.group.ranks().transport(), "nccl" | "torch");
        outline.tokens = balanced.then(|| estimated_tokens(batch, &outline.packs, &self.config));
        let parts = gradient_batches(&outline, self.config.optim.gradient_batches, share);
        let own = own_packs(&outline, &parts, share);
        let items = own.iter().filter_map(|(prompt_index, ..)| batch.items.get(*prompt_index));
        let blobs = self.connection.images(items.flat_map(|item| &item.prompt.images))?;
        let packs = encode(batch, &own, &blobs, &self.model.processor, &self.config, self.threads)?;
        self.timer.add("encode", start);
        Ok(Packs { packs, sampled_by: mismatch::sampled_by(batch, self.own_kernels()), outline, parts })
    }

    /// Log-probs of the reference policy: under the start weights with β > 0, of the teacher where one judges the
    /// tokens; else none.
    ///
    /// # Errors
    /// As the engine's.
    pub fn reference_logprobs(&mut self, packs: &Packs) -> Result<Option<LogProbs>, LearnerError> {
        let objective = &self.config.objective;
        // A teacher may be the policy itself, with another look at the images.
        (objective.keeps_reference() || objective.distils()).then(|| self.score(packs, Reader::Reference)).transpose()
    }

    /// π_old of all packs, before the first update moves the weights.
    /// None with one gradient batch: there π_old is the training forward's own.
    ///
    /// # Errors
    /// As the engine's.
    pub fn old_logprobs(&mut self, packs: &Packs) -> Result<Option<LogProbs>, LearnerError> {
        if self.config.optim.gradient_batches <= 1 || !self.config.objective.kind.samples() {
            return Ok(None);
        }
        self.score(packs, Reader::Policy).map(Some)
    }

    fn score(&mut self, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let start = Instant::now();
        let (backend, cx) = self.backend();
        let scores = backend.score(cx, packs, reader)?;
        self.timer.add("logprob", start);
        Ok(scores)
    }

    /// Forward and backward of this rank's packs of one gradient batch, and the losses of all ranks.
    /// `None`: numbers of some rank were not finite and the gradient was dropped on all.
    ///
    /// # Errors
    /// Any other failure of the engine, here or on another rank; also a stop, which may come between gradient batches.
    pub fn accumulate(
        &mut self,
        packs: &Packs,
        part: &Part,
        old: Option<&[Vec<Vec<f32>>]>,
        reference: Option<&[Vec<Vec<f32>>]>,
    ) -> Result<Option<BatchLosses>, LearnerError> {
        self.connection.check()?;
        let start = Instant::now();
        let batch = GradientBatch {
            rule: &self.rule.clone(),
            packs: packs.packs.get(part.own.clone()).unwrap_or_default(),
            old: old.and_then(|o| o.get(part.own.clone())),
            reference: reference.and_then(|r| r.get(part.own.clone())),
            normaliser: self.rule.normaliser(&packs.outline, part, self.config.rollout.max_new_tokens as usize),
        };
        // A rank that has nothing to add still takes part.
        let inputs = if batch.is_finite() { reference::packs(batch.packs, Reader::Policy) } else { Vec::new() };
        let (backend, cx) = self.backend();
        let result = backend.backward(cx, &inputs, &|i, scores| batch.gradient(i, scores)).and_then(|scores| {
            let source = EngineError::NotFinite("log-probs before the first update".into());
            if batch.is_finite() { Ok(scores) } else { Err(LearnerError::Engine { step: self.step, source }) }
        });
        let own = match result {
            Ok(scores) => batch
                .pack_losses(&scores)
                .map(Some)
                .map_err(|e| LearnerError::Batch { step: self.step, reason: e.to_string() }),
            Err(LearnerError::Engine { source: EngineError::NotFinite(location), .. }) => {
                tracing::error!(step = self.step + 1, place = location, "gradient batch skipped: not finite");
                Ok(None)
            }
            Err(error) => Err(error),
        };
        self.timer.add("forward_backward", start);
        let sums = self.exchange(packs, part, own)?;
        if sums.is_none() {
            self.backend.clear()?;
        }
        Ok(sums)
    }

    /// Clips and takes one AdamW step, with the other ranks; a gradient that is not finite changes nothing.
    ///
    /// # Errors
    /// As the engine's; a rank that is lost or late.
    pub fn optimizer_step(&mut self, part: &Part, rate: f32) -> Result<StepStats, LearnerError> {
        let start = Instant::now();
        let (backend, cx) = self.backend();
        let (stats, between) = backend.step(cx, part, rate)?;
        self.timer.add_time("optimizer", start.elapsed().saturating_sub(between));
        if !between.is_zero() {
            self.timer.add_time("all_reduce", between);
        }
        if !stats.finite {
            tracing::error!(step = self.step + 1, "optimiser step skipped: the gradient is not finite");
        }
        Ok(stats)
    }

    /// Finishes the step's updates: the current weights become version `step + 1`.
    ///
    /// # Errors
    /// A replayed step produced weights that differ from those recorded in the ledger.
    pub fn advance(&mut self, batch: &Batch) -> Result<(), LearnerError> {
        let RunConfig { objective, teacher, run, .. } = &*self.config;
        if objective.averages() {
            self.backend.follow(Teacher::Reference, objective.teacher_rate)?;
        }
        if teacher.averages() {
            self.backend.follow(Teacher::Average, teacher_rate(teacher, run.horizon(self.step), self.step))?;
        }
        self.step += 1;
        self.seal()?;
        self.group.same("weights after a step", &self.digest)?;
        if batch.is_replay() && batch.expected_digest != self.digest {
            return Err(LearnerError::Replay {
                step: batch.step,
                expected: batch.expected_digest.clone(),
                found: self.digest.clone(),
            });
        }
        Ok(())
    }

    pub(crate) fn seal(&mut self) -> Result<(), LearnerError> {
        let start = Instant::now();
        self.digest = self.retry_if_disk_full(WEIGHTS, weight_size(self.parts.precision), |learner| {
            let (backend, cx) = learner.backend();
            backend.seal(cx)
        })?;
        self.timer.add("publish", start);
        Ok(())
    }

    /// Commits the step: from here on it is part of the run. Rank 0 does it for all.
    ///
    /// # Errors
    /// The coordinator is gone or refuses the step.
    pub fn commit(&mut self, record: StepRecord, checkpoint: Option<Written>) -> Result<(), LearnerError> {
        let step = self.step - 1;
        let step_metrics = record.metrics();
        if !self.group.leads() {
            self.finish_in_background(None);
            metrics::durations(&self.timer);
            return Ok(());
        }
        let mut timings = self.timer.metrics();
        let busy = self.timer.phase("forward_backward") + self.timer.phase("logprob");
        timings.insert(
            "learner_tokens_per_second".into(),
            step_metrics.get("tokens").copied().unwrap_or(0.0) / busy.max(1e-9),
        );
        let c = &self.connection;
        let (name, manifest) = checkpoint.map(|w| (w.name, w.manifest_sha256)).unwrap_or_default();
        let request = v1::CommitRequest {
            caller: Some(c.session.caller(format!("step-{step}"))),
            step,
            version: self.step,
            weights_digest: self.digest.clone(),
            metrics: step_metrics.clone(),
            timings,
            checkpoint: name,
            checkpoint_manifest: manifest,
        };
        c.wait(crate::publish::commit(&c.session, &request))?;
        self.finish_in_background(Some(request));
        metrics::export(step, &step_metrics, &self.timer);
        tracing::info!(step = step + 1, digest = %self.digest, loss = step_metrics.get("loss"), "step committed");
        Ok(())
    }

    /// Returns an error's root cause: an interrupted collective is replaced by the coordinator's or the user's reason
    /// for stopping.
    pub fn cause(&self, error: LearnerError) -> LearnerError {
        self.connection.cause(error)
    }

    /// The instruction set on which log-probs of the present step must be ours; empty where none must.
    fn own_kernels(&self) -> &str {
        if self.config.sampled_by(self.step) == self.step { &self.instruction_set } else { "" }
    }

    pub(crate) fn backend(&mut self) -> (&mut dyn Backend, Context<'_>) {
        let Self { backend, config, connection, model, model_dir, parts, policy, run_dir, group, step, .. } = self;
        (backend.as_mut(), Context { config, connection, model, model_dir, parts, policy, run_dir, group, step: *step })
    }
}
