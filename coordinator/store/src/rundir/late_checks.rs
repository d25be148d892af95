//! The checks for drift of checkpoints that their run left unchecked, because it was interrupted or killed.

use super::error::RunDirError;
use super::journal::{read_lines, write_lines};
use super::list_saved_steps;
use crate::ledger::Recovery;
use quorum_core::RunConfig;
use quorum_core::drift::{Drift, DriftCheck};
use quorum_core::health::rollback::Rollbacks;
use serde::{Deserialize, Serialize};
use std::path::Path;

const FILE: &str = "drift.jsonl";

#[derive(Serialize, Deserialize)]
struct LateCheck {
    weights_sha256: String,
    check: DriftCheck,
}

pub fn save(run_dir: &Path, weights_sha256: &str, check: DriftCheck) -> Result<(), RunDirError> {
    let mut all = read_all(run_dir);
    all.push(LateCheck { weights_sha256: weights_sha256.to_owned(), check });
    write_lines(&run_dir.join(FILE), all)
}

/// Judges the run's own checks and the late ones, as if there were no rollback after this many steps.
pub fn assess_drift(run_dir: &Path, config: &RunConfig, recovery: &Recovery, steps: usize) -> Option<Drift> {
    // Before the first step, the start model's votes may be incomplete.
    if recovery.points.is_empty() {
        return None;
    }
    let mut log = recovery.drift.clone();
    for LateCheck { weights_sha256, check } in read_all(run_dir) {
        // A rewind may have given that step other weights.
        if recovery.recovered.digests.get(&check.step) == Some(&weights_sha256) {
            log.add_late_check(check);
        }
    }
    let rollbacks = Rollbacks::from_points(recovery.points.get(..steps)?);
    Drift::assess(config, &log, &rollbacks, &list_saved_steps(run_dir, &recovery.checkpoints))
}

/// A damaged file counts as none, because its checks are made again when they are needed.
fn read_all(run_dir: &Path) -> Vec<LateCheck> {
    read_lines(&run_dir.join(FILE), "a check").unwrap_or_default()
}
