//! `coordinator review`: a person labels the rows of a run that are most in doubt, and a few at random. The method is in [`quorum_labels::known`].

mod desk;
mod page;
mod sheet;

use super::label::run_of;
use super::options::RunOptions;
use super::output::Inputs;
use super::page::Page;
use super::{at_rest, print, work_dir};
use anyhow::Context;
use clap::{Args, value_parser};
use desk::Desk;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::labelled_run::under_review;
use quorum_store::ledger::SAMPLE_ONLY;
use quorum_store::rundir::CONFIG;
use quorum_store::rundir::reviewed::REVIEW;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct ReviewOptions {
    /// Run directory of `train` or `label`, or the file that `label` wrote.
    #[arg(value_name = "RUN")]
    pub run: PathBuf,
    /// Share of the images that is drawn at random, to estimate the errors left. The others are the most doubtful.
    #[arg(long, value_name = "SHARE", default_value_t = 0.25, value_parser = share)]
    pub random: f64,
    /// Loopback address of the page. Default: 127.0.0.1:7079.
    #[arg(long, value_name = "ADDR", conflicts_with = "csv")]
    pub http: Option<String>,
    /// Review in a spreadsheet: write this file, or read it if it exists.
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Rows of a new spreadsheet.
    #[arg(long, value_name = "N", default_value_t = 50, requires = "csv", value_parser = value_parser!(u16).range(1..))]
    pub rows: u16,
}

fn share(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|share| (0.0..=1.0).contains(share)).ok_or("give a share from 0 to 1, such as 0.25")
}

pub(super) fn review(run: &RunOptions, options: &ReviewOptions) -> anyhow::Result<()> {
    let beside = Some(run_of(&options.run)).filter(|dir| !options.run.is_dir() && dir.is_dir());
    let dir = beside.as_ref().unwrap_or(&options.run);
    let (history, mut config) = at_rest::opened(dir)?;
    run.data.iter().for_each(|data| config.data.train = data.display().to_string());
    let next = next_step(dir, history.meta.contains_key(SAMPLE_ONLY));
    let protected = Inputs::of(&config).run(dir);
    let (inputs, review) = under_review(dir, &history, config)?;
    drop(history);
    let _lock = work_dir::lock(&dir.join(REVIEW), "lock")
        .with_context(|| format!("cannot write to {}; review a writable copy of the run", dir.display()))?
        .with_context(|| format!("another `coordinator review` is using {}; finish or stop it first", dir.display()))?;
    let mut desk = Desk::open(dir, inputs, review, options.random, next)?;
    let summary = match &options.csv {
        Some(path) => sheet::exchange(&mut desk, path, &protected, options.rows.into()).map(|()| desk.summary())?,
        None => {
            let task = format!("review {}", count(desk.review.guesses().count() as u64, "row"));
            Page::bind(options.http.as_deref())?.serve(desk, &task, |desk| desk.summary())?
        }
    };
    print::show(&String::from_iter(summary.into_iter().map(|line| line + "\n")))
}

/// How to use the decisions.
fn next_step(dir: &Path, is_of_label: bool) -> String {
    let (run, config) = (shell::path(dir), dir.join(CONFIG));
    match is_of_label {
        true => format!(
            "write the new labels with: coordinator label --config {} --known-labels {run} --to reviewed.csv",
            shell::path(&config)
        ),
        false => format!(
            "to train on the new labels, repeat the run's command with --known-labels {run} and another run directory"
        ),
    }
}
