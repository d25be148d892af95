//! `quorum eval`: the accuracy of a model or a run's checkpoint on labelled questions. It uses a sample-only run in a
//! directory that is removed afterwards.

mod scorer;
mod text;

use crate::answers::judge::{Judge, JudgeOptions};
use crate::answers::metric::Metric;
use crate::answers::results::{self, Answered, EvalSummary, to_json_lines};
use crate::models::queried::QueriedModel;
use crate::options::RunOptions;
use crate::runs::digest::digest_text;
use crate::runs::scratch::ScratchDir;
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use crate::runs::trained_rows::warn_of_overlap;
use crate::show::terminal_width;
use crate::trial::short_answers;
use anyhow::{Context, ensure};
use clap::Args;
use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::Record;
use quorum_output::{Output, OutputKind};
use quorum_preflight::prepare::test_data;
use quorum_store::ledger::{Ledger, recover};
use quorum_store::rundir::LEDGER;
use quorum_votes::sample_only::SampleOnly;
use scorer::Scorer;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// The effect of a prompt must not pass for that of training.
const OTHER_PROMPT: &str = "--against was evaluated with another prompt; to measure a run's gain, evaluate its start \
                            model with --config RUN_DIR/config.resolved.toml";

#[derive(Debug, Clone, Args)]
pub struct EvalOptions {
    /// Use this run's checkpoint and settings instead of --model.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: Option<PathBuf>,
    /// Step of the checkpoint, `last`, or `best` for the highest held-out accuracy. Default: the last good one.
    #[arg(long, value_name = "N", value_parser = crate::models::checkpoint::parse_step, requires = "run_dir")]
    pub step: Option<u64>,
    /// Rollout workers to start on this machine. Default: 1. With 0, it waits for workers that you start yourself.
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

pub(crate) fn run(run: &RunOptions, options: &EvalOptions) -> anyhow::Result<()> {
    let queried = QueriedModel::new(run, options.run_dir.as_deref(), options.step)?;
    let scratch = ScratchDir::new("eval");
    let mut config = queried.configuration(&[])?;
    let train = std::mem::take(&mut config.data.train);
    check_settings(&config, options)?;
    let config = run.fetch_inputs(config, false)?;

    // Validate everything before sampling.
    let inputs = queried.inputs(&config).data(&train).files(&options.against);
    let output = options
        .to
        .as_deref()
        .map(|path| Output::new(path, &inputs, OutputKind::Evaluation))
        .transpose()
        .context("--to")?;
    let test = test_data(&config)?;
    if let Some(run_dir) = &queried.run_dir {
        warn_of_overlap(run_dir, test.records());
    }
    let digests: HashMap<u64, String> = test.records().iter().map(|r| (r.row, digest_question(r))).collect();
    let mut other = load_other_evaluation(options, &config, &digests)?;
    let categories = options.by.as_deref().map(|column| read_categories(&config, column)).transpose()?;
    let judge = Judge::from_options(&options.judge, run.insecure || config.cluster.insecure)?;

    let config = if queried.is_run() { config } else { short_answers::adapt(run, config, |_| Ok(test.clone()))? };
    let prompt_digest = digest_prompt(&config);
    let scorer = Scorer::new(&options.metric, test.records(), config.vote.notation)?;
    if let Some(other) = &mut other {
        scorer.score(other);
    }

    let (name, config) = queried.prepare_weights(config, &scratch.0)?;
    let dir = scratch.0.join("run");
    let subruns = Subruns::with_remote_workers(run);
    let mut command = subruns.sample(&subruns.make_eval_config(&config, &dir), SampleOnly::Evaluation)?;
    run_forwarding_signals(&mut command)?;
    let mut answers = read_answers(&dir, &digests, &prompt_digest, categories.as_ref())?;
    scorer.score(&mut answers);
    drop(scratch);

    // Save and print the rule-based results even if the judge fails.
    let mut judging = Ok(());
    if let Some(judge) = judge {
        // A stream cannot be written twice.
        if let Some(output) = &output
            && !output.is_stream()
        {
            output.write(to_json_lines(&answers)?)?;
        }
        judging = judge.grade(test.records(), &mut answers);
    }
    if let Some(output) = &output {
        output.write(to_json_lines(&answers)?)?;
    }

    let mut summary = EvalSummary::new(name, config.data.test.clone(), &config.eval, &answers);
    let pairing = match &other {
        Some(other) if has_other_prompt(other, &prompt_digest) => {
            summary.not_comparable = Some(OTHER_PROMPT);
            Ok(())
        }
        Some(other) => add_changes(&mut summary, &answers, other),
        None => Ok(()),
    };
    print_summary(&summary, options)?;
    pairing?;
    judging
}

fn check_settings(config: &RunConfig, options: &EvalOptions) -> anyhow::Result<()> {
    ensure!(!config.model.path.is_empty(), "give a model: quorum eval --model DIR --test PATH, or quorum eval RUN_DIR");
    ensure!(!config.data.test.is_empty(), "give labelled questions: --test PATH");
    ensure!(
        config.data.schema.is_empty() || options.metric.is_empty() && !options.judge.is_given(),
        "with a schema, each field is graded by its type; remove --metric and the judge"
    );
    Ok(())
}

/// Adds the differences from the `--against` evaluation. Fields that can be paired are added even if this fails.
fn add_changes(summary: &mut EvalSummary, answers: &[Answered], other: &[Answered]) -> anyhow::Result<()> {
    summary.field_changes = results::compute_changes_by_field(answers, other);
    summary.change = Some(results::compute_change(answers, other)?);
    Ok(())
}

fn print_summary(summary: &EvalSummary, options: &EvalOptions) -> anyhow::Result<()> {
    let text = if options.json {
        serde_json::to_string_pretty(summary)? + "\n"
    } else {
        text::format_summary(summary, terminal_width(&console::Term::stdout()))
    };
    quorum_output::print::show(&text)
}

/// Hashes a question's images and label, to detect a different question in the same row of other data.
fn digest_question(record: &Record) -> String {
    let parts: String = record.images.iter().map(|image| image.hash()).chain(record.answer.clone()).collect();
    digest_text(&parts)
}

/// Hashes the text that is put around every question.
fn digest_prompt(config: &RunConfig) -> String {
    let parts = [config.template.system.as_str(), &config.data.template, &config.data.suffix];
    digest_text(&parts.join("\0"))
}

fn has_other_prompt(other: &[Answered], prompt_digest: &str) -> bool {
    let other_digest = other.first().and_then(|answered| answered.prompt_digest.as_deref());
    other_digest.is_some_and(|other_digest| other_digest != prompt_digest)
}

/// Reads the per-question results of the run in `dir`.
fn read_answers(
    dir: &Path,
    digests: &HashMap<u64, String>,
    prompt_digest: &str,
    categories: Option<&HashMap<u64, String>>,
) -> anyhow::Result<Vec<Answered>> {
    let history = Ledger::inspect(&dir.join(LEDGER))?;
    let evaluation = recover(&history, None)?.evaluations.remove(&0).context("the evaluation is not complete")?;
    let mut answers = Vec::new();
    for (line, greedy_tail) in evaluation.lines().lines().zip(evaluation.tails()) {
        let mut answered: Answered = serde_json::from_str(line)?;
        answered.category = categories.and_then(|by_row| by_row.get(&answered.row).cloned());
        answered.question_digest = digests.get(&answered.row).cloned();
        answered.prompt_digest = Some(prompt_digest.to_owned());
        answered.greedy_tail = greedy_tail;
        answers.push(answered);
    }
    Ok(answers)
}

/// Loads the `--against` evaluation, if any. It must have the same questions and number of samples.
fn load_other_evaluation(
    options: &EvalOptions,
    config: &RunConfig,
    digests: &HashMap<u64, String>,
) -> anyhow::Result<Option<Vec<Answered>>> {
    let Some(path) = &options.against else { return Ok(None) };
    let other = results::read(path)?;
    for Answered { row, question_digest, .. } in &other {
        let is_same_question = match question_digest {
            Some(digest) => digests.get(row) == Some(digest),
            None => digests.contains_key(row),
        };
        ensure!(
            is_same_question,
            "--against is an evaluation of other questions: {} has no row {row} with its images and label",
            config.data.test
        );
    }
    if let Some(before) = other.first() {
        ensure!(
            before.samples == config.eval.samples,
            "--against has {} responses per question, and this evaluation would have {}: the votes would not be \
             comparable; --set eval.samples={0}",
            before.samples,
            config.eval.samples
        );
    }
    Ok(Some(other))
}

/// Maps each test row to its value in `column`.
fn read_categories(config: &RunConfig, column: &str) -> anyhow::Result<HashMap<u64, String>> {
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
        let eval_config = crate::runs::scratch::make_eval_config(&config, Path::new("d"));
        crate::runs::scratch::to_validated_toml(&eval_config).unwrap();
        assert_eq!((eval_config.run.steps, eval_config.eval.samples, eval_config.data.suffix.as_str()), (0, 3, "Why?"));
        assert_eq!(
            (&eval_config.vote.extract, eval_config.eval_tokens()),
            (&config.vote.extract, config.eval_tokens())
        );
    }
}
