//! `quorum peers`: two models that teach each other. In each generation both answer the upcoming questions, and each
//! then trains on the other's answers (`teacher.run`). Every stage is a separate run, so the same command resumes after
//! any interruption.
//!
//! The settings are those of self-training, such as `assets/recipes/digits.toml`. The models take turns, so this needs
//! the memory of one run. The results are `first-model` and `second-model` in the last `generation-N` folder. Each
//! generation restarts the optimiser, schedules and sentinel. Repeat the command to resume. It needs the built-in
//! engine and does not forward SIGUSR1. A weak peer harms a strong one, so compare their agreement with `probe` first.
//!
//! For one model to imitate another's responses once, run the first with `--answers-only`, and train the second on the
//! same data with `teacher.run` and `teacher.every=0`.

use crate::options::RunOptions;
use crate::runs::lifecycle::EXIT_HALTED;
use crate::runs::subrun::{ReportedFailure, Subruns, run_visibly};
use crate::show::print;
use anyhow::{Context, bail, ensure};
use clap::Args;
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_preflight::prepare::fit::{fit, lacking};
use quorum_preflight::prepare::{configuration, usable_training_data};
use quorum_store::rundir::LEDGER;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Args)]
pub struct PeersOptions {
    /// The second model: a checkpoint directory or hub name.
    #[arg(long, value_name = "DIR")]
    pub with: String,
    /// Directory for all generations (one per teacher.every steps). The same command resumes.
    #[arg(long, value_name = "DIR")]
    pub to: PathBuf,
}

/// The two models' names in directories and messages.
const NAMES: [&str; 2] = ["first", "second"];

pub fn run(run: &RunOptions, options: &PeersOptions) -> anyhow::Result<()> {
    ensure!(
        run.resume.is_none() && !run.answers_only,
        "--resume and --answers-only are for a single run; to resume peers, repeat the command"
    );
    ensure!(run.engine_url.is_empty(), "a server holds one model, but peers trains two: remove --engine-url");
    let config = configuration(&run.request())?;
    check_settings(&config)?;

    let mut second = config.clone();
    second.model.path.clone_from(&options.with);
    let config = run.fetch_inputs(config, true)?;
    let second = run.fetch_inputs(second, true)?;
    let mut models = [PathBuf::from(&config.model.path), std::path::absolute(&second.model.path)?];
    let questions = count_common_questions(&config, &second)?;
    let (config, _) = fit(config, questions);
    let generations = config.teacher_rounds();
    ensure!(!generations.is_empty(), "there is no step to learn in: set run.steps or run.epochs");

    let subruns = Subruns::new(run, None);
    let to = std::path::absolute(&options.to)?;
    for (index, steps) in (0..).zip(&generations) {
        let dir = to.join(format!("generation-{}", index + 1));
        let mut config = config.clone();
        // A new seed gives each generation a different data order, augmentations and samples.
        config.run.seed = config.run.seed.wrapping_add(index);
        config.run.steps = steps.end - steps.start;
        config.teacher.every = 0;
        let title = format!("generation {} of {}", index + 1, generations.len());
        let generation = PeerGeneration { subruns: &subruns, config, dir, title, models };
        models = generation.learn()?;
    }

    let [first, second] = models.each_ref().map(|model| model.display());
    print(&format!("\nafter {} the models are {first} and {second}", count(generations.len() as u64, "generation")));
    Ok(())
}

/// Refuses settings that peers cannot have.
fn check_settings(config: &RunConfig) -> anyhow::Result<()> {
    if let Some(line) = lacking(config) {
        bail!(line);
    }
    let teacher = &config.teacher;
    ensure!(
        teacher.votes(),
        "peers are each other's teachers: set teacher.samples, e.g. to 16, and teacher.every for generations"
    );
    ensure!(teacher.run.is_empty(), "each peer is taught by the other: remove teacher.run");
    ensure!(!teacher.averages(), "peers use no moving average: leave teacher.rate at 1");
    ensure!(config.run.mirror.is_empty(), "run.mirror holds one run, but peers makes several: remove it");
    Ok(())
}

/// Checks that both models can use the same questions, and returns their number.
fn count_common_questions(first: &RunConfig, second: &RunConfig) -> anyhow::Result<u64> {
    let first = usable_training_data(first)?;
    let second = usable_training_data(second).context("the model of --with")?;
    ensure!(
        first.shown_digest() == second.shown_digest(),
        "the two models do not take the same questions ({} and {}), as their tokens or positions differ: raise \
         rollout.max_prompt_tokens, or remove the records that `quorum plan` skips for either",
        first.len(),
        second.len()
    );
    Ok(first.len() as u64)
}

/// A range of steps in which each model trains on one fixed set of the other's answers.
struct PeerGeneration<'a> {
    subruns: &'a Subruns,
    config: RunConfig,
    dir: PathBuf,
    title: String,
    /// The two models at the start of the generation.
    models: [PathBuf; 2],
}

impl PeerGeneration<'_> {
    /// Runs the unfinished stages and returns the paths of the two trained models.
    fn learn(&self) -> anyhow::Result<[PathBuf; 2]> {
        let paths_ending_in = |suffix: &str| NAMES.map(|name| self.dir.join(format!("{name}{suffix}")));
        let answers = paths_ending_in("-answers");
        let runs = paths_ending_in("");
        let models = paths_ending_in("-model");

        for (own, other) in [(0, 1), (1, 0)] {
            // A run copies its teacher's answers when it begins.
            if !runs[other].join(LEDGER).exists() {
                print(&format!("\n{}: the {} model answers", self.title, NAMES[own]));
                self.run(own, &answers[own], None)?;
            }
        }

        for (own, other) in [(0, 1), (1, 0)] {
            print(&format!("\n{}: the {} model learns from the {}", self.title, NAMES[own], NAMES[other]));
            self.run(own, &runs[own], Some(&answers[other]))?;
            self.subruns.export(&runs[own], &models[own])?;
        }
        Ok(models)
    }

    /// Starts or resumes a run of one of the models. Without a `teacher`, it only generates answers.
    fn run(&self, model: usize, dir: &Path, teacher: Option<&Path>) -> anyhow::Result<()> {
        let mut config = self.config.clone();
        config.model.path = self.models[model].display().to_string();
        config.run.dir = dir.display().to_string();
        config.teacher.run = teacher.map(|run| run.display().to_string()).unwrap_or_default();
        let mut command = self.subruns.train(&config)?;
        if teacher.is_none() {
            command.arg("--answers-only");
        }

        let Err(error) = run_visibly(&mut command) else { return Ok(()) };
        let has_halted = matches!(error.downcast_ref(), Some(ReportedFailure(EXIT_HALTED)));
        if has_halted {
            return Err(error);
        }
        bail!("{} did not finish ({error}); the same command resumes it", dir.display())
    }
}
