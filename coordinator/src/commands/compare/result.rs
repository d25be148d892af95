//! The result of a sample, as text and JSON. A finished sample's result becomes the outcome of its checkpoint.

use super::accuracy::accuracies;
use super::cells::ValidObjects;
use super::fields::{self, FieldResult};
use super::pairs::Comparison;
use super::sample::{Judged, Sample};
use crate::answers::results::Mean;
use crate::runs::json::read_json;
use quorum_cluster::logging::notify;
use quorum_core::text::{count, hanging};
use quorum_labels::comparison::Tally;
use quorum_labels::evaluate::Gain;
use quorum_labels::forgetting::Forgetting;
use quorum_labels::outcome::{Level, Outcome};
use quorum_store::rundir::compared::{Compared, Comparisons};
use quorum_store::rundir::forgetting::find_forgetting;
use quorum_store::rundir::{REPORT, replace};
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
pub(super) fn conclude(run_dir: &Path, of: &Comparison, sample: &Sample) -> anyhow::Result<ComparisonResult> {
    let tally = Tally::from_sample(of.rows, of.pairs.len(), sample.judgements());
    let look = sample.is_finished().then(|| record(run_dir, of, sample, tally)).transpose()?;
    let unfinished = || {
        let made = format!("{} of {} judgements are made", tally.judged, sample.pairs().len());
        let finding = "the sample is not finished".into();
        let next = "repeat the command to go on".into();
        Outcome {
            level: Level::NotMeasured,
            line: format!("{made}; the same command goes on"),
            finding,
            evidence: made,
            next,
            other_questions: String::new(),
        }
    };
    let [start_accuracy, candidate_accuracy] =
        accuracies(&of.labelled).map(|mean| (sample.judged == Judged::Labels).then_some(mean));
    let (judge, judge_model) = match &sample.judged {
        Judged::Person => ("person", None),
        Judged::Model(model) => ("model", Some(model.clone())),
        Judged::Labels => ("labels", None),
    };
    let [start_answers, candidate_answers] = of.files.clone();
    let outcome = look.map_or_else(unfinished, |look| outcome(of, &sample.judged, tally, look).in_run(run_dir));
    let forgetting = of.checkpoint.as_ref().and_then(|weights| find_forgetting(run_dir, &weights.weights_sha256));
    Ok(ComparisonResult {
        outcome: outcome.with_forgetting(forgetting.as_ref()),
        forgetting,
        gain: look.map(|look| tally.gain_at(look)),
        wins: look.map(|_| tally.wins),
        losses: look.map(|_| tally.losses),
        rows: of.rows,
        differing: of.pairs.len(),
        sample: sample.pairs().len(),
        judged: tally.judged,
        seed: sample.seed,
        look,
        judge,
        judge_model,
        step: of.checkpoint.as_ref().map(|weights| weights.step),
        data: of.data.clone(),
        trained_on: of.trained_on,
        skipped: of.skipped,
        repeated: of.repeated,
        start_accuracy,
        candidate_accuracy,
        start_answers,
        candidate_answers,
        judgements: sample.file.clone(),
        fields: look.map(|_| fields::conclude(of, sample)).unwrap_or_default(),
        valid_json: of.valid,
    })
}

/// Saves a finished sample as the run's newest result.
/// Returns its look number (for repeated testing), which an identical result keeps.
fn record(run_dir: &Path, of: &Comparison, sample: &Sample, mut tally: Tally) -> anyhow::Result<u32> {
    let mut all = Comparisons::read(run_dir)?;
    let judge = sample.judged.name();
    let mut seed = sample.seed;
    // The folder ends with the name of the models, so other rows or settings are a further look at them.
    let alike = |one: &Compared| one.folder.rsplit('/').next() == of.folder.rsplit('/').next() && one.judge == judge;
    let relabelled = |one: &Compared| sample.judged == Judged::Labels && one.folder == of.folder;
    if sample.judged == Judged::Labels {
        if tally.judged < tally.differing {
            notify("note: this is the result of a sample; the run's own outcome counts all labels");
        }
        tally = Tally::from_sample(of.rows, of.pairs.len(), of.pairs.iter().filter_map(|pair| pair.labelled));
        seed = 0;
    }
    let repeated = |one: &Compared| one.tally == tally && (one.seed == seed || tally.judged == tally.differing);
    let same = |one: &Compared| alike(one) && (repeated(one) || relabelled(one));
    let look = match all.0.iter().position(same) {
        Some(at) => all.0.remove(at).look,
        None => 1 + all.0.iter().filter(|one| alike(one)).map(|one| one.look).max().unwrap_or(0),
    };
    let folder = of.folder.clone();
    let checkpoint = of.checkpoint.clone();
    let outcome = outcome(of, &sample.judged, tally, look);
    all.0.push(Compared { folder, checkpoint, judge, seed, tally, look, outcome });
    all.write(run_dir)?;
    if let Err(error) = refresh_report(run_dir, &all) {
        notify(&format!("warning: {REPORT} keeps its old outcome: {error:#}"));
    }
    Ok(look)
}

/// Brings the outcome and the check for forgetting up to date in a finished run's report.json.
fn refresh_report(run_dir: &Path, all: &Comparisons) -> anyhow::Result<()> {
    if !run_dir.join(REPORT).is_file() {
        return Ok(());
    }
    let mut report: serde_json::Map<String, Value> = read_json(&run_dir.join(REPORT))?;
    let old = json!(report);
    let gains = serde_json::from_value(old["eval"]["gain"].clone()).ok();
    let own = Outcome::from_gains(old["steps"].as_u64().unwrap_or(0), gains, old["eval"]["after"]["n"].as_u64());
    let weights_sha256 = old["weights_sha256"].as_str().unwrap_or_default();
    report.insert("outcome".into(), json!(all.combine_outcomes(run_dir, weights_sha256, own)));
    if let Some(forgetting) = find_forgetting(run_dir, weights_sha256) {
        report.insert("forgetting".into(), json!(forgetting));
    }
    Ok(replace(run_dir, REPORT, &format!("{:#}\n", Value::Object(report)))?)
}

fn outcome(of: &Comparison, judged: &Judged, tally: Tally, look: u32) -> Outcome {
    let gain = tally.gain_at(look);
    let mut parts = vec![match &of.checkpoint {
        Some(weights) => {
            let steps = count(weights.step, "step");
            let rows = count(tally.rows, "held-out question");
            format!("greedy accuracy changed by {gain} points in {steps}, on {rows}")
        }
        None => {
            let rows = count(tally.rows, "training question");
            format!("the pseudo-labels' accuracy is {gain} points from the start model's, on {rows}")
        }
    }];
    let by = match judged {
        Judged::Person => "by a person".to_owned(),
        Judged::Labels => "by labels".to_owned(),
        // Sanitise the name, because the line is inserted into Markdown unescaped.
        Judged::Model(model) => {
            format!("by {} (model-labelled)", model.replace(|c: char| !c.is_alphanumeric() && !"./:-".contains(c), "-"))
        }
    };
    let wins = count(tally.wins, "win");
    let losses = count(tally.losses, "loss");
    parts.push(match tally.differing {
        0 => "no answer differs".to_owned(),
        differing => format!("answers differ on {differing}, {} judged {by}: {wins}, {losses}", tally.judged),
    });
    parts.extend((of.trained_on > 0).then(|| format!("the training data holds {} of the questions", of.trained_on)));
    let repeated = count(of.repeated as u64, "repeated row");
    parts.extend((of.repeated > 0).then(|| format!("identical rows count once, which leaves out {repeated}")));
    parts.extend(of.valid.as_ref().map(ValidObjects::describe));
    parts.extend((look > 1).then(|| format!("the interval is widened, because this is look {look} at these models")));
    let questions = count(tally.rows, if of.checkpoint.is_some() { "held-out question" } else { "training question" });
    let mut outcome = Outcome::measured(gain, &questions, &tally.more(look));
    outcome.evidence = [&[outcome.evidence], &parts[1..]].concat().join("; ");
    parts.extend((outcome.level == Level::CannotTell).then(|| tally.advice(look)));
    if of.checkpoint.is_none() {
        outcome.finding.insert_str(0, "the pseudo-labels' ");
    }
    match outcome.level {
        _ if tally.differing == 0 => outcome.next = tally.advice(look),
        Level::Improved if of.checkpoint.is_none() => {
            outcome.next = "train on them with --set teacher.run=RUN_DIR".into()
        }
        Level::Worse if of.checkpoint.is_none() => outcome.next = "correct them with quorum review RUN_DIR".into(),
        _ => {}
    }
    Outcome { line: parts.join("; "), ..outcome }
}

impl ComparisonResult {
    pub fn text(&self) -> String {
        let mut out = String::from_iter(self.outcome.lines().iter().map(|line| hanging("", line, 4, WIDTH))) + "\n";
        out += &fields::table(&self.fields);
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
