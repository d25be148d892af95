//! The ledger: one SQLite file that records a run. A step is committed exactly when its row is in the ledger.
//!
//! One thread owns the connection. Requests that are waiting together share one transaction (group commit); every reply
//! comes after the commit.

mod begin;
mod browse;
mod closing;
mod conversion;
pub mod moments;
mod open;
mod read;
mod recover;
mod repair;
mod schema;
mod seal;
#[cfg(test)]
mod tests;
mod thread;
mod write;
mod writer;

pub use begin::LedgerDraft;
pub use browse::{Browser, GroupRow};
pub use closing::wait_until_closed;
pub use read::halted_after;
pub use read::{CheckpointRow, EvalRow, History, QuarantineRow, StepRow};
pub use recover::{ABSENT_LABELS, EARLIER_ROWS, ROW_KEYS, TRAINED_TEST_ROWS, VOTER_KEYS, WORDINGS};
pub use recover::{Contradiction, Recovery, recover, supervised_per_step};
pub use recover::{FUSION, KNOWN_LABELS, POOLED, REPLAY, SAMPLE_ONLY, SAMPLING_SECONDS, pool_writes, since};
pub use repair::mended;
pub use seal::Damaged;
pub use thread::Ledger;
pub use write::Write;
pub use writer::Note;

use std::path::PathBuf;

/// What can be wrong with a ledger.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LedgerError {
    #[error("ledger {path}: not a ledger of Quorum ({reason}); is this the right run directory?")]
    Foreign { path: PathBuf, reason: String },
    #[error("ledger {path} is damaged ({reason}); restore it from a copy of the run directory, or start a new run")]
    Damaged { path: PathBuf, reason: String },
    #[error("ledger {path} has schema {found}, this build reads {expected}; use the Quorum version that wrote it")]
    Version { path: PathBuf, found: i64, expected: i64 },
    #[error("the disk is full: ledger {path} cannot grow; free some space")]
    Full { path: PathBuf },
    #[error("ledger {path}: {reason}")]
    Sql { path: PathBuf, reason: String },
    #[error(
        "ledger {path}: epoch {newest} has begun, this coordinator is of epoch {epoch}: another one has taken the run \
         over"
    )]
    Fenced { path: PathBuf, epoch: u64, newest: u64 },
    #[error("the ledger's writer has stopped: {0}")]
    Stopped(String),
}

impl LedgerError {
    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }
}
