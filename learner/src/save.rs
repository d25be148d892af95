//! Writes a step's checkpoint. If the disk is full, reports that to the coordinator and waits for free space.

use crate::backend::{FinishCheckpoint, Saved};
use crate::batch::Batch;
use crate::checkpoint::{self, Written};
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::metrics;
use quorum_proto::v1;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// The pause between two attempts to write to a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// A checkpoint stores each trained weight and its two Adam moments as f32.
const CHECKPOINT_BYTES_PER_WEIGHT: usize = 12;

/// A checkpoint that is written while the next step is sampled and learned.
pub(crate) enum BackgroundCheckpoint {
    /// The backend has started to write it, and its step is not committed yet.
    Pending { finish: FinishCheckpoint, start: Instant },
    /// Its step is committed. The task ends when the checkpoint is durable and recorded in the ledger.
    Finishing(JoinHandle<Result<(), LearnerError>>),
}

impl Learner<'_> {
    /// Writes a checkpoint if one is due, waiting for free space if the disk is full.
    /// `None` if none is due or it is written in the background.
    ///
    /// # Errors
    /// Names the file that could not be written.
    pub fn checkpoint(&mut self, batch: &Batch) -> Result<Option<Written>, LearnerError> {
        let start = Instant::now();
        let previous_failed = self.join_background_checkpoint()?;
        if !batch.checkpoint && !previous_failed {
            return Ok(None);
        }

        let is_last_step = self.step >= self.config.run.steps;
        self.write_checkpoint(previous_failed || is_last_step, start)
    }

    /// Writes a checkpoint of the last committed step, and has the coordinator record it.
    pub(crate) fn save_last_step(&mut self) -> Result<(), LearnerError> {
        let was_being_saved = self.background.is_some();
        let has_failed = self.join_background_checkpoint()?;
        if was_being_saved && !has_failed {
            return Ok(());
        }

        let written = self.write_checkpoint(true, Instant::now())?;
        let Some(written) = written.filter(|_| self.group.leads()) else { return Ok(()) };
        let session = &self.connection.session;
        let commit = v1::CommitRequest {
            caller: Some(session.caller(format!("checkpoint-{}", self.step))),
            step: self.step.saturating_sub(1),
            version: self.step,
            weights_digest: self.digest.clone(),
            checkpoint: written.name,
            checkpoint_manifest: written.manifest_sha256,
            ..Default::default()
        };
        self.connection.wait(crate::publish::commit(session, &commit))
    }

    /// Writes a checkpoint of the current weights. Returns `None` if it is finished in the background.
    pub(crate) fn write_checkpoint(
        &mut self,
        in_foreground: bool,
        start: Instant,
    ) -> Result<Option<Written>, LearnerError> {
        let path = format!("checkpoints/{}", checkpoint::name_of(self.step));
        let saved = self.retry_if_disk_full(&path, CHECKPOINT_BYTES_PER_WEIGHT, |learner| {
            learner.save(in_foreground).inspect_err(metrics::checkpoint_failed)
        })?;
        self.timer.add("checkpoint", start);

        match saved {
            Saved::Durable(written) => {
                metrics::checkpointed(start.elapsed(), written.bytes);
                Ok(Some(written))
            }
            Saved::Pending(finish) => {
                self.background = Some(BackgroundCheckpoint::Pending { finish, start });
                Ok(None)
            }
        }
    }

    /// Starts to write a checkpoint. With `in_foreground`, also waits until it is durable on all ranks.
    fn save(&mut self, in_foreground: bool) -> Result<Saved, LearnerError> {
        let (backend, cx) = self.backend_and_context();
        match backend.save(cx)? {
            Saved::Pending(finish) if in_foreground => {
                self.group.ensure_all_ok("writing a checkpoint", finish()).map(Saved::Durable)
            }
            saved => Ok(saved),
        }
    }

    /// Finishes the pending checkpoint, if there is one, in the background.
    /// Rank 0 passes its step's `commit`, which is then sent again with the checkpoint's name for the ledger.
    pub(crate) fn finish_checkpoint_in_background(&mut self, commit: Option<v1::CommitRequest>) {
        let Some(BackgroundCheckpoint::Pending { finish, start }) = self.background.take() else { return };
        let session = self.connection.session.clone();
        let runtime = self.connection.runtime().clone();
        let task = self.connection.runtime().spawn_blocking(move || {
            let written = finish()?;
            metrics::checkpointed(start.elapsed(), written.bytes);

            let Some(mut commit) = commit else { return Ok(()) };
            commit.checkpoint = written.name;
            commit.checkpoint_manifest = written.manifest_sha256;
            runtime.block_on(crate::publish::commit(&session, &commit))
        });
        self.background = Some(BackgroundCheckpoint::Finishing(task));
    }

    /// Waits for the previous step's background checkpoint, if there is one. Returns whether it failed on any rank.
    fn join_background_checkpoint(&mut self) -> Result<bool, LearnerError> {
        let Some(BackgroundCheckpoint::Finishing(task)) = self.background.take() else { return Ok(false) };
        let join_error =
            |e| LearnerError::Start { what: "the writer of a checkpoint", source: std::io::Error::other(e) };
        let result = self.connection.wait(async { task.await.map_err(join_error) })?;
        if let Err(error) = &result {
            metrics::checkpoint_failed(error);
            tracing::warn!(%error, "the last checkpoint failed; this step makes one instead");
        }
        self.group.any("the last checkpoint", result.is_err())
    }

    /// Repeats `write` for as long as the disk of any rank is full. `write` must fail on all ranks or on none.
    /// `path`, relative to the run directory, and `bytes_per_weight` describe the write to the user.
    pub(crate) fn retry_if_disk_full<T>(
        &mut self,
        path: &str,
        bytes_per_weight: usize,
        write: impl Fn(&mut Self) -> Result<T, LearnerError>,
    ) -> Result<T, LearnerError> {
        loop {
            let error = match write(self) {
                Ok(value) => {
                    // Withdraw any earlier report.
                    self.connection.disk_full("");
                    return Ok(value);
                }
                Err(error @ (LearnerError::Checkpoint(_) | LearnerError::Peer { .. })) => error,
                Err(error) => return Err(error),
            };

            let is_full_here = matches!(&error, LearnerError::Checkpoint(e) if e.is_full());
            let is_full_anywhere = self.group.any("a full disk", is_full_here)?;
            if !is_full_anywhere {
                return Err(error);
            }
            if is_full_here {
                tracing::warn!(%error, "the disk is full: writing is tried again");
                let megabytes = self.parts.trainable.total() * bytes_per_weight / 1_000_000 + 1;
                self.connection.disk_full(&format!("{}/{path} ({megabytes} MB)", self.run_dir.display()));
            }
            self.connection.rest(RETRY_PAUSE)?;
        }
    }
}
