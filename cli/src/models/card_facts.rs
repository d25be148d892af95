//! Collects the facts for a model card from a run's ledger.

use super::checkpoint::recorded_digest;
use crate::show::card::licence::read_licence;
use crate::show::card::lineage::{LABEL_FREE, Lineage, LineageRun};
use crate::show::card::text::display_name;
use crate::show::card::{Facts, RowText, list_method_tags};
use crate::show::report::read_held_out_loss;
use quorum_core::config::GroundTruth;
use quorum_core::config::RunConfig;
use quorum_core::health::rollback::Rollbacks;
use quorum_core::reward::RewardSource;
use quorum_preflight::prepare::row_texts::{OPEN_COLUMNS, ROW_OPTIONS, ROW_PREFILL, ROW_SYSTEM, RowTextKeys};
use quorum_store::findings::Findings;
use quorum_store::ledger::{CheckpointRow, History, recover, supervised_per_step};
use quorum_store::record::skipped::{self, Skipped};
use quorum_store::rundir::late_checks;
use quorum_store::viewing::open_for_viewing;
use quorum_votes::teacher_answer::TeacherAnswer;
use std::path::Path;

const TEST_DUE: &str = "its test had no result yet when this model was taken from it";

/// Collects the facts for the model card.
pub(super) fn collect_facts(
    run: &Path,
    history: &History,
    row: &CheckpointRow,
    config: &RunConfig,
    findings: &Findings,
) -> anyhow::Result<Facts> {
    let recovery = recover(history, supervised_per_step(config))?;
    let evaluation = |version: u64| recovery.evaluations.get(&version);
    let metrics = |version: u64| evaluation(version).and_then(|e| e.metrics(e.answered_questions()));
    let meta = |key: &str| history.meta.get(key).cloned().unwrap_or_default();
    let gain = evaluation(0).zip(evaluation(row.steps)).and_then(|(before, after)| before.gain(after));
    let points = recovery.points.get(..row.steps as usize).unwrap_or_default();
    let weights_sha256 = recorded_digest(history, row);
    let mut quorum_version = meta("quorum_version");
    if quorum_version.is_empty() {
        quorum_version = env!("CARGO_PKG_VERSION").to_owned();
    }

    let outcome = findings.conclude_step(row.steps);
    let untrained = || Lineage { base_model: display_name(&config.model.path), runs: Vec::new() };
    let mut lineage = Lineage::read(config.model.path.as_ref()).unwrap_or_else(untrained);
    // A run that has not recorded this cannot rule it out.
    let has_open_columns = config.rollout.reward == RewardSource::Function
        && config.rollout.ground_truth != GroundTruth::Label
        && meta(OPEN_COLUMNS) != "false";
    if row.steps > 0 {
        let mut tags = list_method_tags(config);
        tags.retain(|&tag| tag != LABEL_FREE || !has_open_columns);
        // The run may still be testing this model, and what is written here stays.
        let brief = if findings.awaits_test(row.steps) { TEST_DUE.to_owned() } else { outcome.in_brief() };
        lineage.runs.push(LineageRun {
            run_id: meta("run_id"),
            name: display_name(&run.canonicalize()?.to_string_lossy()),
            data: display_name(&config.data.train),
            steps: row.steps,
            tags: tags.into_iter().map(str::to_owned).collect(),
            outcome: format!("{}: {brief}", outcome.heading()),
            start_model_files: meta("model_files"),
        });
    }

    Ok(Facts {
        lineage,
        licence: read_licence(&config.model.path),
        steps: row.steps,
        is_start_model: row.steps == 0,
        rollbacks: Rollbacks::from_points(points).all().to_vec(),
        samples: recovery.samples,
        weights_sha256: weights_sha256.to_owned(),
        start_sha256: meta("start_weights"),
        config_digest: meta("config_digest"),
        run_id: meta("run_id"),
        model_files: meta("model_files"),
        data_train: meta("data_train"),
        data_test: meta("data_test"),
        train_rows: meta("train_rows"),
        test_rows: meta("test_rows"),
        skipped: meta("set_aside").parse().unwrap_or_else(|_| count_listed_skips(run)),
        before: metrics(0),
        after: metrics(row.steps),
        gain,
        held_out_loss: read_held_out_loss(history).filter(|_| row.steps == history.committed()),
        trained_test_rows: findings.test_rows.trained_on,
        outcome,
        compared: findings.list_comparisons(row.steps),
        forgetting: findings.find_forgetting(row.steps),
        drift: late_checks::assess_drift(run, config, &recovery, points.len()),
        fusion: history.fusion(),
        known_labels: history.known_summary(),
        has_open_columns,
        has_options: history.meta.contains_key(ROW_OPTIONS),
        row_system: read_row_text(history, ROW_SYSTEM),
        row_prefill: read_row_text(history, ROW_PREFILL),
        quorum_version,
        ..Facts::default()
    })
}

/// Whether the run was set up for documents, or its first rows have any.
pub(super) fn may_have_documents(run: &Path, history: &History, config: &RunConfig) -> bool {
    const SEARCHED_ROWS: u64 = 1000;
    let data = &config.data;
    if !data.schema.is_empty() || !data.pages.is_empty() || data.split_pages {
        return true;
    }
    let Ok(viewed) = open_for_viewing(run, history, config.clone(), false) else { return true };
    let mut images = (0..SEARCHED_ROWS).filter_map(|row| viewed.inputs.prompt_record(row)).flat_map(|row| &row.images);
    images.any(|image| {
        let name = image.path.as_deref().unwrap_or_default().to_lowercase();
        image.is_drawn() || name.contains(".pdf") || name.contains(".tif")
    })
}

fn read_row_text(history: &History, keys: RowTextKeys) -> RowText {
    match history.meta.get(keys.shared) {
        Some(text) => RowText::Shared(text.clone()),
        None if history.meta.contains_key(keys.present) => RowText::Own,
        None => RowText::None,
    }
}

/// Counts the rows that were skipped before training, for a run whose ledger lacks that count.
/// The list that this reads may be truncated.
fn count_listed_skips(run: &Path) -> u64 {
    let list = std::fs::read_to_string(run.join(skipped::FILE)).unwrap_or_default();
    let skips = list.lines().filter_map(|line| serde_json::from_str::<Skipped>(line).ok());
    skips.filter(|skip| skip.step.is_none()).count() as u64
}

/// Whether the prior correction, the neighbours and the selection each applied to any row.
/// Returns `None` if the ledger has no readable answer of a teacher.
pub(super) fn find_applied_pool_steps(history: &History) -> Option<[bool; 3]> {
    let mut applied = None;
    for row in history.teacher_answers() {
        let Ok(answer) = row.read::<TeacherAnswer>() else { continue };
        let [prior, neighbours, selection] = applied.get_or_insert([false; 3]);
        if let Some(label) = answer.pseudo_label() {
            *prior |= !label.uncorrected;
            *neighbours |= !label.neighbours.is_empty();
            *selection = true;
        }
    }
    applied
}
