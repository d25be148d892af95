//! The events that a run emits to its observers: progress bars, plain output and tests.
//!
//! `--progress json` prints each event with these fields.
//!
//! - `start`: `run_dir`, `grpc`, `http`, `url`, `dashboard_url`, `join_file`, `training_questions`,
//!   `training_set_aside`, `held_out_questions`, `held_out_set_aside`.
//! - `phase`: `phase` (`evaluate`, `teach`, `sample`, `train` or `complete`), and `version` or `step`.
//! - `step`: `step`, `steps`, `seconds`, `seconds_left`, `tokens_per_second`, `metrics`.
//! - `waiting`: `for` (null when the wait ends), `seconds`, `limit_seconds`, `text`.
//! - `evaluated`: `version`, `figures`.
//! - `lost`: `id`, `pid`, `seconds`, `text`.
//! - `note`: `text`.
//! - `report`: `report`, as in `report.json`.
//! - `labelled`: At the end of `label`: `to`, `run_dir`, `rows` and `unlabelled`. `label --json` adds all rows as
//!   `labels`.

use quorum_scheduler::{Phase, Task, Waiting};
use quorum_votes::evaluate::EvalMetrics;
use std::collections::HashMap;

/// A progress event.
#[derive(Debug, Clone)]
pub enum Event {
    Phase(Phase),
    /// A task became durable. `done` of the phase's `all` tasks are finished, and this one added `tokens`.
    Progress {
        done: usize,
        all: usize,
        tokens: u64,
    },
    /// A step is committed; its line of metrics.jsonl.
    Step {
        step: u64,
        steps: u64,
        metrics: serde_json::Value,
        seconds: f64,
        tokens_per_second: f64,
        /// Estimated time for the remaining steps, based on recent ones.
        seconds_left: f64,
        /// The learner's timings, keyed by `<part>_seconds`.
        timings: HashMap<String, f64>,
    },
    /// A task was handed to a worker; only for observers that trace. `row`: its record in the data.
    Leased {
        lease: u64,
        task: Task,
        row: Option<u64>,
        worker: String,
    },
    /// A lease is over: accepted, failed, expired, …; only for observers that trace.
    LeaseEnded {
        lease: u64,
        outcome: &'static str,
        /// As reported by the worker.
        generate_seconds: Option<f64>,
    },
    /// The learner has uploaded a version.
    Published {
        version: u64,
    },
    /// A checkpoint is named in the ledger.
    Checkpoint(crate::ledger::CheckpointRow),
    /// An evaluation is complete.
    Evaluated {
        version: u64,
        figures: EvalMetrics,
    },
    /// A member's heartbeat timed out. `pid` is 0 if unknown.
    Lost {
        id: String,
        pid: u32,
        seconds: f64,
    },
    /// The members that the run is waiting for, sent once a second. `None` when the wait ends.
    Waiting(Option<Waiting>),
    /// Anything else, as a sentence.
    Note(String),
    /// The learner begins to repeat a step. `None` when it no longer repeats any.
    Repeating(Option<Repeat>),
}

/// A committed step that a learner trains again, because its checkpoint is older. Steps count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Repeat {
    pub step: u64,
    /// The last step to repeat.
    pub last: u64,
}

impl std::fmt::Display for Repeat {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "resuming: repeating step {} of {}", self.step, self.last)
    }
}

/// Called by the actor; must not block.
pub trait Observer: Send + Sync {
    fn event(&self, event: &Event);

    /// Whether this observer wants an event for every lease.
    fn traces(&self) -> bool {
        false
    }
}

/// Shows nothing.
impl Observer for () {
    fn event(&self, _: &Event) {}
}
