//! Collects the facts for a model card from a run's ledger.

use super::checkpoint::recorded_digest;
use crate::show::card::Facts;
use quorum_core::config::RunConfig;
use quorum_core::health::rollback::Rollbacks;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_model::{Checkpoint, SaveDtype};
use quorum_store::ledger::{CheckpointRow, History, recover, supervised_per_step};
use quorum_store::record::skipped::{self, Skipped};
use quorum_store::rundir::compared::Comparisons;
use quorum_store::rundir::forgetting::find_forgetting;
use std::path::Path;

/// Collects the facts for the model card.
pub(super) fn collect_facts(
    run: &Path,
    history: &History,
    row: &CheckpointRow,
    config: &RunConfig,
    checkpoint: &Checkpoint,
    dtype: SaveDtype,
) -> anyhow::Result<Facts> {
    let recovery = recover(history, supervised_per_step(config))?;
    let evaluation = |version: u64| recovery.evaluations.get(&version);
    let metrics = |version: u64| evaluation(version).and_then(|e| e.metrics(e.answered_questions()));
    let meta = |key: &str| history.meta.get(key).cloned().unwrap_or_default();
    let gain = evaluation(0).zip(evaluation(row.steps)).and_then(|(before, after)| before.gain(after));
    // Runs from older versions record no count of skipped rows, only a list that may be truncated.
    let list = || std::fs::read_to_string(run.join(skipped::FILE)).unwrap_or_default();
    let listed = |list: String| {
        list.lines().filter_map(|l| serde_json::from_str::<Skipped>(l).ok()).filter(|a| a.step.is_none()).count()
    };
    Ok(Facts {
        steps: row.steps,
        rollbacks: Rollbacks::from_points(recovery.points.get(..row.steps as usize).unwrap_or_default()).all().to_vec(),
        samples: recovery.samples,
        weights_sha256: recorded_digest(history, row).to_owned(),
        start_sha256: meta("start_weights"),
        config_digest: meta("config_digest"),
        run_id: meta("run_id"),
        model_files: meta("model_files"),
        data_train: meta("data_train"),
        data_test: meta("data_test"),
        train_rows: meta("train_rows"),
        test_rows: meta("test_rows"),
        set_aside: meta("set_aside").parse().unwrap_or_else(|_| listed(list()) as u64),
        before: metrics(0),
        after: metrics(row.steps),
        gain,
        compared: Comparisons::shown(run).find_outcomes(recorded_digest(history, row)),
        forgetting: find_forgetting(run, recorded_digest(history, row)),
        fusion: history.fusion(),
        known_labels: history.known_summary(),
        pool_steps: None,
        adapter: false,
        served: None,
        serving_notes: Vec::new(),
        serving_warnings: Vec::new(),
        update_kept: None,
        row_system: meta("row_system"),
        images: checkpoint.config.sees(),
        dtype: dtype.torch_name().to_owned(),
        quorum_version: match meta("quorum_version") {
            version if version.is_empty() => env!("CARGO_PKG_VERSION").to_owned(),
            version => version,
        },
    })
}

/// Whether the prior correction, the neighbours and the selection each applied to any row.
pub(super) fn pool_steps(history: &History) -> Option<[bool; 3]> {
    let labels = history.teacher_answers().filter_map(|row| row.read::<TeacherAnswer>().ok());
    let applied = |answer: TeacherAnswer| {
        answer.pseudo_label().map_or([false; 3], |l| [!l.uncorrected, !l.neighbours.is_empty(), true])
    };
    labels.map(applied).reduce(|a, b| std::array::from_fn(|step| a[step] || b[step]))
}
