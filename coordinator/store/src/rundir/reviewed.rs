//! A run's known labels: those that it began with are in its ledger, and those of its review are in a journal beside it.

use super::journal::{read_lines, write_lines};
use super::{LEDGER, RunDirError};
use crate::ledger::{History, KNOWN_LABELS, LedgerError};
use quorum_labels::known::KnownLabel;
use std::path::Path;

/// The folder of a run's review.
pub const REVIEW: &str = "review";
/// Its decisions, relative to the run directory.
pub const JOURNAL: &str = "review/labels.jsonl";

/// The labels that the run in `dir` began with.
pub fn initial(dir: &Path, history: &History) -> Result<Vec<KnownLabel>, RunDirError> {
    let damaged = |e: serde_json::Error| LedgerError::Damaged { path: dir.join(LEDGER), reason: e.to_string() };
    Ok(history.meta.get(KNOWN_LABELS).map_or(Ok(Vec::new()), |json| serde_json::from_str(json)).map_err(damaged)?)
}

/// The decisions of its review, oldest first.
pub fn decisions(dir: &Path) -> Result<Vec<KnownLabel>, RunDirError> {
    let path = dir.join(JOURNAL);
    if path.is_file() { read_lines(&path, "a decision; correct or remove the line") } else { Ok(Vec::new()) }
}

pub fn save(dir: &Path, decisions: &[KnownLabel]) -> Result<(), RunDirError> {
    write_lines(&dir.join(JOURNAL), decisions)
}
