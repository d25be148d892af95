//! `quorum compare`: measures without labels whether a run's model improved. Both models answer, and a judge grades a
//! random sample of the rows on which they differ. The statistics are in [`quorum_votes::comparison`].

mod accuracy;
mod answers;
mod candidate;
mod cells;
mod fields;
mod files;
mod model;
mod options;
mod outcome;
mod page;
mod pairs;
mod result;
pub(crate) mod runs;
mod sample;
mod sheet;
mod sides;

pub(crate) use options::CompareOptions;

use crate::answers::judge::Judge;
use crate::forms::page::Page;
use crate::options::RunOptions;
use crate::show::stages::{self, Stage};
use anyhow::Context;
use page::Conclude;
use quorum_cluster::logging::notify;
use quorum_core::TaskKind;
use quorum_store::rundir::compared::{COMPARE, Comparisons};
use sample::{JudgeKind, Sample};
use sheet::Sheet;
use sides::Sides;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Where the judgements come from.
enum JudgementSource {
    Page(Page),
    Sheet(Sheet),
    Model(Box<Judge>),
    Labels,
}

impl JudgementSource {
    /// Validates the source before any model answers.
    fn new(options: &CompareOptions, sides: &Sides, insecure: bool) -> anyhow::Result<Self> {
        if let Some(path) = &options.csv {
            return Ok(Self::Sheet(Sheet::new(path, &sides.inputs())?));
        }
        if let Some(url) = &options.judge_url
            && let Some(model) = &options.judge_model
        {
            let judge = Judge::connect(url, model.clone(), options.judge_calls, insecure)?;
            return Ok(Self::Model(Box::new(judge)));
        }
        if options.by_labels {
            sides.check_labels()?;
            return Ok(Self::Labels);
        }
        Ok(Self::Page(Page::bind(options.http.as_deref())?))
    }

    fn judge_kind(&self) -> JudgeKind {
        match self {
            Self::Page(_) | Self::Sheet(_) => JudgeKind::Person,
            Self::Model(judge) => JudgeKind::Model(judge.model.clone()),
            Self::Labels => JudgeKind::Labels,
        }
    }

    /// Returns the sample with all judgements that this source can provide now.
    fn judge(self, sample: Sample, conclude: Conclude) -> anyhow::Result<Sample> {
        match self {
            Self::Sheet(sheet) => sheet.exchange(sample),
            _ if sample.is_finished() => Ok(sample),
            Self::Page(page) => page::judge(page, sample, conclude),
            Self::Model(judge) => model::judge(*judge, sample),
            Self::Labels => Ok(sample),
        }
    }
}

pub(crate) fn run(run: &RunOptions, options: &CompareOptions) -> anyhow::Result<()> {
    if run.int8 {
        notify("note: --int8 has no effect: an outcome is measured as the export will run");
    }
    let run = &RunOptions { int8: false, ..run.clone() };
    let sides = Sides::open(run, options)?;
    let _lock = lock_comparisons(&options.run_dir)?;
    Comparisons::read(&options.run_dir).context("remove the damaged file; no judgement is lost with it")?;
    let source = JudgementSource::new(options, &sides, run.insecure)?;
    let check = sides.request_check(run, options.workers)?;

    let mut planned = vec![Stage::StartAnswers];
    planned.extend((!options.pseudo_labels).then_some(Stage::TrainedAnswers));
    planned.extend(check.as_ref().filter(|check| !check.has_run_before()).map(|_| Stage::Forgetting));
    planned.extend(matches!(source, JudgementSource::Model(_)).then_some(Stage::Judge));
    stages::plan(planned);

    if options.by_labels
        && let Err(error) = sides.measure_prompt_if_due()
    {
        notify(&format!("warning: cannot measure the bare question: {error:#}"));
    }
    let comparison = Arc::new(sides.answer_and_pair()?);
    if let Some(check) = check {
        check.check_or_warn();
    }

    let sample = Sample::open(&comparison, source.judge_kind(), options.judgements, options.seed)?;
    let run_dir = options.run_dir.clone();
    let page_comparison = Arc::clone(&comparison);
    let conclude: Conclude = Box::new(move |sample| {
        let result = result::conclude(&run_dir, &page_comparison, sample)?;
        Ok(serde_json::json!(result.outcome))
    });
    let sample = source.judge(sample, conclude)?;

    let result = result::conclude(&options.run_dir, &comparison, &sample)?;
    let text = if options.json { serde_json::to_string_pretty(&result)? + "\n" } else { result.to_text() };
    quorum_output::print::show(&text)
}

/// Compares a run's last good checkpoint by the labels of the rows that its own test used, and stores the result.
pub(crate) fn measure_on_test(run_dir: &Path, training: &RunOptions) -> anyhow::Result<()> {
    let options = CompareOptions { run_dir: run_dir.to_owned(), by_labels: true, ..CompareOptions::default() };
    let (history, _) = crate::runs::stored::read_run(run_dir)?;
    let run = RunOptions { int8: false, ..training.without_settings() };
    let mut sides = Sides::open(&run, &options)?;
    let tested = history.evals.iter().filter(|answer| answer.purpose == TaskKind::EvalGreedy.name());
    sides.keep_rows(&tested.map(|answer| answer.row).collect());

    let _lock = lock_comparisons(run_dir)?;
    let comparison = sides.answer_and_pair()?;
    let sample = Sample::open(&comparison, JudgeKind::Labels, None, None)?;
    result::conclude(run_dir, &comparison, &sample).map(drop)
}

/// Creates and locks the run's comparisons folder.
fn lock_comparisons(run_dir: &Path) -> anyhow::Result<File> {
    let dir = run_dir.join(COMPARE);
    crate::runs::work_dir::lock(&dir, "lock")
        .with_context(|| format!("cannot write to {}; compare a writable copy of the run", dir.display()))?
        .with_context(|| format!("another `quorum compare` is using {}; finish or stop it first", run_dir.display()))
}
