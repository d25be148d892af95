//! `quorum review`: a person labels the rows of a run that are most in doubt, and a few at random. The method is in
//! [`quorum_votes::known`].

mod changes;
mod conflicts;
mod find;
mod form;
mod grid;
mod page;
mod row;
mod sheet;
mod source;
mod spot_checks;
mod state;
mod status;
mod typed;

use crate::forms::page::Page;
use crate::forms::sheet::has_contents;
use crate::labelling::run_dir::find_any_run;
use crate::options::RunOptions;
use crate::runs::work_dir;
use anyhow::Context;
use clap::{Args, value_parser};
use quorum_cluster::logging::notify;
use quorum_core::text::count;
use quorum_output::{Inputs, print};
use quorum_store::rundir::reviewed::REVIEW;
use quorum_votes::fusion::LONE_VOTER;
use source::RunOnDisk;
use state::ReviewState;
use std::path::PathBuf;

#[derive(Debug, Clone, Args)]
pub struct ReviewOptions {
    /// Run directory of `train` or `label`, or the file that `label` wrote. Finish updates that file.
    #[arg(value_name = "RUN")]
    pub run: PathBuf,
    /// Share of the images that is drawn at random, to estimate the errors left. The others are the most doubtful.
    #[arg(long, value_name = "SHARE", default_value_t = 0.25, value_parser = parse_share)]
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

fn parse_share(text: &str) -> Result<f64, &'static str> {
    match text.parse() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err("give a share from 0 to 1, such as 0.25"),
    }
}

pub(crate) fn run(run: &RunOptions, options: &ReviewOptions) -> anyhow::Result<()> {
    let dir = &find_any_run(&options.run).unwrap_or_else(|| options.run.clone());
    crate::labelling::fingerprint::warn_of_unread_work(dir);
    let (mut on_disk, opened) = RunOnDisk::open(dir, run.data.as_deref())?;
    let protected = Inputs::from_config(&opened.inputs.config).run(dir);
    let _lock = work_dir::lock(&dir.join(REVIEW), "lock")
        .with_context(|| format!("cannot write to {}; review a writable copy of the run", dir.display()))?
        .with_context(|| format!("another `quorum review` is using {}; finish or stop it first", dir.display()))?;

    opened.run.keep_row_keys()?;
    let changes = opened.changes();
    changes.iter().for_each(|note| notify(note));
    if on_disk.read_edits(&opened)
        && let Err(error) = on_disk.write_labels()
    {
        notify(&format!("warning: {error:#}"));
    }
    on_disk.keep_warnings(changes);
    let mut state = ReviewState::open(on_disk, opened, options.random)?;
    if state.review.has_lone_voter() {
        notify(LONE_VOTER);
    }

    let summary = match &options.csv {
        Some(path) => {
            let is_filled = has_contents(path);
            sheet::exchange(&mut state, path, &protected, options.rows.into())?;
            if is_filled {
                state.finish()?;
            }
            if state.on_disk.has_edits { state.stop() } else { state.summarize() }
        }
        None => {
            let task = format!("review {}", count(state.review.guesses().count() as u64, state.noun()));
            Page::bind(options.http.as_deref())?.serve(state, &task, ReviewState::stop)?
        }
    };
    let text: String = summary.into_iter().map(|line| line + "\n").collect();
    print::show(&text)
}
