//! `quorum ledger`: inspects a run's rewards and the votes behind them. It is read-only, so it works during and after a
//! run.

mod entry;
mod export;
mod find;
mod pseudo_labels;
mod recorded_run;
mod rescore;
mod show;
mod tally;

use crate::options::RunOptions;
use anyhow::Context;
use clap::{Args, Subcommand};
use find::FindOptions;
use quorum_output::{Inputs, Output, OutputKind, print};
use recorded_run::RecordedRun;
use rescore::RescoreOptions;
use std::path::PathBuf;

#[derive(Debug, Clone, Args)]
pub struct LedgerOptions {
    /// Run directory. If its training data has moved, give the new path with --data.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    #[command(subcommand)]
    pub command: LedgerCommand,
}

#[derive(Debug, Clone, Subcommand)]
pub enum LedgerCommand {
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
    /// Recompute rewards and pseudo-labels under another reward, or other vote.* or pool.* settings.
    /// With none, verify the recorded ones.
    Rescore(RescoreOptions),
    /// Export all responses, one per row.
    Export {
        /// New Parquet file.
        #[arg(long, value_name = "FILE")]
        parquet: PathBuf,
    },
}

pub(crate) fn run(run: &RunOptions, options: &LedgerOptions) -> anyhow::Result<()> {
    let open = |labels| RecordedRun::open(&options.run_dir, run.data.as_deref(), labels);
    match &options.command {
        LedgerCommand::Show { step, slot } => print::show(&show::format_group(&open(None)?, *step, *slot)?),
        LedgerCommand::Find(find_options) => print::show(&find::list(&open(None)?, find_options)?),
        LedgerCommand::Rescore(rescore_options) => {
            let recorded = open(rescore_options.labels.as_deref())?;
            // Prompts and lengths of recorded responses cannot change.
            let short = run.short_answer_settings().filter(|set| set.starts_with("vote."));
            let set: Vec<String> = short.chain(run.set.iter().cloned()).collect();
            let rule = rescore::load_rule(&options.run_dir, &set, rescore_options)?;
            print::show(&rescore::rescore(&recorded, &rule, rescore_options)?)
        }
        LedgerCommand::Export { parquet } => {
            let moved = run.data.clone().unwrap_or_default();
            let inputs = Inputs::default().run(&options.run_dir).data(&moved.to_string_lossy());
            let output = Output::new(parquet, &inputs, OutputKind::Responses).context("--parquet")?;
            let recorded = open(None)?;
            let written = output.write_with(|draft| export::write_responses(&recorded, draft))?;
            output.announce(&format!("{}: {written}", parquet.display()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{find::parse_outcome, rescore::parse_steps};
    use quorum_core::vote::Outcome;

    #[test]
    fn steps_are_counted_from_1_and_the_last_is_included() {
        assert_eq!(parse_steps("10..20"), Ok(9..20));
        assert_eq!(parse_steps("1..=3"), Ok(0..3));
        assert_eq!(parse_steps("7"), Ok(6..7));
        assert!(["0..3", "5..4", "a..b", "..", ""].iter().all(|text| parse_steps(text).is_err()));
        assert_eq!(parse_outcome("tie"), Ok(Outcome::Tie));
        assert!(parse_outcome("ties").unwrap_err().contains("no_majority"));
    }
}
