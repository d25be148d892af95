//! The learner's state, and most stages of the training loop.
//! The others are in `accumulate.rs` (the gradient), `save.rs` (checkpoints) and `open.rs` (loading and rolling back).

use crate::backend::{Backend, Context, Delivery, Teacher};
use crate::batch::{Batch, Packs, Part, gradient_batches, own_packs};
use crate::checkpoint::Written;
use crate::connection::Connection;
use crate::encode::{encode, estimate_tokens, outline};
use crate::error::LearnerError;
use crate::group::Group;
use crate::metrics::{self, StepRecord, Timer};
use crate::mismatch;
use crate::objective::{LogProbs, Rule};
use crate::reference::Reader;
use crate::save::BackgroundCheckpoint;
use crate::schedule::{learning_rate, teacher_rate};
use quorum_cluster::logging::about_step;
use quorum_cluster::weights::WEIGHTS;
use quorum_core::config::{Reduction, RunConfig};
use quorum_core::digest::weight_size;
use quorum_core::health::rollback;
use quorum_engine::{PolicyDist, StepStats};
use quorum_model::{Checkpoint, Partition};
use quorum_proto::v1;
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Deadline of a commit.
pub(crate) const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Publishing and committing are retried for as long as the coordinator answers heartbeats.
/// They may fail because the coordinator's disk is full, and the coordinator decides how long to wait for space.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// Everything a learner holds between steps.
pub struct Learner<'g> {
    pub config: Arc<RunConfig>,
    pub(crate) connection: Connection,
    pub(crate) model: Checkpoint,
    pub(crate) model_dir: PathBuf,
    /// Which of the model's tensors are trained, and which are frozen.
    pub(crate) parts: Partition,
    /// The other ranks.
    pub(crate) group: &'g mut Group,
    /// Holds the weights of version `step`.
    pub(crate) backend: Box<dyn Backend>,
    pub(crate) rule: Rule,
    pub(crate) policy: PolicyDist,
    /// Digest of the current weights, in the form in which they are published.
    pub(crate) digest: String,
    /// Identifies the coordinator process to which the last weights were published. It changes if that restarts.
    pub(crate) published_in: Option<u64>,
    pub(crate) step: u64,
    pub(crate) run_dir: PathBuf,
    pub(crate) threads: usize,
    /// The instruction set of Quorum's CPU kernels. Empty on other devices, whose results are not bit-reproducible.
    pub(crate) instruction_set: String,
    pub(crate) timer: Timer,
    pub(crate) background: Option<BackgroundCheckpoint>,
}

impl Learner<'_> {
    /// The number of finished steps, which is also the version of the current weights.
    pub fn step(&self) -> u64 {
        self.step
    }

    /// The scheduled learning rate of the current step, lowered if the run has been rolled back.
    pub(crate) fn learning_rate(&self, batch: &Batch) -> f32 {
        let horizon = self.config.run.horizon(self.step);
        let scheduled = learning_rate(&self.config.optim, horizon, self.step);
        scheduled * rollback::rate_factor(batch.rollbacks)
    }

    /// How many steps the policy that sampled the current batch is behind the current weights.
    pub(crate) fn staleness(&self) -> u64 {
        self.step - self.config.sampled_by(self.step)
    }

    /// Publishes the current weights as version `step`.
    ///
    /// # Errors
    /// The coordinator is gone or refuses them.
    pub fn publish(&mut self) -> Result<(), LearnerError> {
        // The coordinator stores the versions that lag behind, because no restarted learner would have them.
        let can_withhold = self.backend.is_sampling() && self.config.rollout.max_lag == 0;
        self.hand_over(if can_withhold { Delivery::DigestOnly } else { Delivery::Bytes })
    }

    pub(crate) fn hand_over(&mut self, delivery: Delivery) -> Result<(), LearnerError> {
        let start = Instant::now();
        self.connection.holds(self.step);
        let digest = self.digest.clone();
        // A teacher's weights are sent before the policy's. If the coordinator restarts in between, both are sent
        // again.
        loop {
            let epoch = self.connection.session.epoch();
            let (backend, cx) = self.backend_and_context();
            backend.publish(cx, &digest, delivery)?;
            self.published_in = Some(epoch);
            if self.connection.session.epoch() == epoch {
                break;
            }
        }
        self.timer.add("publish", start);
        Ok(())
    }

    /// Waits for the current step's batch. Returns `None` at the end of the run.
    /// Groups that cannot be trained on are sampled again first.
    ///
    /// # Errors
    /// [`Connection::next_batch`] fails, or its messages do not form a batch.
    pub fn receive_batch(&mut self) -> Result<Option<Batch>, LearnerError> {
        about_step(self.step);
        self.timer = Timer::default();
        let start = Instant::now();
        let Some((head, items)) = self.receive_usable_batch()? else { return Ok(None) };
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
        if self.should_balance_by_tokens() {
            outline.tokens = Some(estimate_tokens(batch, &outline.packs, &self.config));
        }
        let share = self.group.share();
        let parts = gradient_batches(&outline, self.config.optim.gradient_batches, share);
        let own = own_packs(&outline, &parts, share);

        let own_items = own.iter().filter_map(|(prompt_index, ..)| batch.items.get(*prompt_index));
        let images = self.connection.images(own_items.flat_map(|item| &item.prompt.images))?;
        let packs = encode(batch, &own, &images, &self.model.processor, &self.config, self.threads)?;
        self.timer.add("encode", start);

        let sampled_by = mismatch::sampled_by(batch, self.exact_instruction_set());
        Ok(Packs { packs, sampled_by, outline, parts })
    }

    /// Whether packs are assigned to ranks by size instead of by lane.
    /// That changes the order of the sums, which runs on Quorum's CPU kernels must keep.
    fn should_balance_by_tokens(&mut self) -> bool {
        self.config.learner.reduction == Reduction::Fast && matches!(self.group.ranks().transport(), "nccl" | "torch")
    }

    /// Scores the packs under the reference policy: the start weights if β > 0, or the teacher in distillation.
    /// Returns `None` if the objective has no reference.
    ///
    /// # Errors
    /// The engine fails.
    pub fn reference_logprobs(&mut self, packs: &Packs) -> Result<Option<LogProbs>, LearnerError> {
        let objective = &self.config.objective;
        // A teacher needs no weights of its own: it may be the policy, shown the images without augmentation.
        if !objective.keeps_reference() && !objective.distils() {
            return Ok(None);
        }
        self.score(packs, Reader::Reference).map(Some)
    }

    /// Scores the packs under π_old, the weights before the step's first update. Returns `None` if the responses were
    /// not sampled, or if the step has one gradient batch, whose forward pass computes the same log-probs.
    ///
    /// # Errors
    /// The engine fails.
    pub fn old_logprobs(&mut self, packs: &Packs) -> Result<Option<LogProbs>, LearnerError> {
        if self.config.optim.gradient_batches <= 1 || !self.config.objective.kind.samples() {
            return Ok(None);
        }
        self.score(packs, Reader::Policy).map(Some)
    }

    pub(crate) fn score(&mut self, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError> {
        let start = Instant::now();
        let (backend, cx) = self.backend_and_context();
        let scores = backend.score(cx, packs, reader)?;
        self.timer.add("logprob", start);
        Ok(scores)
    }

    /// Clips the gradient and takes one AdamW step, together with the other ranks.
    /// A gradient that is not finite changes nothing.
    ///
    /// # Errors
    /// The engine fails, or a rank is lost or late.
    pub fn optimizer_step(&mut self, part: &Part, rate: f32) -> Result<StepStats, LearnerError> {
        let start = Instant::now();
        let (backend, cx) = self.backend_and_context();
        let (stats, communication_time) = backend.step(cx, part, rate)?;
        self.timer.add_time("optimizer", start.elapsed().saturating_sub(communication_time));
        if !communication_time.is_zero() {
            self.timer.add_time("all_reduce", communication_time);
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
        self.update_teachers()?;
        self.step += 1;
        self.prepare_to_publish()?;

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

    /// Moves each teacher that is a moving average towards the policy.
    fn update_teachers(&mut self) -> Result<(), LearnerError> {
        let config = self.config.clone();
        let RunConfig { objective, teacher, run, .. } = &*config;
        if objective.averages() {
            let (backend, cx) = self.backend_and_context();
            backend.update_teacher(cx, Teacher::Reference, objective.teacher_rate)?;
        }
        if teacher.averages() {
            let rate = teacher_rate(teacher, run.horizon(self.step), self.step);
            let (backend, cx) = self.backend_and_context();
            backend.update_teacher(cx, Teacher::Average, rate)?;
        }
        Ok(())
    }

    /// Prepares the current weights for publishing, and records their digest.
    pub(crate) fn prepare_to_publish(&mut self) -> Result<(), LearnerError> {
        let start = Instant::now();
        let digest = self.retry_if_disk_full(WEIGHTS, weight_size(self.parts.precision), |learner| {
            let (backend, cx) = learner.backend_and_context();
            backend.prepare_to_publish(cx)
        })?;
        let previous_digest = std::mem::replace(&mut self.digest, digest.clone());
        self.connection.session.hold(Some(v1::HeldWeights { version: self.step, digest, previous_digest }));
        self.timer.add("publish", start);
        Ok(())
    }

    /// Commits the step, which makes it a permanent part of the run. Rank 0 does so for all ranks.
    ///
    /// # Errors
    /// The coordinator is gone or refuses the step.
    pub fn commit(&mut self, record: StepRecord, checkpoint: Option<Written>) -> Result<(), LearnerError> {
        if !self.group.leads() {
            self.finish_checkpoint_in_background(None);
            metrics::durations(&self.timer);
            return Ok(());
        }

        let step = self.step - 1;
        let step_metrics = record.metrics();
        let timings = self.collect_timings(step_metrics.get("tokens").copied().unwrap_or(0.0));
        let (checkpoint, checkpoint_manifest) =
            checkpoint.map(|written| (written.name, written.manifest_sha256)).unwrap_or_default();
        let session = &self.connection.session;
        let mut request = v1::CommitRequest {
            caller: Some(session.caller(format!("step-{step}"))),
            step,
            version: self.step,
            weights_digest: self.digest.clone(),
            metrics: step_metrics.clone(),
            timings,
            checkpoint,
            checkpoint_manifest,
        };
        match self.connection.wait(crate::publish::commit(session, &request)) {
            Err(LearnerError::NotAccepted { .. }) if self.connection.has_outlasted_coordinator() => {
                self.commit_after_restart(&mut request)?
            }
            result => result?,
        }
        self.finish_checkpoint_in_background(Some(request));

        metrics::export(step, &step_metrics, &self.timer);
        tracing::info!(step = step + 1, digest = %self.digest, loss = step_metrics.get("loss"), "step committed");
        Ok(())
    }

    /// Gives a restarted coordinator what it lacks of the step, and commits again.
    fn commit_after_restart(&mut self, request: &mut v1::CommitRequest) -> Result<(), LearnerError> {
        let checkpoint = self.run_dir.join("checkpoints").join(&request.checkpoint);
        // Several ranks write a checkpoint together, and the others have moved on by now, so only a single rank can
        // write it again.
        if !request.checkpoint.is_empty()
            && !checkpoint.is_dir()
            && self.group.share().world == 1
            && let Some(written) = self.write_checkpoint(true, Instant::now())?
        {
            request.checkpoint_manifest = written.manifest_sha256;
        }
        if self.published_in != Some(self.connection.session.epoch()) {
            self.publish()?;
        }
        self.connection.wait(crate::publish::commit(&self.connection.session, request))
    }

    /// Returns the duration of each phase and the throughput of a step that trained on `tokens` tokens.
    fn collect_timings(&self, tokens: f64) -> HashMap<String, f64> {
        let mut timings = self.timer.metrics();
        let compute_seconds = self.timer.phase("forward_backward") + self.timer.phase("logprob");
        let speed = if compute_seconds > 0.0 { tokens / compute_seconds } else { 0.0 };
        timings.insert("learner_tokens_per_second".into(), speed);
        timings
    }

    /// Returns an error's root cause: an interrupted collective is replaced by the coordinator's or the user's reason
    /// for stopping.
    pub fn cause(&self, error: LearnerError) -> LearnerError {
        self.connection.cause(error)
    }

    /// Returns the instruction set with which a worker's log-probs must equal the learner's bit for bit. It is empty if
    /// they may always differ, for example because older weights sampled the batch.
    fn exact_instruction_set(&self) -> &str {
        if self.config.sampled_by(self.step) == self.step { &self.instruction_set } else { "" }
    }

    /// Borrows the backend, and the rest of the learner as its context.
    pub(crate) fn backend_and_context(&mut self) -> (&mut dyn Backend, Context<'_>) {
        let Self { backend, config, connection, model, model_dir, parts, policy, run_dir, group, step, .. } = self;
        (backend.as_mut(), Context { config, connection, model, model_dir, parts, policy, run_dir, group, step: *step })
    }
}
