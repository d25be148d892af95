//! The result of a sample, as text and JSON. A finished sample's result becomes the outcome of its checkpoint.
//!
//! These are the fields of `--json`.
//!
//! - `outcome`: As in the HTTP API, and `not_measured` until the sample is finished.
//! - `gain`, `wins`, `losses`, `look`: Null until then; `gain` has `change` and `interval`, as shares of 1.
//! - `rows`, `differing`, `sample`, `judged`, `trained_on`, `skipped`, `repeated`: Numbers of rows.
//! - `judge`, `judge_model`, `seed`, `step`, `data`: `judge` is `person`, `model` or `labels`; `step` is null for
//!   pseudo-labels.
//! - `forgetting`: The result of the check for forgetting, if there is one.
//! - `start_accuracy`, `candidate_accuracy`: With `--by-labels`: `mean` and `interval`.
//! - `start_answers`, `candidate_answers`, `judgements`: Paths of its files.

use super::accuracy::JudgedRows;
use super::cells::ValidObjects;
use super::fields::{self, FieldResult};
use super::outcome::{describe_finished, describe_unfinished};
use super::pairs::Comparison;
use super::sample::{JudgeKind, Sample};
use crate::answers::results::Mean;
use crate::models::checkpoint::load_findings;
use crate::runs::json::read_json;
use quorum_cluster::logging::notify;
use quorum_core::text::hanging;
use quorum_store::findings::Findings;
use quorum_store::ledger::Ledger;
use quorum_store::rundir::compared::{Compared, Comparisons};
use quorum_store::rundir::forgetting::find_forgetting;
use quorum_store::rundir::{LEDGER, REPORT, replace};
use quorum_votes::evaluate::Gain;
use quorum_votes::forgetting::Forgetting;
use quorum_votes::outcome::Outcome;
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

const WIDTH: usize = 80;

/// What `--json` prints.
#[derive(Debug, Serialize)]
pub(super) struct ComparisonResult {
    pub outcome: Outcome,
    /// `None`, like `wins` and `losses`, until the sample is finished, because optional stopping would bias them.
    gain: Option<Gain>,
    wins: Option<u64>,
    losses: Option<u64>,
    rows: usize,
    differing: usize,
    sample: usize,
    judged: u64,
    seed: u64,
    /// How many different results this judge has had on these models, up to this one.
    look: Option<u32>,
    judge: &'static str,
    judge_model: Option<String>,
    /// None for pseudo-labels.
    step: Option<u64>,
    data: String,
    trained_on: usize,
    skipped: usize,
    repeated: usize,
    /// With `--by-labels`, over all rows.
    start_accuracy: Option<Mean>,
    candidate_accuracy: Option<Mean>,
    start_answers: PathBuf,
    candidate_answers: PathBuf,
    judgements: PathBuf,
    /// With a schema, once the sample is finished.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fields: Vec<FieldResult>,
    #[serde(skip_serializing_if = "Option::is_none")]
    valid_json: Option<ValidObjects>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forgetting: Option<Forgetting>,
}

/// Summarises the sample and, if it is finished, adds it to the run's comparisons. Idempotent.
pub(super) fn conclude(run_dir: &Path, comparison: &Comparison, sample: &Sample) -> anyhow::Result<ComparisonResult> {
    let judged = JudgedRows::from_sample(comparison, sample);
    let tally = judged.tally();
    let is_finished = sample.is_finished();
    let look = if is_finished { Some(save_result(run_dir, comparison, sample)?) } else { None };
    let outcome = match look {
        Some(look) => present_finished(run_dir, comparison, describe_finished(&judged, look))?,
        None => describe_unfinished(tally.judged, sample.pairs().len()),
    };

    let [start_accuracy, candidate_accuracy] = judged.estimate_accuracies();
    let (judge, judge_model) = match &sample.judge {
        JudgeKind::Person => ("person", None),
        JudgeKind::Model(model) => ("model", Some(model.clone())),
        JudgeKind::Labels => ("labels", None),
    };
    let forgetting =
        comparison.checkpoint.as_ref().and_then(|weights| find_forgetting(run_dir, &weights.weights_sha256));
    Ok(ComparisonResult {
        outcome: outcome.with_forgetting(forgetting.as_ref()),
        forgetting,
        gain: look.map(|look| judged.estimate_gain(look)),
        wins: is_finished.then_some(tally.wins),
        losses: is_finished.then_some(tally.losses),
        rows: comparison.rows.len(),
        differing: comparison.pairs.len(),
        sample: sample.pairs().len(),
        judged: tally.judged,
        seed: sample.seed,
        look,
        judge,
        judge_model,
        step: comparison.checkpoint.as_ref().map(|weights| weights.step),
        data: comparison.data.clone(),
        trained_on: comparison.trained_on,
        skipped: comparison.skipped,
        repeated: comparison.repeated,
        start_accuracy,
        candidate_accuracy,
        start_answers: comparison.start_file.clone(),
        candidate_answers: comparison.candidate_file.clone(),
        judgements: sample.file.clone(),
        fields: if is_finished { fields::conclude(&judged) } else { Vec::new() },
        valid_json: comparison.valid,
    })
}

/// Names the step and the run in a finished sample's outcome.
fn present_finished(run_dir: &Path, comparison: &Comparison, outcome: Outcome) -> anyhow::Result<Outcome> {
    Ok(match &comparison.checkpoint {
        Some(weights) => {
            let findings = read_findings(run_dir)?;
            findings.present(weights.step, findings.hold_against_bare(weights.step, outcome))
        }
        None => outcome.in_run(run_dir),
    })
}

fn read_findings(run_dir: &Path) -> anyhow::Result<Findings> {
    load_findings(run_dir, &Ledger::inspect(&run_dir.join(LEDGER))?)
}

/// Saves a finished sample as the run's newest result.
/// Returns its look number (for repeated testing), which an identical result keeps.
fn save_result(run_dir: &Path, comparison: &Comparison, sample: &Sample) -> anyhow::Result<u32> {
    let mut results = Comparisons::read(run_dir)?;
    let judge = sample.judge.name();
    let mut judged = JudgedRows::from_sample(comparison, sample);
    let mut seed = sample.seed;
    let by_labels = sample.judge == JudgeKind::Labels;
    if by_labels {
        if sample.judgements().count() < comparison.pairs.len() {
            notify("note: this is the result of a sample; the run's own outcome counts all labels");
        }
        judged = JudgedRows::from_all_labels(comparison);
        seed = 0;
    }
    let tally = judged.tally();

    // The folder ends with the name of the models, so other rows or settings are a further look at them.
    let models = comparison.folder.rsplit('/').next();
    let is_same_test = |earlier: &Compared| earlier.folder.rsplit('/').next() == models && earlier.judge == judge;
    let is_replaced = |earlier: &Compared| {
        let is_same_sample = earlier.seed == seed || tally.judged == tally.differing;
        let is_repeated = earlier.tally == tally && is_same_sample;
        let is_relabelled = by_labels && earlier.folder == comparison.folder;
        is_same_test(earlier) && (is_repeated || is_relabelled)
    };
    let look = match results.0.iter().position(is_replaced) {
        Some(at) => results.0.remove(at).look,
        None => {
            let earlier_looks = results.0.iter().filter(|earlier| is_same_test(earlier)).map(|earlier| earlier.look);
            earlier_looks.max().unwrap_or(0) + 1
        }
    };

    let folder = comparison.folder.clone();
    let checkpoint = comparison.checkpoint.clone();
    let outcome = describe_finished(&judged, look);
    results.0.push(Compared { folder, checkpoint, judge, seed, tally, look, outcome });
    results.write(run_dir)?;
    if let Err(error) = refresh_report(run_dir) {
        notify(&format!("warning: {REPORT} keeps its old outcome: {error:#}"));
    }
    Ok(look)
}

/// Brings the outcome, the step to export and the check for forgetting up to date in a finished run's report.json.
fn refresh_report(run_dir: &Path) -> anyhow::Result<()> {
    if !run_dir.join(REPORT).is_file() {
        return Ok(());
    }
    let mut report: serde_json::Map<String, Value> = read_json(&run_dir.join(REPORT))?;
    let findings = read_findings(run_dir)?;
    report.insert("outcome".into(), json!(findings.conclude()));
    report.insert("export_step".into(), json!(findings.find_export_step()));
    if let Some(forgetting) = findings.find_forgetting(findings.choose_main_step()) {
        report.insert("forgetting".into(), json!(forgetting));
    }
    Ok(replace(run_dir, REPORT, &format!("{:#}\n", Value::Object(report)))?)
}

impl ComparisonResult {
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        for line in self.outcome.lines() {
            out += &hanging("", &line, 4, WIDTH);
        }
        out.push('\n');
        out += &fields::format_table(&self.fields);

        let candidate = if self.step.is_some() { "trained model" } else { "pseudo-labels" };
        // Writing to a String cannot fail.
        for (name, accuracy) in [("start model", self.start_accuracy), (candidate, self.candidate_accuracy)] {
            if let Some(Mean { mean, interval: [low, high] }) = accuracy {
                let _ =
                    writeln!(out, "{name:<15}{:.1} % right [{:.1}, {:.1}]", 100.0 * mean, 100.0 * low, 100.0 * high);
            }
        }
        let _ = writeln!(out, "{:<15}{}", "start answers", self.start_answers.display());
        let _ = writeln!(out, "{:<15}{}", "other answers", self.candidate_answers.display());
        if self.judged > 0 {
            let _ = writeln!(out, "{:<15}{}", "judgements", self.judgements.display());
        }
        out
    }
}
