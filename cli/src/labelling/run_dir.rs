//! Recognises the run directory that `quorum label` keeps beside its output.

use quorum_preflight::prepare::labels_file::{find_run, run_beside};
use quorum_store::rundir::LEDGER;
use std::path::{Path, PathBuf};

/// Marks a run directory as made by `quorum label`, which may replace it.
pub(crate) const MARKER_FILE: &str = "label.lock";

/// The run of `label` that this path is, or is the output of.
pub(crate) fn find_labelling(path: &Path) -> Option<PathBuf> {
    find_any_run(path).filter(|dir| has_marker(dir))
}

/// The run of `train` or `label` that this path is, or is the output of.
pub(crate) fn find_any_run(path: &Path) -> Option<PathBuf> {
    if let Some(dir) = find_run(path) {
        return Some(dir);
    }
    // Class folders have their run beside them, as a table has. Only `label` puts a run there.
    find_run(&run_beside(path)).filter(|dir| has_marker(dir))
}

/// Refuses the finished run of `label`, for commands that need a run of training.
pub(crate) fn refuse_labelling(dir: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(
        !(has_marker(dir) && dir.join(LEDGER).is_file()),
        "{0} holds the finished labels of `quorum label`, and no training; correct them with `quorum review {0}`, or \
         train on them with --voter {0}",
        quorum_core::shell::path(dir)
    );
    Ok(())
}

fn has_marker(dir: &Path) -> bool {
    dir.join(MARKER_FILE).exists()
}
