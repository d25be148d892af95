//! `coordinator ledger`: inspects a run's rewards and the votes behind them. It is read-only, so it works during and after a run.

mod entry;
mod export;
mod find;
mod pseudo_labels;
mod rescore;
mod show;
mod tally;

use super::options::RunOptions;
use super::output::{Inputs, Output};
use super::view::{Looked, look};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use entry::Entry;
use quorum_core::TaskKind;
use quorum_core::vote::Outcome;
use quorum_labels::inputs::RunInputs;
use quorum_store::ledger::{Browser, History};
use quorum_store::record::images;
use quorum_store::rundir::LEDGER;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Debug, Clone, Args)]
pub struct LedgerOptions {
    /// Run directory. If its training data has moved, give the new path with --data.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    #[command(subcommand)]
    pub ask: Ask,
}

#[derive(Debug, Clone, Subcommand)]
pub enum Ask {
    /// Show one group's question, vote, responses and rewards.
    Show {
        /// Step, counted from 1.
        #[arg(value_name = "STEP")]
        step: u64,
        /// Position in the step, counted from 0.
        #[arg(value_name = "SLOT")]
        slot: u32,
    },
    /// List groups, newest first.
    Find(FindOptions),
    /// Recompute rewards and pseudo-labels under another reward, or other vote.* or pool.* settings. With none, verify the recorded ones.
    Rescore(RescoreOptions),
    /// Export all responses, one per row.
    Export {
        /// New Parquet file.
        #[arg(long, value_name = "FILE")]
        parquet: PathBuf,
    },
}

#[derive(Debug, Clone, Args)]
pub struct FindOptions {
    /// Filter by text in the question or answers, by record id, by image name, or by `row N`.
    #[arg(long, value_name = "TEXT")]
    pub question: Option<String>,
    /// Filter by outcome: used, zero_variance, no_majority, below_threshold, above_band or tie.
    #[arg(long, value_name = "OUTCOME", value_parser = outcome)]
    pub outcome: Option<Outcome>,
    /// Filter by step.
    #[arg(long, value_name = "N")]
    pub step: Option<u64>,
    /// Maximum number of groups.
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub limit: usize,
    /// Print a JSON array.
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Clone, Args)]
pub struct RescoreOptions {
    /// Reward to use (rollout.reward).
    #[arg(long, value_name = "NAME")]
    pub reward: Option<String>,
    /// Measure pseudo-label accuracy against these JSON lines, each with `row` or `id`, and `answer`.
    #[arg(long, value_name = "FILE")]
    pub labels: Option<PathBuf>,
    /// Inclusive range of steps, e.g. 10..20.
    #[arg(long, value_name = "A..B", value_parser = steps)]
    pub steps: Option<Range<u64>>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

fn outcome(text: &str) -> Result<Outcome, String> {
    let labels = || Outcome::ALL.map(Outcome::label).join(", ");
    Outcome::ALL.into_iter().find(|o| o.label() == text).ok_or_else(|| format!("there are {}", labels()))
}

/// Parses a one-based inclusive range (`10..20` or `7`) into the ledger's zero-based, half-open range.
fn steps(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let number = |part: &str| part.trim_start_matches('=').trim().parse::<u64>().ok();
    match (number(from), number(to)) {
        (Some(from), Some(to)) if from >= 1 && from <= to => Ok(from - 1..to),
        _ => Err("give the first and the last step, counted from 1, e.g. 10..20".into()),
    }
}

/// A run's ledger and inputs, opened for reading.
struct Books {
    browser: Browser,
    history: History,
    inputs: Arc<RunInputs>,
    /// Steps that may have groups: those committed, and the one under way.
    steps: Range<u64>,
}

impl Books {
    fn open(run_dir: &Path, data: Option<&Path>, labels: Option<&Path>) -> anyhow::Result<Self> {
        if let Some(labels) = labels {
            std::fs::File::open(labels).with_context(|| format!("--labels {}", labels.display()))?;
        }
        let Looked { history, inputs, .. } = look(run_dir, data, labels)?;
        ensure!(
            !inputs.config.objective.kind.needs_responses(),
            "run {} learned from worked responses (objective.kind = \"sft\"): it has no votes or rewards",
            run_dir.display()
        );
        let steps = 0..history.committed() + u64::from(!history.open_groups.is_empty());
        Ok(Self { browser: Browser::new(&run_dir.join(LEDGER)), history, inputs, steps })
    }

    /// A step's groups with their responses, by prompt index. Skipped prompts are omitted.
    fn groups(&self, step: u64) -> anyhow::Result<Vec<Entry>> {
        let entries = self.browser.whole_groups(step)?.into_iter().map(Entry::read);
        entries.filter(|e| e.as_ref().map_or(true, |e| e.vote.pool() > 0)).collect()
    }

    /// The names of a question's images, if they have any.
    fn images(&self, record: &quorum_data::Record) -> Option<String> {
        images::joined(images::names(record, self.inputs.file_of(TaskKind::Train)).into_iter().flatten())
    }

    /// The reference answer of a question, where one is known.
    fn label(&self, row: u64) -> Option<&str> {
        self.inputs.training_record(row)?.answer.as_deref()
    }
}

pub(super) fn ledger(run: &RunOptions, options: &LedgerOptions) -> anyhow::Result<()> {
    let open = |labels| Books::open(&options.run_dir, run.data.as_deref(), labels);
    match &options.ask {
        Ask::Show { step, slot: prompt_index } => super::print::show(&show::group(&open(None)?, *step, *prompt_index)?),
        Ask::Find(find_options) => super::print::show(&find::list(&open(None)?, find_options)?),
        Ask::Rescore(rescore_options) => {
            let books = open(rescore_options.labels.as_deref())?;
            // Prompts and lengths of recorded responses cannot change.
            let short = run.short_answer_settings().filter(|set| set.starts_with("vote."));
            let set: Vec<String> = short.chain(run.set.iter().cloned()).collect();
            let rule = rescore::rule(&options.run_dir, &set, rescore_options)?;
            super::print::show(&rescore::rescore(&books, &rule, rescore_options)?)
        }
        Ask::Export { parquet } => {
            let moved = run.data.clone().unwrap_or_default();
            let inputs = Inputs::default().run(&options.run_dir).data(&moved.to_string_lossy());
            let (output, books) = (Output::new(parquet, &inputs).context("--parquet")?, open(None)?);
            let written = output.write_with(|draft| export::responses(&books, draft))?;
            output.announce(&format!("{}: {written}", parquet.display()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_counted_from_1_and_the_last_is_included() {
        assert_eq!(steps("10..20"), Ok(9..20));
        assert_eq!(steps("1..=3"), Ok(0..3));
        assert_eq!(steps("7"), Ok(6..7));
        assert!(["0..3", "5..4", "a..b", "..", ""].iter().all(|text| steps(text).is_err()));
        assert_eq!(outcome("tie"), Ok(Outcome::Tie));
        assert!(outcome("ties").unwrap_err().contains("no_majority"));
    }
}
