//! Names and lists the files of a comparison.

use std::fs;
use std::path::{Path, PathBuf};

/// A short hash of `parts`, for use in file names.
pub(super) fn key(parts: &serde_json::Value) -> String {
    format!("{:.16}", blake3::hash(parts.to_string().as_bytes()).to_hex())
}

/// The entries of a folder, the most recently changed last.
pub(super) fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut all = Vec::from_iter(fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()));
    all.sort_by_cached_key(|path| (path.metadata().and_then(|found| found.modified()).ok(), path.clone()));
    all
}
