//! `quorum compare`: measures without labels whether a run's model improved. Both models answer, and a judge grades a
//! random sample of the rows on which they differ. The statistics are in [`quorum_labels::comparison`].

mod accuracy;
mod answers;
mod cells;
mod fields;
mod files;
mod model;
mod options;
mod overlap;
mod page;
mod pairs;
mod result;
mod sample;
mod sheet;
mod sides;

pub(super) use options::CompareOptions;

use crate::answers::judge::Judge;
use crate::forms::page::Page;
use crate::options::RunOptions;
use anyhow::Context;
use page::Conclude;
use quorum_store::rundir::compared::{COMPARE, Comparisons};
use sample::{Judged, Sample};
use sheet::Sheet;
use sides::Sides;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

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
            (_, Some((url, model))) => Self::Model(Box::new(Judge::connect(url, model, options.judge_calls)?)),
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

pub(super) fn run(run: &RunOptions, options: &CompareOptions) -> anyhow::Result<()> {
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
    crate::runs::work_dir::lock(&dir, "lock")
        .with_context(|| format!("cannot write to {}; compare a writable copy of the run", dir.display()))?
        .with_context(|| format!("another `quorum compare` is using {}; finish or stop it first", run_dir.display()))
}
