//! The rows of the check for drift, and its answers so far.

use crate::inputs::RunInputs;
use crate::objects::vote_on_objects;
use crate::prompt_order::list_anchors;
use quorum_core::drift::{Drift, DriftLog, DriftSchedule};
use quorum_core::health::rollback::Rollbacks;
use quorum_core::vote::{VoteRecord, vote_with};
use quorum_core::{RunConfig, Task, TaskKind};
use quorum_data::Record;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The state of a run's check for drift.
pub struct DriftAnchors {
    pub schedule: DriftSchedule,
    /// The anchors' indices in the training data.
    indices: Vec<usize>,
    log: Mutex<DriftLog>,
}

impl DriftAnchors {
    pub(crate) fn new(config: &RunConfig, train_rows: usize) -> Self {
        let schedule = DriftSchedule::from_config(config, train_rows);
        let indices = list_anchors(config, train_rows, schedule.rows as usize);
        Self { schedule, indices, log: Mutex::default() }
    }

    pub fn lock_log(&self) -> MutexGuard<'_, DriftLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The index in the training data of the row that a task of the check asks.
    pub(crate) fn find_index(&self, task: Task) -> Option<usize> {
        let anchor = match task.purpose {
            TaskKind::AnchorGreedy => self.lock_log().find_clear_anchor(task.slot)?,
            _ => task.slot,
        };
        self.indices.get(anchor as usize).copied()
    }
}

impl RunInputs {
    /// A greedy answer to a row, in the form that [`DriftLog`] takes.
    pub fn vote_on_answer(&self, record: &Record, answer: Option<String>) -> VoteRecord {
        match self.schema().filter(|_| record.field.is_none()) {
            Some(schema) => vote_on_objects(schema, &[answer], &self.config.vote),
            None => vote_with(&[answer], &self.config.vote, &self.grader(Some(record))),
        }
    }

    /// Judges the run's checks for drift so far.
    pub fn assess_drift(&self, rollbacks: &Rollbacks, saved_steps: &[u64]) -> Option<Drift> {
        if self.sample_only.is_some() {
            return None;
        }
        Drift::assess(&self.config, &self.drift.lock_log(), rollbacks, saved_steps)
    }
}
