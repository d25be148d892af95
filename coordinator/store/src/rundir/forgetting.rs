//! The results of the check for forgetting: one for each checkpoint that was checked.

use super::error::RunDirError;
use super::journal::{read_lines, write_lines};
use super::weights::Weights;
use quorum_votes::forgetting::Forgetting;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The folder of a run directory that holds the check's files.
pub const FORGETTING: &str = "forgetting";
const RESULTS: &str = "results.jsonl";

/// One checkpoint's result.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Check {
    pub checkpoint: Weights,
    /// A digest of the questions, and of the settings under which they were asked.
    pub questions: String,
    pub result: Forgetting,
}

impl Check {
    /// The stored check of these weights.
    pub fn find(run_dir: &Path, weights_sha256: &str) -> Option<Self> {
        Self::read_all(run_dir).into_iter().find(|check| check.checkpoint.weights_sha256 == weights_sha256)
    }

    /// Stores it in place of any earlier check of the same weights.
    pub fn save(self, run_dir: &Path) -> Result<(), RunDirError> {
        let mut all = Self::read_all(run_dir);
        all.retain(|check| check.checkpoint.weights_sha256 != self.checkpoint.weights_sha256);
        all.push(self);
        write_lines(&run_dir.join(FORGETTING).join(RESULTS), all)
    }

    /// A damaged file counts as none, because the next check writes it again.
    fn read_all(run_dir: &Path) -> Vec<Self> {
        read_lines(&run_dir.join(FORGETTING).join(RESULTS), "a check").unwrap_or_default()
    }
}

/// The stored result for these weights.
pub fn find_forgetting(run_dir: &Path, weights_sha256: &str) -> Option<Forgetting> {
    Check::find(run_dir, weights_sha256).map(|check| check.result)
}
