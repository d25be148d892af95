//! Records checkpoints and decides which of them to retain.

use super::actor::Actor;
use super::command::RunEnd;
use super::error::RunError;
use quorum_store::ledger::{CheckpointRow, Write};
use quorum_store::rundir::Keep;
use quorum_votes::evaluate::BestStep;

impl Actor {
    /// Records a checkpoint of the newest version that was written in the background. Idempotent.
    pub(super) async fn record_background_checkpoint(&mut self, row: CheckpointRow) -> Result<(), RunError> {
        if row.steps != self.state.committed() || self.checkpoints.first().is_some_and(|c| c.steps == row.steps) {
            return Ok(());
        }
        let writes = [Write::Checkpoint(row.clone())].into_iter().chain(self.prune_texts()).collect();
        self.ledger.commit(writes).await.map_err(RunError::Uncommitted)?;
        self.add_checkpoint(&row);
        self.announce_checkpoint(row);
        if self.preempt.requested() {
            self.finish(RunEnd::Preempted).await;
        }
        Ok(())
    }

    /// The write that prunes old response texts: once there is a new checkpoint, no replay starts before the previous
    /// one.
    pub(super) fn prune_texts(&self) -> Option<Write> {
        let config = &self.inputs.config;
        let keep = config.checkpoint.texts_mb.saturating_mul(1_000_000) - config.evaluation_text_bytes();
        self.checkpoints.first().map(|second| Write::Prune { below: second.steps, keep })
    }

    /// Adds a checkpoint that the ledger now lists, and drops the teacher's responses by the same rule as the texts of
    /// groups.
    pub(super) fn add_checkpoint(&mut self, row: &CheckpointRow) {
        if let Some(second) = self.checkpoints.first() {
            self.inputs.teacher.forget_responses_before(second.steps);
        }
        self.checkpoints.insert(0, row.clone());
    }

    /// Prunes old checkpoints and reports the new one. Called after the sentinel has seen its step.
    pub(super) fn announce_checkpoint(&mut self, row: CheckpointRow) {
        self.dir.prune_checkpoints(&self.checkpoints, &self.keep());
        self.observed.checkpoint(row);
    }

    /// The checkpoint retention policy.
    pub(super) fn keep(&self) -> Keep {
        let settings = &self.inputs.config.checkpoint;
        let best = if settings.keep_best { self.best_checkpoint() } else { None };
        let chosen = best.into_iter().chain(self.guarded()).collect();
        Keep { newest: settings.keep as usize, every: settings.keep_every, chosen }
    }

    /// Checkpoints that exist on disk, newest first.
    pub(super) fn list_checkpoints_on_disk(&self) -> impl Iterator<Item = &CheckpointRow> {
        self.checkpoints.iter().filter(|c| self.dir.checkpoint(&c.name).is_dir())
    }

    /// The step count of the checkpoint with the best greedy accuracy on the held-out questions; ties go to the newest.
    fn best_checkpoint(&self) -> Option<u64> {
        let saved = self.list_checkpoints_on_disk().map(|checkpoint| checkpoint.steps);
        BestStep::find(&self.evaluations, self.state.terms().questions, saved).map(|best| best.step)
    }

    /// Checkpoints that are not pruned, newest first.
    pub(super) fn list_retained_checkpoints(&self) -> Vec<CheckpointRow> {
        self.keep().part(&self.checkpoints).0.into_iter().cloned().collect()
    }
}
