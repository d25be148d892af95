//! Checks a checkpoint for drift before a command takes it by default, if its run stopped before doing so.

use super::placement::place_check;
use crate::answers::files::write_questions;
use crate::answers::generate::generate_answers;
use crate::models::checkpoint::{load_findings, recover_run};
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::scratch::make_eval_config;
use crate::runs::stored::read_run;
use crate::runs::subrun::{ReportedFailure, Subruns};
use crate::runs::work_dir::{lock, remove_work};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::drift::{DriftCheck, DriftLog};
use quorum_core::{RunConfig, TaskKind};
use quorum_data::{Dataset, Record};
use quorum_preflight::prepare::training_data;
use quorum_store::ledger::History;
use quorum_store::opening::open_accepted_rows;
use quorum_store::rundir::late_checks;
use quorum_store::viewing::may_have_the_same_rows;
use quorum_votes::inputs::{Model, RunInputs};
use std::path::Path;

/// The work directory inside the run directory.
const WORK: &str = "drift.work";

/// For a command that uses a model's answers: fails if that is a run without a good checkpoint, and no step was named.
pub(super) fn check_queried_model(queried: &QueriedModel, options: &RunOptions) -> anyhow::Result<()> {
    if let Some(run_dir) = queried.find_run_without_step() {
        check_drift_if_due(run_dir, options)?;
    }
    queried.refuse_ruined_run()
}

/// If the check fails, the checkpoint stays unchecked, and the command then refuses it.
pub(super) fn check_drift_if_due(run_dir: &Path, options: &RunOptions) -> anyhow::Result<()> {
    let (history, trained) = read_run(run_dir)?;
    let Some(step) = load_findings(run_dir, &history)?.find_unchecked_step() else { return Ok(()) };
    notify(&format!("the run has not checked step {step} for drift, so that comes first"));
    match check_and_save(run_dir, &history, trained, step, options) {
        Ok(check) => notify(&format!("drift check: {}", check.describe())),
        Err(error) if error.is::<ReportedFailure>() => {}
        Err(error) => notify(&format!("warning: cannot check for drift: {error}")),
    }
    Ok(())
}

fn check_and_save(
    run_dir: &Path,
    history: &History,
    trained: RunConfig,
    step: u64,
    options: &RunOptions,
) -> anyhow::Result<DriftCheck> {
    let options = place_check(run_dir, options)?;
    ensure!(options.can_ask_any_model(), "the servers of --engine-url hold a fixed model");
    let (_, recovery) = recover_run(history)?;
    let digest = recovery.recovered.digests.get(&step).context("the ledger does not list that step")?;
    let all_work = std::path::absolute(run_dir.join(WORK))?;
    let _lock = lock(&all_work, "lock")
        .with_context(|| format!("cannot write to {}", run_dir.display()))?
        .context("another command is checking this run")?;
    // An interrupted check of other weights must not be resumed.
    let work = all_work.join(digest);
    std::fs::create_dir_all(&work)?;

    // The command's own flags must not change what is asked.
    let config = ask_as_in_training(trained);
    let data = training_data(&make_eval_config(&config, &work))?;
    let is_unchanged = may_have_the_same_rows(history, &data);
    let data = data.into_input_rows();
    let mut log = recovery.drift;
    let accepted = open_accepted_rows(run_dir, history.run_id(), &config.data).train;
    let is_accepted = |record: &Record| {
        accepted
            .as_ref()
            .map_or(is_unchanged, |rows| rows.find_row(record.row).map(Record::content) == Some(record.content()))
    };
    let records = list_clear_records(history, &log, &data).filter(|records| records.iter().all(is_accepted));
    let records = records.with_context(|| format!("{} has changed since the run began", config.data.train))?;

    let queried = QueriedModel::new(&options, Some(run_dir), Some(step))?;
    let (_, mut asking) = queried.prepare_weights(config.clone(), &work)?;
    asking.data = write_questions(&records, &asking.data, &work)?;
    let answered = generate_answers(&Subruns::new(&options, None), &asking, 0, &work)?;

    let inputs = RunInputs::new(make_eval_config(&config, &work), String::new(), data, None, Model::default());
    // The answers are numbered by their position among the records. One without a response says nothing of the model.
    for row in answered.into_iter().filter(|row| row.response.is_some()) {
        let record = records.get(row.row as usize).context("an answer belongs to no question")?;
        log.add_greedy_answer(step, row.row as u32, &inputs.vote_on_answer(record, row.answer));
    }
    let check = log.count_losses(step);
    ensure!(check.can_tell(), "the model answered only {} of {} rows", check.compared, records.len());
    late_checks::save(run_dir, digest, check)?;
    remove_work(&all_work);
    Ok(check)
}

/// The run's own checks let the model write its answer, within the limit of a training response.
fn ask_as_in_training(mut config: RunConfig) -> RunConfig {
    config.model.int8 = false;
    config.eval.scores = false;
    config.eval.max_new_tokens = config.rollout.max_new_tokens;
    config.view.rotate_options = false;
    config.data.test.clear();
    config
}

/// The training rows that the start model has a clear answer to, in the order of the `log`.
fn list_clear_records(history: &History, log: &DriftLog, data: &Dataset) -> Option<Vec<Record>> {
    let find_record = |index| {
        let anchor = log.find_clear_anchor(index)?;
        let vote = history.evals.iter().find(|row| row.purpose == TaskKind::AnchorVote.name() && row.slot == anchor)?;
        data.by_row(vote.row).cloned()
    };
    (0..log.count_asked_rows()).map(find_record).collect()
}
