//! `quorum eval`: the accuracy of a model or a run's checkpoint on labelled questions. It uses a sample-only run in a
//! directory that is removed afterwards.

mod scorer;
mod text;

use crate::answers::judge::{Judge, JudgeOptions};
use crate::answers::metric::Metric;
use crate::answers::results::{self, Answered, EvalSummary, to_json_lines};
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::scratch::{ScratchDir, make_eval_config};
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use crate::show::terminal_width;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::Record;
use quorum_labels::sample_only::SampleOnly;
use quorum_output::Output;
use quorum_preflight::prepare::test_data;
use quorum_store::ledger::{Ledger, recover};
use quorum_store::rundir::LEDGER;
use scorer::Scorer;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct EvalOptions {
    /// Use this run's checkpoint and settings instead of --model.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: Option<PathBuf>,
    /// Step of the checkpoint. Default: the newest.
    #[arg(long, value_name = "N", requires = "run_dir")]
    pub step: Option<u64>,
    /// Rollout workers to start on this machine. Default: 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Also report accuracy for each value of this column.
    #[arg(long, value_name = "COLUMN")]
    pub by: Option<String>,
    /// Also score greedy answers by a benchmark's own metric. Separate several with commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(super) metric: Vec<Metric>,
    /// Write the result for each question as JSON lines.
    #[arg(long, value_name = "FILE.jsonl")]
    pub to: Option<PathBuf>,
    /// Make a paired comparison with the --to file of another evaluation.
    #[arg(long, value_name = "FILE.jsonl")]
    pub against: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    judge: JudgeOptions,
}

pub(super) fn run(run: &RunOptions, options: &EvalOptions) -> anyhow::Result<()> {
    let queried = QueriedModel::new(run, options.run_dir.as_deref(), options.step)?;
    let scratch = ScratchDir::new("eval");
    let mut config = queried.configuration(&[])?;
    let train = std::mem::take(&mut config.data.train);
    ensure!(!config.model.path.is_empty(), "give a model: quorum eval --model DIR --test PATH, or quorum eval RUN_DIR");
    ensure!(!config.data.test.is_empty(), "give labelled questions: --test PATH");
    ensure!(
        config.data.schema.is_empty() || options.metric.is_empty() && !options.judge.is_given(),
        "with a schema, each field is graded by its type; remove --metric and the judge"
    );
    let config = run.fetch_inputs(config, false)?;
    // Validate everything before sampling.
    let inputs = queried.inputs(&config).data(&train).files(&options.against);
    let output = options.to.as_deref().map(|path| Output::new(path, &inputs)).transpose().context("--to")?;
    let test = test_data(&config)?;
    let rows: HashMap<u64, String> = test.records().iter().map(|r| (r.row, digest(r))).collect();
    let scorer = Scorer::new(&options.metric, test.records(), config.vote.notation)?;
    let mut other = against(options, &config, &rows)?;
    scorer.score(other.as_deref_mut().unwrap_or_default());
    let categories = options.by.as_deref().map(|column| categories(&config, column)).transpose()?;
    let judge = Judge::from_options(&options.judge)?;
    let (name, config) = queried.prepare_weights(config, &scratch.0)?;
    let dir = scratch.0.join("run");
    let subruns = Subruns::new(run, options.workers);
    run_forwarding_signals(&mut subruns.sample(&make_eval_config(&config, &dir), SampleOnly::Evaluation)?)?;

    let mut answers = answers(&dir, &rows, categories.as_ref())?;
    scorer.score(&mut answers);
    drop(scratch);
    // Save and print the rule-based results even if the judge fails.
    let keep = |answers: &[Answered]| output.iter().try_for_each(|output| output.write(to_json_lines(answers)?));
    if judge.is_some() && !output.as_ref().is_some_and(Output::is_stream) {
        keep(&answers)?;
    }
    let judged = judge.map(|judge| judge.grade(test.records(), &mut answers));
    keep(&answers)?;
    let change = other.as_ref().map(|other| results::compute_change(&answers, other)).transpose();
    let paired = change.as_ref().ok().cloned().flatten();
    let mut seen = EvalSummary::new(name, config.data.test.clone(), &config.eval, &answers, paired);
    seen.field_changes = other.map(|other| results::compute_changes_by_field(&answers, &other)).unwrap_or_default();
    quorum_output::print::show(&if options.json {
        serde_json::to_string_pretty(&seen)? + "\n"
    } else {
        text::text(&seen, terminal_width(&console::Term::stdout()))
    })?;
    change.and(judged.transpose()).map(drop)
}

/// Hashes a question's images and label, to detect a different question in the same row of other data.
fn digest(record: &Record) -> String {
    let parts: String = record.images.iter().map(|image| image.hash()).chain(record.answer.clone()).collect();
    format!("{:.16}", blake3::hash(parts.as_bytes()).to_hex())
}

/// Reads the per-question results of the run in `dir`.
fn answers(
    dir: &Path,
    digests: &HashMap<u64, String>,
    categories: Option<&HashMap<u64, String>>,
) -> anyhow::Result<Vec<Answered>> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let evaluation = recover(&history, None)?.evaluations.remove(&0).context("the evaluation is not complete")?;
    let read = |(line, greedy_tail)| {
        let answered: Answered = serde_json::from_str(line)?;
        let category = categories.and_then(|by| by.get(&answered.row).cloned());
        Ok(Answered { category, question_digest: digests.get(&answered.row).cloned(), greedy_tail, ..answered })
    };
    evaluation.lines().lines().zip(evaluation.tails()).map(read).collect()
}

/// Loads the `--against` evaluation, if any. It must have the same questions and number of samples.
fn against(
    options: &EvalOptions,
    config: &RunConfig,
    rows: &HashMap<u64, String>,
) -> anyhow::Result<Option<Vec<Answered>>> {
    let other = options.against.as_deref().map(results::read).transpose()?;
    let same = |a: &&Answered| rows.get(&a.row).is_some_and(|ours| a.question_digest.iter().all(|its| its == ours));
    if let Some(Answered { row, .. }) = other.iter().flatten().find(|a| !same(a)) {
        anyhow::bail!(
            "--against is an evaluation of other questions: {} has no row {row} with its images and label",
            config.data.test
        );
    }
    if let Some(before) = other.iter().flatten().next() {
        ensure!(
            before.samples == config.eval.samples,
            "--against has {} responses per question, and this evaluation would have {}: the votes would not be \
             comparable; --set eval.samples={0}",
            before.samples,
            config.eval.samples
        );
    }
    Ok(other)
}

/// Maps each test row to its value in `column`.
fn categories(config: &RunConfig, column: &str) -> anyhow::Result<HashMap<u64, String>> {
    let data = DataSection { id_column: column.to_owned(), ..config.data.clone() };
    let test = test_data(&RunConfig { data, ..config.clone() }).context("--by")?;
    Ok(test.records().iter().map(|r| (r.row, r.id.clone().unwrap_or_else(|| "(none)".into()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_steps_asks_what_the_run_would() {
        let set =
            ["preset=digits-grpo", "eval.samples=3", "data.suffix=Why?", "rollout.group_size=64", "vote.min_votes=16"];
        let config = quorum_core::config::load(None, &set.map(str::to_owned)).unwrap();
        let c = make_eval_config(&config, Path::new("d"));
        crate::runs::scratch::to_validated_toml(&c).unwrap();
        assert_eq!((c.run.steps, c.eval.samples, c.data.suffix.as_str()), (0, 3, "Why?"));
        assert_eq!((&c.vote.extract, c.eval_tokens()), (&config.vote.extract, config.eval_tokens()));
    }
}
