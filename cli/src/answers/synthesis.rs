//! Counts of generated items that pass each filter, saved as `FILE.summary.json` next to the data set.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Each count is a subset of the previous one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub written: usize,
    /// In the requested format.
    pub valid: usize,
    /// Not a repeat of a question about the same images.
    pub new: usize,
    /// With an answer within `--band`, or one that the model is `--sure` of.
    pub answerable: usize,
    pub kept: usize,
    /// Total duration of the sampling runs.
    pub seconds: f64,
}

impl Summary {
    pub fn beside(data: &Path) -> PathBuf {
        data.with_extension("summary.json")
    }
}
