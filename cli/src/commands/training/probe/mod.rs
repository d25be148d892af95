//! `quorum probe`: forecasts how label-free training will go on a data set, from a sample of the model's answers. A
//! sample-only run in a temporary directory samples groups for some questions, then for the same questions with blank
//! images. It also compares votes with and without views to the greedy answers.

mod result;
mod setup;
mod text;
mod votes;

use crate::options::RunOptions;
use crate::runs::scratch::ScratchDir;
use crate::runs::subrun::{Subruns, run_forwarding_signals};
use crate::show::terminal_width;
use crate::trial::OpenRun;
use anyhow::{bail, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::RunConfig;
use quorum_core::probe::{Forecast, Outlook};
use quorum_preflight::plan::choose::Scope;
use quorum_preflight::prepare::decisions::{Decision, find_refusal, list_settings};
use quorum_preflight::prepare::fit::lacking;
use quorum_preflight::prepare::unusual::misplaced;
use quorum_preflight::prepare::{RunRequest, configuration};
use quorum_store::settings::LOADER;
use quorum_votes::sample_only::SampleOnly;
use setup::ProbeSetup;
use std::path::Path;
use std::process::ExitCode;

/// Exit status if training is hopeless. Status 1 is an error and 2 a usage error.
const EXIT_HOPELESS: u8 = 3;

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

pub(crate) fn run(run: &RunOptions, options: &ProbeOptions) -> anyhow::Result<ExitCode> {
    // Ignore `--resume`: only the existing run's directory would be used.
    let mut request = RunRequest { resume: None, ..run.request() };
    let config = configuration(&request)?;
    check_settings(&config)?;
    let scratch = ScratchDir::new("probe");
    let decisions = decide(run, options, &request, &config, &scratch.0)?;
    request.set.extend(list_settings(&decisions));
    let config = run.fetch_inputs(configuration(&request)?, false)?;

    let setup = ProbeSetup::prepare(&request, &config, options.prompts, &scratch.0)?;
    let mut command = Subruns::new(run, options.workers).sample(&setup.config, SampleOnly::Probe)?;
    if let Some(preset) = LOADER.examine(request.config.as_deref(), &request.set).recipe
        && misplaced(preset, &config).is_none()
    {
        // The child has all settings already. The name keeps it from warning about the preset's own.
        command.args(["--preset", preset]);
    }
    run_forwarding_signals(&mut command)?;
    let mut result = result::read(&scratch.0.join(setup::RUN_DIR), &setup)?;
    if find_refusal(&decisions).is_some() {
        result.forecast.verdict = Outlook::Hopeless;
    }
    result.choices = decisions;

    let output = if options.json {
        serde_json::to_string_pretty(&result)? + "\n"
    } else {
        text::format_result(&result, terminal_width(&console::Term::stdout()))
    };
    quorum_output::print::show(&output)?;
    suggest_short_answers(&result.forecast, &config);
    Ok(if result.forecast.verdict == Outlook::Hopeless { ExitCode::from(EXIT_HOPELESS) } else { ExitCode::SUCCESS })
}

/// What `train` would choose with the same options.
fn decide(
    run: &RunOptions,
    options: &ProbeOptions,
    request: &RunRequest,
    config: &RunConfig,
    scratch: &Path,
) -> anyhow::Result<Vec<Decision>> {
    let mut training = run.as_typed();
    if run.auto.is_some() {
        training.begin_auto();
    }
    training.workers = options.workers.unwrap_or(run.workers).max(1);
    let mut request = request.clone();
    // The directory of the real run may be in use.
    request.set.push(format!("run.dir={}", serde_json::json!(scratch.join("unused"))));
    OpenRun::new(&training, &request, config, Scope::find(&request))?.decide(scratch, run_forwarding_signals)
}

/// Refuses settings that are incomplete or use no votes.
fn check_settings(config: &RunConfig) -> anyhow::Result<()> {
    if let Some(line) = lacking(config) {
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
    Ok(())
}

/// Suggests `--short-answers` if most responses have no answer. The forecast may mention only the length limit.
fn suggest_short_answers(forecast: &Forecast, config: &RunConfig) {
    let is_suggested = forecast.reasons.iter().any(|reason| reason.text.contains("--short-answers"));
    let could_help = !config.vote.extract.whole && !config.vote.by_program();
    if forecast.missing > 0.5 && !is_suggested && could_help {
        logging::notify(
            "most responses have no boxed answer; if the model answers in a few words, pass --short-answers",
        );
    }
}
