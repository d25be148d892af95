//! What is leased, to whom, and what becomes of an answer.

use super::Seconds;
use quorum_core::Task;

/// Why a lease ended whose prompt another worker answered first.
pub const OVERTAKEN: &str = "overtaken";

/// A lease handed out.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Grant {
    pub lease: u64,
    pub fence: u64,
    pub task: Task,
    pub version: u64,
    /// Seconds the holder has.
    pub seconds: f64,
}

/// What becomes of a submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// A holder answers first: make it durable, then call `recorded`.
    Record,
    /// The same lease was answered before, or the other one on its task; `durable` tells whether that answer already is.
    Duplicate {
        durable: bool,
    },
    StaleFence(String),
    StaleVersion(String),
}

/// Who sent an unusable group, and what is wrong with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unusable {
    pub worker: String,
    pub reason: String,
}

/// A live lease.
#[derive(Debug, Clone)]
pub(super) struct Lease {
    pub(super) entry: usize,
    pub(super) fence: u64,
    pub(super) holder: String,
    pub(super) deadline: Seconds,
    pub(super) granted: Seconds,
    /// Prompts that its holder was given by the same call; of a top-up, those of a full batch.
    pub(super) together: usize,
}

impl Lease {
    /// Seconds since it was granted.
    pub(super) fn age(&self, now: Seconds) -> Seconds {
        (now - self.granted).max(0.0)
    }
}
