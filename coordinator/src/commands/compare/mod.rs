//! `quorum compare`: measures without labels whether a run's model improved. Both models answer, and a judge grades a
//! random sample of the rows on which they differ. The statistics are in [`quorum_labels::comparison`].

mod answers;
mod fields;
mod files;
mod model;
mod overlap;
mod page;
mod pairs;
mod result;
mod sample;
mod sheet;
mod sides;

use super::eval::judge::Judge;
use super::options::RunOptions;
use super::page::Page;
use anyhow::Context;
use clap::{ArgGroup, Args, value_parser};
use page::Conclude;
use quorum_store::rundir::compared::{COMPARE, Comparisons};
use sample::{Judged, Sample};
use sheet::Sheet;
use sides::Sides;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("judge").args(["http", "csv", "judge_url", "by_labels"])))]
pub struct CompareOptions {
    /// Run directory. --data names the held-out questions. Default: the run's test data.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    /// Step of the checkpoint. Default: the newest.
    #[arg(long, value_name = "N")]
    pub step: Option<u64>,
    /// Compare the pseudo-labels with the start model's answers, as for a run without a checkpoint.
    #[arg(long, conflicts_with = "step")]
    pub pseudo_labels: bool,
    /// Rollout workers to start on this machine. Default: 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Take the start model's answers from this file of `quorum answer` or of another comparison.
    #[arg(long, value_name = "FILE.jsonl")]
    pub start_answers: Option<PathBuf>,
    /// Differing rows to judge. Default: as last time, or 60; with --by-labels, all.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub judgements: Option<u32>,
    /// Seed of the sample. Default: as last time, or 0.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Loopback address of the judging page. Default: 127.0.0.1:7079.
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// Judge in a spreadsheet: write this file, or read it if it exists.
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Judge by the data's labels.
    #[arg(long)]
    pub by_labels: bool,
    /// Judge with a model at this OpenAI-compatible URL.
    /// It receives questions, answers, and labels or else images. API key: QUORUM_JUDGE_KEY.
    #[arg(long, value_name = "URL", requires = "judge_model")]
    pub judge_url: Option<String>,
    /// Name of the judge model.
    #[arg(long, value_name = "NAME", requires = "judge_url")]
    pub judge_model: Option<String>,
    /// Concurrent requests to the judge.
    #[arg(long, value_name = "N", default_value_t = 8, requires = "judge_url", value_parser = value_parser!(u8).range(1..))]
    pub judge_calls: u8,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// Where the judgements come from.
enum Source {
    Page(Page),
    Sheet(Sheet),
    Model(Box<Judge>),
    Labels,
}

impl Source {
    /// Validates the source before any model answers.
    fn new(options: &CompareOptions, sides: &Sides) -> anyhow::Result<Self> {
        Ok(match (&options.csv, options.judge_url.as_ref().zip(options.judge_model.clone())) {
            (Some(path), _) => Self::Sheet(Sheet::new(path, &sides.inputs())?),
            (_, Some((url, model))) => Self::Model(Box::new(Judge::at(url, model, options.judge_calls)?)),
            _ if options.by_labels => sides.check_labels().map(|()| Self::Labels)?,
            _ => Self::Page(Page::bind(options.http.as_deref())?),
        })
    }

    fn judged(&self) -> Judged {
        match self {
            Self::Page(_) | Self::Sheet(_) => Judged::Person,
            Self::Model(judge) => Judged::Model(judge.model.clone()),
            Self::Labels => Judged::Labels,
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

pub(super) fn compare(run: &RunOptions, options: &CompareOptions) -> anyhow::Result<()> {
    let sides = Sides::open(run, options)?;
    let _lock = claim(&options.run_dir)?;
    Comparisons::read(&options.run_dir).context("remove the damaged file; no judgement is lost with it")?;
    let source = Source::new(options, &sides)?;
    let check = sides.request_check(run, options.workers)?;
    let comparison = Arc::new(sides.answered()?);
    if let Some(check) = check {
        check.check_or_warn();
    }
    let sample = Sample::open(&comparison, source.judged(), options.judgements, options.seed)?;
    let run_dir = options.run_dir.clone();
    let of = comparison.clone();
    let outcome = move |sample: &Sample| Ok(serde_json::json!(result::conclude(&run_dir, &of, sample)?.outcome));
    let sample = source.judge(sample, Box::new(outcome))?;
    let result = result::conclude(&options.run_dir, &comparison, &sample)?;
    quorum_output::print::show(&if options.json {
        serde_json::to_string_pretty(&result)? + "\n"
    } else {
        result.text()
    })
}

/// Creates and locks the run's comparisons folder.
fn claim(run_dir: &Path) -> anyhow::Result<File> {
    let dir = run_dir.join(COMPARE);
    super::work_dir::lock(&dir, "lock")
        .with_context(|| format!("cannot write to {}; compare a writable copy of the run", dir.display()))?
        .with_context(|| format!("another `quorum compare` is using {}; finish or stop it first", run_dir.display()))
}
