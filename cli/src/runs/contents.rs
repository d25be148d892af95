//! Loads a stored run together with its rows, for `view`, `report` and `ledger`.

use quorum_coordinator::web::Source;
use quorum_store::ledger::{History, Recovery, recover, supervised_per_step};
use quorum_store::rundir::LEDGER;
use quorum_store::viewing::{ViewedRun, open_for_viewing};
use quorum_votes::evaluate::metrics_by_version;
use quorum_votes::inputs::RunInputs;
use std::path::Path;
use std::sync::Arc;

/// The contents of a run directory, and the run's questions if they are available.
pub(crate) struct RunContents {
    pub history: History,
    pub recovery: Recovery,
    /// Includes the teacher's votes, if the run has a teacher.
    pub inputs: Arc<RunInputs>,
    /// Why questions and images are not shown.
    pub note: Option<String>,
}

/// Loads a run directory and its rows, printing a note if the data is missing.
/// `data` and `labels` override the run's `data.train` and `data.train_labels`.
pub(crate) fn load_run(run_dir: &Path, data: Option<&Path>, labels: Option<&Path>) -> anyhow::Result<RunContents> {
    let (history, mut config) = super::stored::read_run(run_dir)?;
    if let Some(data) = data {
        config.data.train = data.display().to_string();
    }
    if let Some(labels) = labels {
        config.data.train_labels = labels.display().to_string();
    }

    let mut recovery = recover(&history, supervised_per_step(&config))?;
    let ViewedRun { mut inputs, note } = open_for_viewing(run_dir, &history, config, labels.is_some())?;
    quorum_store::rundir::reviewed::restore(run_dir, &history, &mut inputs)?;
    inputs.teacher.remember(std::mem::take(&mut recovery.taught));
    inputs.drift.lock_log().clone_from(&recovery.drift);

    if let Some(note) = &note {
        quorum_cluster::logging::notify(&format!("note: {note}"));
    }
    Ok(RunContents { history, recovery, inputs: Arc::new(inputs), note })
}

/// Loads a run directory as a dashboard source. If its data is missing, everything but questions and images is shown.
pub(crate) fn load_dashboard_source(run_dir: &Path, data: Option<&Path>) -> anyhow::Result<Arc<Source>> {
    build_dashboard_source(run_dir, load_run(run_dir, data, None)?)
}

/// Like `load_dashboard_source`, for a directory that is already loaded.
pub(crate) fn build_dashboard_source(run_dir: &Path, contents: RunContents) -> anyhow::Result<Arc<Source>> {
    let RunContents { history, recovery, inputs, note } = contents;
    let questions: u32 = history.meta.get("test_rows").and_then(|n| n.parse().ok()).unwrap_or(0);
    let evaluations = serde_json::to_value(metrics_by_version(&recovery.evaluations, questions))?;
    let run_id = history.meta.get("run_id").cloned().unwrap_or_default();
    let halted = history.halted().map(str::to_owned);
    let source = Source::at_rest(&run_dir.join(LEDGER), inputs, &run_id, run_dir, evaluations, note, halted);
    source.remember(&history, &recovery);
    Ok(source)
}
