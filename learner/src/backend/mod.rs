//! The boundary to whatever holds the weights and computes gradients.
//! Batches, objectives, the schedule and commits stay on this side of it.

pub(crate) mod native;
pub(crate) mod torch;

use crate::batch::{Packs, Part};
use crate::checkpoint::Written;
use crate::connection::Connection;
use crate::error::LearnerError;
use crate::group::Group;
use crate::objective::LogProbs;
use crate::reference::Reader;
use quorum_core::config::RunConfig;
use quorum_engine::{EngineError, Objective, Pack, PackScores, PolicyDist, StepStats};
use quorum_model::{Checkpoint, FrozenSource, Partition};
use quorum_proto::v1;
use std::path::Path;
use std::time::Duration;

/// All ranks make the same calls in the same order, also those that have no packs.
pub(crate) trait Backend {
    /// Takes weights, optimiser and teacher from the first of `named` that verifies on every rank, else from the start
    /// model. Returns their step.
    fn load(&mut self, cx: Context<'_>, named: &[v1::CheckpointRef]) -> Result<u64, LearnerError>;

    /// Log-probs of this rank's packs. A reference without weights of its own is the policy.
    fn score(&mut self, cx: Context<'_>, packs: &Packs, reader: Reader) -> Result<LogProbs, LearnerError>;

    /// Scores `packs`, asks `objective` for dL/dlogp of each, and adds the gradient.
    /// Numbers that are not finite are [`EngineError::NotFinite`].
    fn backward(
        &mut self,
        cx: Context<'_>,
        packs: &[Pack],
        objective: &Objective,
    ) -> Result<Vec<PackScores>, LearnerError>;

    /// Drops the gradient.
    fn clear(&mut self) -> Result<(), LearnerError>;

    /// Clips the gradient and takes one AdamW step.
    /// Also returns the time spent communicating with other ranks, if it is measured separately.
    fn step(&mut self, cx: Context<'_>, part: &Part, rate: f32) -> Result<(StepStats, Duration), LearnerError>;

    /// Moves a teacher's weights towards the policy's.
    fn follow(&mut self, teacher: Teacher, rate: f32) -> Result<(), LearnerError>;

    /// Prepares the weights for publishing as version `cx.step`, and returns their digest.
    fn seal(&mut self, cx: Context<'_>) -> Result<String, LearnerError>;

    /// Hands the sealed version to the coordinator.
    /// A teacher goes first, so that it is there whenever the version's leases are granted.
    fn publish(&mut self, cx: Context<'_>, digest: &str) -> Result<(), LearnerError>;

    /// Writes the checkpoint of `cx.step`, or begins to. The one before it is finished.
    fn save(&mut self, cx: Context<'_>) -> Result<Saved, LearnerError>;
}

/// Waits until a checkpoint is durable. Only rank 0 learns its manifest's digest.
pub(crate) type Finish = Box<dyn FnOnce() -> Result<Written, LearnerError> + Send>;

pub(crate) enum Saved {
    Durable(Written),
    /// The state is copied, and training may go on while it is written.
    Begun(Finish),
}

/// Weights that a backend keeps beside the policy's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub(crate) enum Teacher {
    /// Version 0 while β > 0, or the teacher of distillation.
    Reference,
    /// The EMA that votes.
    Average,
}

/// What a backend may use of its learner.
pub(crate) struct Context<'a> {
    pub config: &'a RunConfig,
    pub connection: &'a Connection,
    pub model: &'a Checkpoint,
    pub model_dir: &'a Path,
    pub parts: &'a Partition,
    pub policy: &'a PolicyDist,
    pub run_dir: &'a Path,
    pub group: &'a mut Group,
    /// The version of the weights held.
    pub step: u64,
}

impl Context<'_> {
    fn engine(&self, source: EngineError) -> LearnerError {
        LearnerError::Engine { step: self.step, source }
    }

    /// The error of a step that left the weights held.
    fn not_finite(&self) -> LearnerError {
        LearnerError::NotFinite { step: self.step.saturating_sub(1) }
    }

    /// Refuses start weights that are not those the run began with.
    fn same_model(&self, which: &str, found: &str, began: &str) -> Result<(), LearnerError> {
        if found == began {
            return Ok(());
        }
        let what = format!("its {which} have digest {found}, the run began with {began}");
        Err(LearnerError::AnotherModel { dir: self.model_dir.display().to_string(), what })
    }

    /// Refuses trainable weights of version 0 whose `digest` is not the run's. A run that begins now has none.
    fn same_start(&self, digest: impl FnOnce() -> String) -> Result<(), LearnerError> {
        match self.connection.session.reply.start_weights_digest.as_str() {
            "" => Ok(()),
            began => self.same_model("weights", &digest(), began),
        }
    }

    /// The frozen weights, if they are the run's.
    fn frozen(&self) -> Result<FrozenSource, LearnerError> {
        let source = FrozenSource::new(self.model.stored()?, self.parts);
        if source.total() > 0 {
            self.same_model("frozen weights", &source.digest(), &self.connection.session.reply.frozen_digest)?;
        }
        Ok(source)
    }

    /// Digests of the configurations that a checkpoint may have: the run's own, and those of before it was extended.
    fn config_digests(&self) -> Vec<String> {
        self.config.generations().iter().map(quorum_core::config::digest).collect()
    }
}
