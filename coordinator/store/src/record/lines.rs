//! metrics.jsonl and timing.jsonl: they follow the ledger, and catch up with it after a full disk.

use crate::ledger::Browser;
use crate::rundir::{RunDir, RunDirError};
use quorum_scheduler::Seconds;

/// Interval between attempts to rewrite the files.
const AGAIN: Seconds = 3.0;

/// Tracks whether both files are up to date with the ledger.
#[derive(Debug, Default)]
pub struct Lines {
    /// Time of the last failed write, if the files are missing lines.
    behind: Option<Seconds>,
}

impl Lines {
    /// Appends a committed step's lines. On a full disk, `catch_up` writes them later.
    ///
    /// # Errors
    /// They cannot be written for another reason.
    pub fn add(&mut self, now: Seconds, dir: &RunDir, metrics: &str, timings: &str) -> Result<(), RunDirError> {
        if self.behind.is_some() {
            return Ok(());
        }
        match dir.append("metrics.jsonl", metrics).and_then(|()| dir.append("timing.jsonl", timings)) {
            Err(error) if error.is_full() => {
                self.behind = Some(now);
                Ok(())
            }
            added => added,
        }
    }

    /// Rewrites both files from the ledger if lines are missing.
    /// Returns the path of metrics.jsonl while they still are.
    pub fn catch_up(&mut self, now: Seconds, dir: &RunDir) -> Option<String> {
        if self.behind.is_some_and(|tried| now - tried >= AGAIN) {
            let steps = Browser::new(&dir.ledger()).steps(0, usize::MAX);
            let written = steps.is_ok_and(|steps| dir.rewrite_metrics(&steps).is_ok());
            self.behind = (!written).then_some(now);
        }
        self.behind.map(|_| format!("{}/metrics.jsonl", dir.path().display()))
    }
}
