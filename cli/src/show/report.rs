//! report.json: a finished run's results. It is derived only from the ledger, the comparisons and the check for
//! forgetting, so it can be regenerated at any time.

use quorum_core::drift::Drift;
use quorum_core::health::fields::FIELD_RULES;
use quorum_core::health::{Health, Level, assess_with_fields};
use quorum_preflight::prepare::decisions::{self, Decision};
use quorum_store::findings::Findings;
use quorum_store::findings::answers::ChangeSummary;
use quorum_store::ledger::{Contradiction, History, recover};
use quorum_store::record::skipped::SkippedReport;
use quorum_store::settings::LOADER;
use quorum_votes::evaluate::{BestStep, EvalMetrics, Gains};
use quorum_votes::forgetting::Forgetting;
use quorum_votes::known::Summary;
use quorum_votes::outcome::Outcome;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// Held-out metrics before and after training.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EvalReport {
    /// Absent when the run did not evaluate.
    pub before: Option<EvalMetrics>,
    pub after: Option<EvalMetrics>,
    /// What changed, with paired intervals.
    #[serde(default)]
    pub gain: Option<Gains>,
    /// The test rows that are also in the training data.
    #[serde(default)]
    pub trained_on: u64,
}

/// The loss of SFT on held-out responses, in nats per token.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct LossReport {
    pub before: f64,
    pub after: f64,
    pub rows: u64,
}

/// The content of report.json.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Whether the model got better.
    #[serde(default)]
    pub outcome: Outcome,
    pub eval: EvalReport,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_out_loss: Option<LossReport>,
    /// How stable training was, in one line: the level and the first reason; the page shows all.
    #[serde(default)]
    pub verdict: String,
    /// Why the sentinel halted the run and how to resume; empty if it did not.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub halted: String,
    /// Steps committed.
    pub steps: u64,
    /// The run's step count before each extension.
    #[serde(default)]
    pub extended_from: Vec<u64>,
    /// Wall seconds over all resumes.
    pub seconds: f64,
    /// Training responses.
    pub samples: u64,
    pub config_digest: String,
    /// SHA-256 of the last version.
    pub weights_sha256: String,
    pub run_id: String,
    pub run_dir: String,
    /// Newest checkpoint, relative to the run directory.
    pub checkpoint: String,
    /// The step that `export` takes by default, or 0 if it refuses. Absent if the run has no checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_step: Option<u64>,
    /// Times a coordinator was started for this run.
    pub epochs: u64,
    pub quarantined: u64,
    /// Rows skipped when loading the data or during the run.
    #[serde(default, rename = "set_aside")]
    pub skipped: SkippedReport,
    /// Groups accepted from each worker, over all resumes.
    pub workers: BTreeMap<String, u64>,
    /// Groups that were learned from; absent in supervised runs.
    #[serde(default)]
    pub groups_used: Option<f64>,
    /// Largest difference between rollout and learner log-probs of any step, nats; 0 on CPU.
    /// Null where nothing was compared.
    #[serde(default)]
    pub mismatch_nats_max: Option<f64>,
    /// Which rows a person labelled, and what that changed. Absent in a run without known labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_labels: Option<Summary>,
    /// What changed on other questions than the task's. Absent if that was not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forgetting: Option<Forgetting>,
    /// With a schema: the fields that collapsed in training, and any loss of valid JSON.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// With `eval.every`: the saved step with the best held-out greedy responses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub best: Option<BestStep>,
    /// How many of the start model's clear answers the policy lost. Absent unless the run learns from its own vote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drift: Option<Drift>,
    /// The settings that Quorum chose, with their reasons.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub choices: Vec<Decision>,
    /// The answers that training changed. Absent if no trained model was asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<ChangeSummary>,
}

/// Makes the report of a run with `questions` evaluation questions.
///
/// # Errors
/// The ledger contradicts itself.
pub fn report(
    history: &History,
    run_dir: &str,
    questions: u32,
    supervised_per_step: Option<u32>,
    skipped: SkippedReport,
) -> Result<Report, Contradiction> {
    let recovery = recover(history, supervised_per_step)?;
    let meta = |key: &str| history.meta.get(key).cloned().unwrap_or_default();
    let steps = history.committed();
    let metrics_at = |version: u64| recovery.evaluations.get(&version)?.metrics(questions);
    let before = metrics_at(0);
    let after = metrics_at(steps);
    let is_comparable = steps > 0 && before.is_some() && after.is_some();
    let gain = match (recovery.evaluations.get(&0), recovery.evaluations.get(&steps)) {
        (Some(first), Some(last)) if is_comparable => first.gain(last),
        _ => None,
    };

    let weights_sha256 = history.steps.last().map_or_else(|| meta("start_weights"), |s| s.digest.clone());
    let config = LOADER.parse_resolved(&meta("config"), "the ledger").unwrap_or_default();
    let mut probes = Vec::new();
    for &version in recovery.evaluations.keys() {
        if let Some(metrics) = metrics_at(version) {
            probes.push(metrics.probe(version));
        }
    }

    let health = assess_with_fields(&recovery.points, &recovery.field_shares, &probes, &config);
    let of_fields = health.reasons.iter().filter(|reason| FIELD_RULES.contains(&reason.rule));
    let dir = Path::new(run_dir);
    let saved_steps = quorum_store::rundir::list_saved_steps(dir, &recovery.checkpoints);
    let findings = Findings::new(dir, &config, history, &recovery);
    let drift = findings.drift.clone();
    let has_choice = config.checkpoint.keep_best && config.eval.every > 0;
    Ok(Report {
        best: BestStep::find(&recovery.evaluations, questions, saved_steps).filter(|_| has_choice),
        outcome: findings.conclude(),
        export_step: findings.find_export_step(),
        forgetting: findings.find_forgetting(findings.choose_main_step()),
        warnings: of_fields.map(|reason| reason.text.clone()).collect(),
        verdict: describe_health(health.with_drift(drift.as_ref())),
        drift,
        halted: history.halted().unwrap_or_default().to_owned(),
        eval: EvalReport { before, after, gain, trained_on: findings.test_rows.trained_on },
        held_out_loss: read_held_out_loss(history),
        steps,
        extended_from: config.run.extended_from,
        seconds: history.seconds,
        samples: recovery.samples,
        config_digest: meta("config_digest"),
        weights_sha256,
        run_id: meta("run_id"),
        run_dir: run_dir.to_owned(),
        checkpoint: recovery.checkpoints.first().map(|c| format!("checkpoints/{}", c.name)).unwrap_or_default(),
        epochs: history.epoch,
        quarantined: recovery.quarantined,
        skipped,
        workers: history.workers.clone(),
        groups_used: read_step_metric(history, "groups_used").reduce(|a, b| a + b),
        mismatch_nats_max: read_step_metric(history, "mismatch_nats").reduce(f64::max),
        known_labels: history.known_summary(),
        choices: decisions::read(history),
        changes: None,
    })
}

pub(crate) fn read_held_out_loss(history: &History) -> Option<LossReport> {
    let last = parse_step_metrics(history).last()?;
    Some(LossReport {
        before: read_step_metric(history, "held_out_loss_before").next()?,
        after: last["held_out_loss"].as_f64()?,
        rows: last["held_out_rows"].as_f64()? as u64,
    })
}

/// The run's health in one line.
fn describe_health(health: Health) -> String {
    match health.level {
        Level::Starting => health.line,
        level => format!("{}: {}", level.word(), health.line),
    }
}

/// Each step's line of metrics.jsonl.
fn parse_step_metrics(history: &History) -> impl Iterator<Item = serde_json::Value> {
    history.steps.iter().filter_map(|step| serde_json::from_str(&step.metrics).ok())
}

/// The values of one metric in the steps that have it; supervised steps lack some.
fn read_step_metric(history: &History, key: &str) -> impl Iterator<Item = f64> {
    parse_step_metrics(history).filter_map(move |metrics| metrics[key].as_f64())
}
