//! The report at the end of training, with the gain in reading and the check for forgetting.

use crate::commands::evaluation::compare;
use crate::general::forgetting;
use crate::models::checkpoint::load_findings;
use crate::options::RunOptions;
use crate::show::{Report, Style, print, report, table};
use crate::trial::prompt_effect;
use quorum_cluster::logging;
use quorum_cluster::member::StopSignals;
use quorum_coordinator::run::Handle;
use quorum_data::Dataset;
use quorum_preflight::prepare::general::checks_at_end;
use quorum_store::findings::answers::AnswerReader;
use quorum_store::ledger::{Browser, Ledger, supervised_per_step};
use quorum_store::record::skipped;
use quorum_store::rundir::{REPORT, RunDir};
use quorum_votes::inputs::RunInputs;
use quorum_votes::outcome::Level;

/// Writes a finished run's report, and prints it as a table or as a JSON line.
/// `live` is the run whose dashboard is still being served, if there is one.
pub(super) async fn write_and_print_report(
    inputs: &RunInputs,
    dir: &RunDir,
    options: &RunOptions,
    live: Option<Handle>,
) -> anyhow::Result<()> {
    let report = write_checked_report(inputs, dir, options, live).await?;
    match options.progress.resolved() {
        Style::Json => print(&serde_json::json!({"event": "report", "report": report}).to_string()),
        _ => print(table(&report).trim_end()),
    }
    Ok(())
}

/// Writes the report, and adds the measurements that are due. A stop signal gives up only those.
async fn write_checked_report(
    inputs: &RunInputs,
    dir: &RunDir,
    options: &RunOptions,
    live: Option<Handle>,
) -> anyhow::Result<Report> {
    let report = write_report(inputs, dir)?;
    let config = &inputs.config;
    let is_trained = !report.checkpoint.is_empty() && report.halted.is_empty() && !report.outcome.nothing_learned;
    let is_check_due = is_trained && checks_at_end(config) && forgetting::is_applicable(config);
    // A test gives no outcome if its gain lies in the format of a schema's objects.
    let is_reading_due = is_trained && report.eval.gain.is_some() && report.outcome.level == Level::NotMeasured;
    let has_labels = report.eval.before.is_some() && inputs.test().is_some_and(has_any_label);
    let findings = load_findings(dir.path(), &Ledger::inspect(&dir.ledger())?)?;
    let is_prompt_due = has_labels && prompt_effect::is_due(dir.path(), &findings);
    // The last good checkpoint of a run that has harmed its model need not be one that was tested.
    let is_untested = findings.find_good_step().is_some_and(|step| findings.awaits_test(step));
    let is_test_due = has_labels && is_untested && !findings.is_judged_by_reward;
    let is_comparison_due = is_reading_due || is_test_due;
    if !is_check_due && !is_comparison_due && !is_prompt_due {
        return Ok(report);
    }

    // The workers of such a run have left, and this machine may be far too small for the model.
    if !options.can_ask_any_model() {
        if is_check_due && report.forgetting.is_none() {
            logging::notify("note: the check for forgetting needs local workers; `quorum compare` runs it");
        }
        return Ok(report);
    }

    let request = forgetting::CheckRequest {
        run_dir: dir.path().to_owned(),
        step: None,
        settings: config.forgetting.clone(),
        options: options.clone(),
        workers: None,
    };
    let config = config.clone();
    let measure = move || {
        if is_prompt_due && let Err(error) = prompt_effect::measure(&request.run_dir, &config, &request.options) {
            logging::notify(&format!("warning: cannot measure the bare question: {error:#}"));
        }
        if is_comparison_due && let Err(error) = compare::measure_on_test(&request.run_dir, &request.options) {
            logging::notify(&format!("warning: cannot compare the models on the test: {error:#}"));
        }
        if is_check_due {
            request.check_or_warn();
        }
    };
    let what = if is_comparison_due || !is_check_due { "the comparison" } else { "the check for forgetting" };
    let mut stop = StopSignals::watch()?;
    if let Some(run) = &live {
        run.show_final_check(Some(what)).await;
    }
    tokio::select! {
        checked = tokio::task::spawn_blocking(measure) => checked?,
        _ = stop.next() => logging::notify(&format!("stopped {what}; `quorum {}` repeats it", if is_prompt_due { "resume" } else { "compare" })),
    }
    if let Some(run) = &live {
        run.show_final_check(None).await;
    }
    write_report(inputs, dir)
}

fn has_any_label(test: &Dataset) -> bool {
    test.records().iter().any(|record| record.answer.is_some())
}

/// Writes report.json and the per-question files from the ledger.
fn write_report(inputs: &RunInputs, dir: &RunDir) -> anyhow::Result<Report> {
    let history = Ledger::inspect(&dir.ledger())?;
    let per_step = supervised_per_step(&inputs.config);
    let questions = if inputs.config.eval.enabled { inputs.questions() } else { 0 };
    let skipped = skipped::report(inputs, &history.quarantine);
    let mut report = report(&history, &dir.path().display().to_string(), questions, per_step, skipped)?;

    let mut tested = Vec::new();
    for next in history.read_evaluations() {
        let (step, evaluation) = next?;
        dir.write_evaluation(step, report.steps, &evaluation)?;
        tested.extend(evaluation.metrics(questions).map(|_| step));
    }

    let checked = Vec::from_iter(report.drift.iter().flat_map(|drift| &drift.checks).map(|check| check.step));
    let reader = AnswerReader { dir: dir.path(), ledger: &Browser::new(&dir.ledger()), inputs };
    if let Some(&set) = reader.list(&tested, &checked, report.outcome.step)?.first().filter(|set| set.step > 0) {
        report.changes = reader.summarize(set).inspect_err(|error| tracing::warn!("{error}")).ok();
    }
    dir.write(REPORT, &format!("{:#}\n", serde_json::to_value(&report)?))?;
    Ok(report)
}
