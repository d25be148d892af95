//! Errors that stop a run from making progress.

use quorum_proto::wire::WireError;
use quorum_store::ledger::{Contradiction, Damaged, LedgerError};
use quorum_store::rundir::RunDirError;
use quorum_votes::inputs::NoSuchTask;

/// An error that keeps a step from completing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Contradiction(#[from] Contradiction),
    #[error(transparent)]
    Dir(#[from] RunDirError),
    #[error(transparent)]
    Task(#[from] NoSuchTask),
    #[error(transparent)]
    Group(#[from] Unreadable),
    #[error(transparent)]
    Message(#[from] WireError),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A ledger commit failed.
    #[error(transparent)]
    Uncommitted(LedgerError),
    #[error("groups of step {} were damaged before its commit", .step + 1)]
    Corrupt { step: u64 },
    /// No usable checkpoint exists from which to train the step. Lists what is wrong with each.
    #[error("{0}")]
    NoCheckpoint(String),
}

impl RunError {
    /// Whether the commit failed on a full disk, and can be retried.
    pub(super) fn is_full(&self) -> bool {
        matches!(self, Self::Uncommitted(error) if error.is_full())
    }
}

/// Why a stored group cannot be read.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error("the ledger does not hold it")]
    Missing,
    #[error(transparent)]
    Damaged(#[from] Damaged),
    #[error(transparent)]
    Encoding(#[from] prost::DecodeError),
    #[error(transparent)]
    Message(#[from] WireError),
}
