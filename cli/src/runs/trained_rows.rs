//! The rows that a stored run, and the runs before it, have trained on.

use super::stored::read_run;
use anyhow::Context;
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_store::viewing::open_for_viewing;
use quorum_votes::overlap::{EARLIER_TRAINING, TrainedRows};
use std::collections::HashSet;
use std::path::Path;

/// A run keeps its rows, so its data may have moved.
fn read(run_dir: &Path) -> anyhow::Result<TrainedRows> {
    let (history, config) = read_run(run_dir)?;
    let inputs = open_for_viewing(run_dir, &history, config, false)?.inputs;
    Ok(match &inputs.accepted.train {
        Some(accepted) => TrainedRows::new(run_dir, accepted.to_dataset().records()),
        None => TrainedRows::new(run_dir, inputs.train().records()),
    })
}

/// Tells the run in `dir` what its `parent` has trained on.
pub(crate) fn hand_down(parent: &Path, dir: &Path) -> anyhow::Result<()> {
    let file = dir.join(EARLIER_TRAINING);
    quorum_core::durable::write(&file, &read(parent)?.to_bytes()).with_context(|| file.display().to_string())
}

/// Returns the rows of `records` that the run's model was trained on, with a warning if there are any.
pub(crate) fn warn_of_overlap(run_dir: &Path, records: &[Record]) -> HashSet<u64> {
    let rows = read(run_dir).map(|trained| trained.find_shared(records)).unwrap_or_else(|error| {
        notify(&format!("warning: cannot check whether these rows were trained on: {error}"));
        HashSet::new()
    });
    if let Some(first) = rows.iter().min() {
        notify(&format!(
            "warning: the training data holds {} of {}, first row {first}; a gain on them need not carry over to new \
             data",
            rows.len(),
            count(records.len() as u64, "held-out row")
        ));
    }
    rows
}
