//! Names, writes and reads the JSON-lines files of a comparison.

use anyhow::Context;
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

/// Atomically replaces a file with JSON lines.
pub(super) fn write_lines(path: &Path, lines: impl IntoIterator<Item = serde_json::Value>) -> anyhow::Result<()> {
    let (dir, name) = (path.parent().unwrap_or(path), path.file_name().unwrap_or_default().to_string_lossy());
    fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let text: Vec<String> = lines.into_iter().map(|line| format!("{line}\n")).collect();
    Ok(quorum_store::rundir::replace(dir, &name, &text.concat())?)
}

/// Reads JSON lines. `what` describes the expected line in error messages.
pub(super) fn read_lines<T: serde::de::DeserializeOwned>(path: &Path, what: &str) -> anyhow::Result<Vec<T>> {
    let text = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let lines = text.trim_start_matches('\u{feff}').lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let read = |(at, line): (usize, &str)| {
        serde_json::from_str(line).with_context(|| format!("{}, line {}: this is not {what}", path.display(), at + 1))
    };
    lines.map(read).collect()
}
