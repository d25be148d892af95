//! Lets a process wait for its ledgers to close before it exits.
//!
//! When the last handle of a ledger is dropped, its thread moves the write-ahead log into the main file. A process that
//! exits before then loses nothing, but its newest commits are missing from a copy of the main file alone.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Long enough to copy a full log of a few megabytes on a slow disk.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of ledgers whose threads are running in this process.
static OPEN_LEDGERS: Mutex<usize> = Mutex::new(0);
static LEDGER_CLOSED: Condvar = Condvar::new();

/// Counts one ledger as open until it is dropped.
pub(super) struct OpenGuard(());

impl OpenGuard {
    pub(super) fn new() -> Self {
        *OPEN_LEDGERS.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        Self(())
    }
}

impl Drop for OpenGuard {
    fn drop(&mut self) {
        *OPEN_LEDGERS.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        LEDGER_CLOSED.notify_all();
    }
}

/// Waits until every ledger of this process is closed, or for ten seconds. Drop their handles first.
pub fn wait_until_closed() {
    let open_ledgers = OPEN_LEDGERS.lock().unwrap_or_else(PoisonError::into_inner);
    let waited = LEDGER_CLOSED.wait_timeout_while(open_ledgers, CLOSE_TIMEOUT, |open_ledgers| *open_ledgers > 0);
    if waited.is_ok_and(|(_, result)| result.timed_out()) {
        tracing::warn!("the ledger did not close in time; nothing is lost, but keep ledger.db-wal with ledger.db");
    }
}
