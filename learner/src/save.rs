//! The checkpoint of a step. A full disk is waited for, and the coordinator told of it.

use crate::batch::Batch;
use crate::checkpoint::{self, Written};
use crate::error::LearnerError;
use crate::learner::Learner;
use crate::metrics;
use std::time::{Duration, Instant};

/// Between two tries on a full disk.
const AGAIN: Duration = Duration::from_secs(5);

impl Learner<'_> {
    /// Writes a checkpoint if this step makes one; on a full disk as soon as there is room.
    ///
    /// # Errors
    /// Names the file that could not be written.
    pub fn checkpoint(&mut self, batch: &Batch) -> Result<Option<Written>, LearnerError> {
        if !batch.checkpoint {
            return Ok(None);
        }
        let start = Instant::now();
        let written = loop {
            let (backend, cx) = self.backend();
            match backend.save(cx) {
                Ok(written) => break written,
                Err(error) => self.wait_for_room(error)?,
            }
        };
        self.connection.disk_full("");
        self.timer.add("checkpoint", start);
        metrics::checkpointed(start.elapsed(), written.bytes);
        Ok(Some(written))
    }

    /// Returns after a while if the disk of any rank was full, with the error otherwise.
    fn wait_for_room(&mut self, error: LearnerError) -> Result<(), LearnerError> {
        metrics::checkpoint_failed(&error);
        let full = matches!(&error, LearnerError::Checkpoint(e) if e.is_full());
        if matches!(error, LearnerError::Group { .. }) {
            return Err(error);
        }
        let told = self.group.agree("a full disk", Ok(vec![u8::from(full)]))?;
        if !told.contains(&vec![1]) {
            return Err(error);
        }
        if full {
            tracing::warn!(%error, "the disk is full: the checkpoint is tried again");
            let megabytes = self.parts.trainable.total() * 12 / 1_000_000 + 1;
            let name = checkpoint::name_of(self.step);
            self.connection.disk_full(&format!("{}/checkpoints/{name} ({megabytes} MB)", self.run_dir.display()));
        }
        self.connection.rest(AGAIN)
    }
}
