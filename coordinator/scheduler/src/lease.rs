//! Leases, their holders, and the outcomes of submitting an answer.

use super::Seconds;
use quorum_core::Task;

/// The end reason of a lease whose prompt another worker answered first.
pub const OVERTAKEN: &str = "overtaken";

/// The end reason of a lease that never reached its holder.
pub(super) const NOT_DELIVERED: &str = "not delivered";

/// A granted lease.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Grant {
    pub lease: u64,
    pub fence: u64,
    pub task: Task,
    pub version: u64,
    /// Time until the lease expires, in seconds.
    pub seconds: f64,
}

/// The outcome of a submission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    /// The first answer from a holder: make it durable, then call `recorded`.
    Record,
    /// This lease or the other lease on its task was already answered; `durable` is true once that answer is persisted.
    Duplicate {
        durable: bool,
    },
    StaleFence(String),
    StaleVersion(String),
}

/// The worker that sent an unusable group, and the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unusable {
    pub worker: String,
    pub reason: String,
}

/// A live lease.
#[derive(Debug, Clone)]
pub(super) struct Lease {
    /// Index of its task among the board's entries.
    pub(super) entry: usize,
    pub(super) fence: u64,
    pub(super) holder: String,
    /// Infinite while the holder's answer is being checked.
    pub(super) deadline: Seconds,
    pub(super) granted_at: Seconds,
    /// Number of prompts granted to the holder in the same call; for a top-up, the size of a full batch.
    pub(super) batch_size: usize,
}

impl Lease {
    /// Seconds since it was granted.
    pub(super) fn age(&self, now: Seconds) -> Seconds {
        (now - self.granted_at).max(0.0)
    }
}
