//! The checks for drift of checkpoints that their run left unchecked, because it was interrupted or killed.

use super::error::RunDirError;
use super::journal::{read_lines, write_lines};
use quorum_core::drift::DriftCheck;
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

pub fn find(run_dir: &Path, weights_sha256: &str) -> Option<DriftCheck> {
    read_all(run_dir).into_iter().rfind(|late| late.weights_sha256 == weights_sha256).map(|late| late.check)
}

/// A damaged file counts as none, because its checks are made again when they are needed.
fn read_all(run_dir: &Path) -> Vec<LateCheck> {
    read_lines(&run_dir.join(FILE), "a check").unwrap_or_default()
}
