//! `coordinator eval`: how well a model, or a checkpoint of a run, answers labelled questions. A run without steps does it, with workers and all, in a
//! directory that is removed afterwards.

pub(super) mod figures;
mod judge;
mod text;

use super::cli::{Dtype, ExportOptions};
use super::options::RunOptions;
use super::scratch::{Scratch, checked, run_until, unless_stopped, without_learning};
use crate::hub::{self, Part};
use crate::ledger::{Ledger, recover};
use crate::prepare::{RunRequest, configuration, placed, test_data};
use crate::rundir::{CONFIG, LEDGER, RunDir};
use crate::show::columns;
use anyhow::{Context, ensure};
use clap::Args;
use figures::{Answered, Seen};
use judge::{Judge, JudgeOptions};
use quorum_core::RunConfig;
use quorum_core::config::{DataSection, Precision, load_resolved, preset};
use quorum_data::Record;
use std::collections::HashMap;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct EvalOptions {
    /// Evaluate a checkpoint of the run in this directory, with the run's settings, in place of `--model`.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: Option<PathBuf>,
    /// Steps of the run's checkpoint; without it the newest.
    #[arg(long, value_name = "N", requires = "run_dir")]
    pub step: Option<u64>,
    /// Rollout workers on this machine; without it those of `--workers` before `eval`, or 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Column of the test data by whose values the questions are told apart, besides all together.
    #[arg(long, value_name = "COLUMN")]
    pub by: Option<String>,
    /// Write what was answered to each question as a JSON line, for `--against` and for programs.
    #[arg(long, value_name = "FILE.jsonl")]
    pub to: Option<PathBuf>,
    /// Compare with another evaluation of the same questions, question by question: a file of `--to`.
    #[arg(long, value_name = "FILE.jsonl")]
    pub against: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    judge: JudgeOptions,
}

pub(super) fn eval(run: RunOptions, options: &EvalOptions) -> anyhow::Result<()> {
    ensure!(
        options.run_dir.is_none() || (run.model.is_none() && run.config.is_none()),
        "RUN_DIR brings its model and settings: leave --model and --config out, or leave RUN_DIR out"
    );
    let request = RunRequest { resume: None, ..run.request() };
    let place = Scratch::new("eval");
    let asked = match &options.run_dir {
        Some(run_dir) => of_run(run_dir, &request)?,
        None => configuration(&request)?,
    };
    ensure!(
        !asked.model.path.is_empty(),
        "give a model: coordinator eval --model DIR --test PATH, or coordinator eval RUN_DIR"
    );
    ensure!(!asked.data.test.is_empty(), "give labelled questions: --test PATH");
    let asked = hub::fetched(asked, Part::Whole)?;
    // What can be wrong is found out before anything is sampled.
    let rows: HashMap<u64, String> = test_data(&asked)?.records().iter().map(|r| (r.row, digest(r))).collect();
    let other = against(options, &asked, &rows)?;
    let categories = options.by.as_deref().map(|column| categories(&asked, column)).transpose()?;
    if let Some(path) = &options.to {
        figures::writable(path)?;
    }
    let judge = Judge::tried(&options.judge)?;
    let chosen = request.set.iter().any(|set| set.starts_with("train.precision="));
    let (name, asked) = match &options.run_dir {
        Some(run_dir) => exported(run_dir, options.step, (asked, !chosen), &place.0)?,
        None => (asked.model.path.clone(), asked),
    };
    let workers = options.workers.unwrap_or(run.workers).max(1);
    let run = RunOptions { workers, exec_on_step: None, trace: false, ..run };
    let dir = place.0.join("run");
    // What is unusual about training is not said: nothing is trained.
    run_until(&run, &request, without_steps(&asked, &dir)?, false, |_| false)?;

    let mut answers = answers(&dir, &rows, categories.as_ref())?;
    drop(place);
    // Whatever becomes of the judge, what the rules say is kept and shown.
    let keep = |answers: &[Answered]| options.to.as_ref().map_or(Ok(()), |path| figures::write(path, answers));
    keep(&answers)?;
    let judged =
        judge.map(|judge| judge.grade(test_data(&asked)?.records(), &mut answers).and_then(|()| keep(&answers)));
    let change = other.map(|other| figures::change(&answers, &other)).transpose();
    let told = change.as_ref().ok().cloned().flatten();
    let seen = Seen::of(name, asked.data.test.clone(), &asked.eval, &answers, told);
    super::print::show(&if options.json {
        serde_json::to_string_pretty(&seen)? + "\n"
    } else {
        text::text(&seen, columns(&console::Term::stdout()))
    })?;
    change.and(judged.transpose()).map(drop)
}

/// What tells a question from one in the same row of other data.
fn digest(record: &Record) -> String {
    let parts: String = record.images.iter().map(|image| image.hash()).chain(record.answer.clone()).collect();
    format!("{:.16}", blake3::hash(parts.as_bytes()).to_hex())
}

/// What the run in `dir` answered to each question.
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

/// The evaluation to compare with, if one was named: it must be of the same questions, asked as often.
fn against(
    options: &EvalOptions,
    asked: &RunConfig,
    rows: &HashMap<u64, String>,
) -> anyhow::Result<Option<Vec<Answered>>> {
    let other = options.against.as_deref().map(figures::read).transpose()?;
    let same = |a: &&Answered| rows.get(&a.row).is_some_and(|ours| a.question_digest.iter().all(|its| its == ours));
    if let Some(Answered { row, .. }) = other.iter().flatten().find(|a| !same(a)) {
        anyhow::bail!(
            "--against is an evaluation of other questions: {} has no row {row} with its images and label",
            asked.data.test
        );
    }
    if let Some(before) = other.iter().flatten().next() {
        ensure!(
            before.samples == asked.eval.samples,
            "--against has {} responses a question, and this evaluation would have {}: votes would differ by that alone; --set eval.samples={0}",
            before.samples,
            asked.eval.samples
        );
    }
    Ok(other)
}

/// The run's configuration, with what is said of test data and evaluation.
fn of_run(run_dir: &Path, request: &RunRequest) -> anyhow::Result<RunConfig> {
    RunDir::check(run_dir)?;
    let set: Vec<String> = request.set.iter().flat_map(|set| laid_out(set)).collect();
    let config = placed(load_resolved(&run_dir.join(CONFIG), &set)?, request);
    let describes = config.rollout.reward.rule().between_views;
    ensure!(
        !describes,
        "this run asked for descriptions, not for answers: `coordinator export {} --to DIR`, then `coordinator --model DIR eval`",
        quorum_core::shell::path(run_dir)
    );
    Ok(config)
}

/// The same with a checkpoint of the run as its model, written into `scratch`; and its name. Adapters are merged: bf16 would round away what they learned, so it is
/// not taken unless somebody chose it.
fn exported(
    run_dir: &Path,
    step: Option<u64>,
    (mut config, precise): (RunConfig, bool),
    scratch: &Path,
) -> anyhow::Result<(String, RunConfig)> {
    let (history, _) = super::at_rest::opened(run_dir)?;
    let (row, _) = super::export::choose(run_dir, &history.checkpoints(), step)?;
    let to = scratch.join("model");
    std::fs::create_dir_all(scratch)
        .with_context(|| format!("cannot make {}; TMPDIR names another place", scratch.display()))?;
    let export = ExportOptions {
        run_dir: run_dir.to_owned(),
        to: to.clone(),
        dtype: Dtype::F32,
        step: Some(row.steps),
        adapter: false,
        max_shard_size: 5_000_000_000,
    };
    unless_stopped(move || super::export::write(&export))?;
    if config.train.lora.rank > 0 && precise {
        config.train.precision = Precision::F32;
    }
    config.model.path = to.display().to_string();
    Ok((format!("{}, step {}", run_dir.display(), row.steps), config))
}

/// A setting; a layout of data as the keys that it stands for, because a run has them all already.
fn laid_out(set: &str) -> Vec<String> {
    let layout = set.strip_prefix("data.preset=").map(|name| preset(name.trim()));
    let Some(layout) = layout.filter(|keys| !keys.is_empty()) else { return vec![set.to_owned()] };
    // What the new layout does not name is not that of the run's data, either.
    let usual = DataSection::default();
    let before = [
        ("question_column", usual.question_column),
        ("image_column", usual.image_column),
        ("answer_column", usual.answer_column),
        ("response_column", usual.response_column),
        ("id_column", usual.id_column),
        ("template", usual.template),
    ];
    let before = before.map(|(key, value)| (key.to_owned(), toml::Value::from(value)));
    let form = [("answer_form", "as_written"), ("image_placement", "first_if_none")];
    let form = form.map(|(key, value)| (key.to_owned(), toml::Value::from(value)));
    let keys = before.into_iter().chain(form).chain(layout);
    keys.map(|(key, value)| format!("data.{key}={value}")).collect()
}

/// A run that evaluates the model and ends.
fn without_steps(asked: &RunConfig, dir: &Path) -> anyhow::Result<RunConfig> {
    let mut c = without_learning(asked, dir, 0);
    // Nothing is asked of it; a run has training data.
    c.data = DataSection { train: asked.data.test.clone(), train_labels: String::new(), ..asked.data.clone() };
    c.rollout.prompts_per_step = 1;
    (c.eval.enabled, c.eval.every) = (true, 0);
    checked(&c)?;
    Ok(c)
}

/// What a column of the test data says of each row.
fn categories(config: &RunConfig, column: &str) -> anyhow::Result<HashMap<u64, String>> {
    let data = DataSection { id_column: column.to_owned(), ..config.data.clone() };
    let test = test_data(&RunConfig { data, ..config.clone() }).context("--by")?;
    Ok(test.records().iter().map(|r| (r.row, r.id.clone().unwrap_or_else(|| "(none)".into()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_takes_another_layout_for_its_test_data() {
        let keys = laid_out("data.preset=mathvista");
        assert!(
            keys.contains(&r#"data.answer_form="letter""#.to_owned())
                && keys.len() > 8
                && keys.iter().any(|k| k.starts_with("data.image_placement=")),
            "{keys:?}"
        );
        assert_eq!(laid_out("data.preset=none such"), ["data.preset=none such"], "the mistake is told by its name");
        assert_eq!(laid_out("eval.samples=4"), ["eval.samples=4"]);
    }

    #[test]
    fn a_run_without_steps_asks_what_the_run_would() {
        let set =
            ["preset=digits-grpo", "eval.samples=3", "data.suffix=Why?", "rollout.group_size=64", "vote.min_votes=16"];
        let asked = quorum_core::config::load(None, &set.map(str::to_owned)).unwrap();
        let c = without_steps(&asked, Path::new("d")).unwrap();
        assert_eq!((c.run.steps, c.eval.samples, c.data.suffix.as_str()), (0, 3, "Why?"));
        assert_eq!((&c.vote.extract, c.eval_tokens()), (&asked.vote.extract, asked.eval_tokens()));
    }
}
