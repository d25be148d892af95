//! Names the checkpoint that a stored result is about.

use crate::ledger::CheckpointRow;
use serde::{Deserialize, Serialize};

/// A checkpoint that was compared with the start model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weights {
    pub step: u64,
    pub weights_sha256: String,
    /// SHA-256 of the checkpoint's manifest.
    pub manifest: String,
}

impl Weights {
    pub fn new(row: &CheckpointRow, weights_sha256: &str) -> Self {
        Self { step: row.steps, weights_sha256: weights_sha256.to_owned(), manifest: row.manifest.clone() }
    }
}
