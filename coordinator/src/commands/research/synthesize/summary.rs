//! What became of all that the model wrote: `FILE.summary.json`, beside the data set.

use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// Each count is a part of the one before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(in crate::commands) struct Summary {
    pub written: usize,
    /// Of the form that was asked for.
    pub valid: usize,
    /// Not asked before about the same images.
    pub new: usize,
    /// With an answer within `--band`, or one that the model is `--sure` of.
    pub answerable: usize,
    pub kept: usize,
    /// Of the runs that sampled it.
    pub seconds: f64,
}

impl Summary {
    pub fn beside(data: &Path) -> PathBuf {
        data.with_extension("summary.json")
    }
}
