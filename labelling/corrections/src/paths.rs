//! Finds the files and run directories that a user's names stand for.

use quorum_store::rundir::LEDGER;
use std::path::{Path, PathBuf};

/// A voter without the `#COLUMN` that may follow a file's name.
pub fn file_of(voter: &str) -> &str {
    match voter.rsplit_once('#') {
        Some((file, _column)) if !Path::new(voter).exists() => file,
        _ => voter,
    }
}

/// The run directory of a labels' file.
pub fn run_beside(file: &Path) -> PathBuf {
    file.with_added_extension("run")
}

/// The run that `path` stands for: a run directory itself, or a labels' file with its run beside it.
pub fn find_run(path: &Path) -> Option<PathBuf> {
    let dir = if path.is_dir() { path.to_owned() } else { run_beside(path) };
    dir.join(LEDGER).is_file().then_some(dir)
}

/// Where the labels' file of a run directory belongs, going by the directory's name.
pub(super) fn file_beside(dir: &Path) -> Option<PathBuf> {
    let is_named = |dir: &PathBuf| dir.extension().is_some_and(|extension| extension == "run");
    let file = [Some(dir.to_owned()), dir.canonicalize().ok()].into_iter().flatten().find(is_named)?.with_extension("");
    let format = file.extension()?.to_ascii_lowercase();
    ["csv", "jsonl", "parquet", "xlsx"].iter().any(|known| format == *known).then_some(file)
}
