//! `quorum probe`: forecasts how label-free training will go on a data set, from a sample of the model's answers. A
//! sample-only run in a temporary directory samples groups for some questions, then for the same questions with blank
//! images.

mod rehearsal;
mod seen;
mod text;

use crate::options::RunOptions;
use crate::runs::scratch::ScratchDir;
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use crate::show::terminal_width;
use anyhow::{bail, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::probe::Outlook;
use quorum_labels::sample_only::SampleOnly;
use quorum_preflight::prepare::fit::lacking;
use quorum_preflight::prepare::{RunRequest, configuration};
use rehearsal::Rehearsal;
use std::process::ExitCode;

/// Exit status if training is hopeless. Status 1 is an error and 2 a usage error.
const HOPELESS: u8 = 3;

#[derive(Debug, Clone, Args)]
pub struct ProbeOptions {
    /// Number of training questions to sample.
    #[arg(long, default_value_t = 64, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub prompts: u32,
    /// Rollout workers to start on this machine. Default: 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

pub(super) fn run(run: &RunOptions, options: &ProbeOptions) -> anyhow::Result<ExitCode> {
    // Ignore `--resume`: only the existing run's directory would be used.
    let request = RunRequest { resume: None, ..run.request() };
    let config = configuration(&request)?;
    if let Some(line) = lacking(&config) {
        bail!(line);
    }
    ensure!(
        config.objective.kind.uses_rewards(),
        "this objective.kind uses no votes: \"sft\" learns from worked responses, \"distillation\" from a teacher's \
         token probabilities"
    );
    let reward = config.rollout.reward.rule();
    ensure!(
        reward.judged.is_none() && !reward.between_views,
        "rollout.reward = \"{}\" uses no vote, and probe only examines votes: try --set rollout.reward=majority",
        reward.name
    );
    let config = run.fetch_inputs(config, false)?;
    let scratch = ScratchDir::new("probe");
    let rehearsal = Rehearsal::prepare(&config, options.prompts, &scratch.0)?;
    run_forwarding_signals(&mut Subruns::new(run, options.workers).sample(&rehearsal.config, SampleOnly::Probe)?)?;
    let seen = seen::read(&scratch.0.join(rehearsal::RUN), &rehearsal)?;
    quorum_output::print::show(&if options.json {
        serde_json::to_string_pretty(&seen)? + "\n"
    } else {
        text::text(&seen, terminal_width(&console::Term::stdout()))
    })?;
    // The forecast's reasons may mention only the length limit, so add this hint if it is missing.
    let named = seen.forecast.reasons.iter().any(|reason| reason.text.contains("--short-answers"));
    if seen.forecast.missing > 0.5 && !named && !config.vote.extract.whole && !config.vote.by_program() {
        logging::notify(
            "most responses have no boxed answer; if the model answers in a few words, pass --short-answers",
        );
    }
    Ok(if seen.forecast.verdict == Outlook::Hopeless { ExitCode::from(HOPELESS) } else { ExitCode::SUCCESS })
}
