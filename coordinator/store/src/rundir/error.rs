//! What can be wrong with a run directory, in the user's terms.

use crate::ledger::LedgerError;
use std::io;
use std::path::{Path, PathBuf};

/// What can be wrong with a run directory.
#[derive(Debug, thiserror::Error)]
pub enum RunDirError {
    #[error("run directory {path} already holds a run; resume with `quorum resume {path}`, or choose another run.dir \
             with --out", path = quorum_core::shell::path(.0))]
    Taken(PathBuf),
    #[error("run directory {path} holds no run ({missing} is missing); start one with `--out {path}`", path = quorum_core::shell::path(.path))]
    NoRun { path: PathBuf, missing: &'static str },
    #[error("run directory {path} is in use by another coordinator (process {pid}); stop it first", path = .path.display())]
    Locked { path: PathBuf, pid: String },
    #[error("run directory {path} is in use by a coordinator on {host} (process {pid}); stop it first", path = .path.display())]
    Held { path: PathBuf, host: String, pid: u32 },
    #[error("{path} is {found}, not a file: remove it, or choose another run.dir", path = .path.display())]
    NoFile { path: PathBuf, found: &'static str },
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error("{path}: cannot {action}: {source}", path = .path.display())]
    Io { path: PathBuf, action: &'static str, source: io::Error },
    #[error("{path}, line {line}: this is not {what}", path = .path.display())]
    Line { path: PathBuf, line: usize, what: String, source: serde_json::Error },
    #[error("{path} is a checkpoint, not a run directory; give its run, {run}. `resume` takes the newest checkpoint, and \
             `export` takes another with --step", path = .path.display(), run = quorum_core::shell::path(.run))]
    Checkpoint { path: PathBuf, run: PathBuf },
}

impl RunDirError {
    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if quorum_cluster::disk::is_full(source))
    }
}

pub(super) fn io_error(path: &Path, action: &'static str) -> impl FnOnce(io::Error) -> RunDirError {
    let path = path.to_path_buf();
    move |source| RunDirError::Io { path, action, source }
}
