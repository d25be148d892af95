//! Recognises the run directory that `quorum label` keeps beside its output.

use quorum_preflight::prepare::labels_file::{find_run, run_beside};
use std::path::{Path, PathBuf};

/// Marks a run directory as made by `quorum label`, which may replace it.
pub(crate) const MARKER_FILE: &str = "label.lock";

/// The run of `label` that this path is, or is the output of.
pub(crate) fn find_labelling(path: &Path) -> Option<PathBuf> {
    // Class folders have their run beside them, as a table has.
    find_run(path).or_else(|| find_run(&run_beside(path))).filter(|dir| dir.join(MARKER_FILE).exists())
}
