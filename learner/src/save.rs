//! Writes a step's checkpoint. If the disk is full, reports that to the coordinator and waits for free space.

use crate::backend::{Finish, Saved};
use crate::batch::Batch;
use crate::checkpoint::{self, Written};
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::metrics;
use quorum_proto::v1;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Between two tries on a full disk.
const AGAIN: Duration = Duration::from_secs(5);

/// A checkpoint that is written while the next step is sampled and learned.
pub(crate) enum Background {
    /// Its step is not committed yet.
    Begun(Finish, Instant),
    /// Ends when the ledger names it.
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
        let owed = self.background_failed()?;
        if !batch.checkpoint && !owed {
            return Ok(None);
        }
        let waits = owed || self.step >= self.config.run.steps;
        let what = format!("checkpoints/{}", checkpoint::name_of(self.step));
        let saved =
            self.retry_if_disk_full(&what, 12, |learner| learner.save(waits).inspect_err(metrics::checkpoint_failed))?;
        self.timer.add("checkpoint", start);
        match saved {
            Saved::Durable(written) => {
                metrics::checkpointed(start.elapsed(), written.bytes);
                Ok(Some(written))
            }
            Saved::Begun(finish) => {
                self.background = Some(Background::Begun(finish, start));
                Ok(None)
            }
        }
    }

    fn save(&mut self, waits: bool) -> Result<Saved, LearnerError> {
        let (backend, cx) = self.backend();
        match backend.save(cx)? {
            Saved::Begun(finish) if waits => self.group.all_did("writing a checkpoint", finish()).map(Saved::Durable),
            saved => Ok(saved),
        }
    }

    /// Has the checkpoint that was begun finished beside the loop.
    /// Rank 0 then names it by repeating its step's `commit`.
    pub(crate) fn finish_in_background(&mut self, commit: Option<v1::CommitRequest>) {
        let Some(Background::Begun(finish, start)) = self.background.take() else { return };
        let session = self.connection.session.clone();
        let runtime = self.connection.runtime().clone();
        let task = self.connection.runtime().spawn_blocking(move || {
            let Written { name: checkpoint, manifest_sha256: checkpoint_manifest, bytes } = finish()?;
            metrics::checkpointed(start.elapsed(), bytes);
            let Some(commit) = commit else { return Ok(()) };
            runtime.block_on(crate::publish::commit(
                &session,
                &v1::CommitRequest { checkpoint, checkpoint_manifest, ..commit },
            ))
        });
        self.background = Some(Background::Finishing(task));
    }

    /// Waits for the checkpoint of the step before. If it failed on any rank, this step makes one in the foreground.
    fn background_failed(&mut self) -> Result<bool, LearnerError> {
        let Some(Background::Finishing(task)) = self.background.take() else { return Ok(false) };
        let ended = |e| LearnerError::Start { what: "the writer of a checkpoint", source: std::io::Error::other(e) };
        let result = self.connection.wait(async { task.await.map_err(ended) })?;
        if let Err(error) = &result {
            metrics::checkpoint_failed(error);
            tracing::warn!(%error, "the last checkpoint failed; this step makes one instead");
        }
        self.group.any("the last checkpoint", result.is_err())
    }

    /// Repeats `write` while the disk of any rank is full.
    /// It must fail on all ranks or on none. `what` takes `size` bytes for each trained weight.
    pub(crate) fn retry_if_disk_full<T>(
        &mut self,
        what: &str,
        size: usize,
        write: impl Fn(&mut Self) -> Result<T, LearnerError>,
    ) -> Result<T, LearnerError> {
        loop {
            let error = match write(self) {
                Err(error @ (LearnerError::Checkpoint(_) | LearnerError::Peer { .. })) => error,
                other => return other.inspect(|_| self.connection.disk_full("")),
            };
            let full = matches!(&error, LearnerError::Checkpoint(e) if e.is_full());
            if !self.group.any("a full disk", full)? {
                return Err(error);
            }
            if full {
                tracing::warn!(%error, "the disk is full: writing is tried again");
                let megabytes = self.parts.trainable.total() * size / 1_000_000 + 1;
                self.connection.disk_full(&format!("{}/{what} ({megabytes} MB)", self.run_dir.display()));
            }
            self.connection.rest(AGAIN)?;
        }
    }
}
