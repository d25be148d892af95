//! Replaces a run or an adapter on the command line by a whole model. A new run keeps that model in its directory, so
//! it needs nothing of the run that it goes on from.

use super::late_check::check_drift_if_due;
use super::{Cli, Command};
use crate::models::inherited::inherit_settings;
use crate::models::trained::TrainedModel;
use crate::options::RunOptions;
use crate::runs::runtime::run_interruptibly;
use crate::runs::trained_rows;
use crate::show::card::lineage::Lineage;
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::RunConfig;
use quorum_core::config::{exported, list_given_keys};
use quorum_hub::Part;
use quorum_preflight::prepare::decisions::read_key;
use quorum_preflight::prepare::with_resolved_paths;
use quorum_store::rundir::{RunDir, START_MODEL};
use quorum_store::settings::LOADER;
use quorum_votes::overlap::EARLIER_TRAINING;
use quorum_votes::reward_code::RewardCode;
use std::fs;
use std::path::{Path, PathBuf};

/// Lists the inherited settings for the user, and marks the start model as Quorum's own.
const SETTINGS: &str = "inherited.toml";

/// Removes the start model of a new run on drop, unless the run has begun.
pub(super) struct UnusedStartModel(PathBuf);

impl Drop for UnusedStartModel {
    fn drop(&mut self) {
        if RunDir::begun(&self.0).is_ok_and(|has_begun| !has_begun) && !crate::runs::pending::is_pending(&self.0) {
            remove_start_model(&self.0);
        }
    }
}

fn remove_start_model(dir: &Path) {
    quorum_model::remove_own_drafts(&dir.join(START_MODEL));
    let _ = fs::remove_dir_all(dir.join(START_MODEL));
    let _ = fs::remove_file(dir.join(SETTINGS));
    let _ = fs::remove_file(dir.join(EARLIER_TRAINING));
    RewardCode::remove(dir);
}

pub(super) fn resolve(cli: &mut Cli) -> anyhow::Result<Option<UnusedStartModel>> {
    for index in 0..cli.run.voter.len() {
        // A run that is given as a voter stands for its answers.
        if let Some(adapter @ TrainedModel::Adapter(_)) = TrainedModel::find(cli.run.voter[index].as_ref()) {
            cli.run.voter[index] = locate_in_cache(adapter, &cli.run)?.to_string_lossy().into_owned();
        }
    }
    let takes_no_model = matches!(
        cli.command,
        Some(Command::Config { .. } | Command::SampleOnly { .. } | Command::Resume { .. } | Command::Extend(_))
    );
    if takes_no_model || cli.run.resume.is_some() || cli.typed.is_unused("model") {
        return Ok(None);
    }
    fetch_from_hub(cli)?;
    let Some(trained) = cli.run.model.as_deref().and_then(TrainedModel::find) else { return Ok(None) };
    let is_whole_run = matches!(trained, TrainedModel::Run { step: None, .. });
    match cli.command {
        None | Some(Command::Train) => return prepare_run(trained, &mut cli.run),
        Some(Command::Compare(_)) => {}
        // These ask a run with all of its settings.
        Some(Command::Eval(_) | Command::Answer(_) | Command::Ask(_) | Command::Data(_)) if is_whole_run => {}
        Some(Command::Plan(_) | Command::Probe(_)) => {
            let model = locate_in_cache(trained.clone(), &cli.run)?;
            if let TrainedModel::Run { dir, .. } = &trained {
                cli.run.set.extend(inherit_settings(dir, &cli.run)?);
            }
            adopt(&trained, model, &mut cli.run);
        }
        _ => cli.run.model = Some(locate_in_cache(trained, &cli.run)?),
    }
    Ok(None)
}

/// Replaces a hub name by its folder, where that holds an adapter, or the settings of one of Quorum's exports.
fn fetch_from_hub(cli: &mut Cli) -> anyhow::Result<()> {
    let name = cli.run.model.as_deref().and_then(Path::to_str);
    let Some(name) = name.filter(|name| quorum_hub::is_model_name(name)) else { return Ok(()) };
    // The command reports a model that cannot be fetched.
    let Ok(side_files) = quorum_hub::fetch_model(name, Part::Shapes) else { return Ok(()) };
    let reads_settings = matches!(
        cli.command,
        None | Some(Command::Train | Command::Ask(_) | Command::Answer(_) | Command::Eval(_) | Command::Probe(_))
    );
    let has_settings = exported::has_settings(&side_files.to_string_lossy());
    if TrainedModel::find(&side_files).is_some() || reads_settings && has_settings {
        cli.run.model = Some(quorum_hub::fetch_model(name, Part::Whole)?);
    }
    Ok(())
}

/// The settings of the command line, as far as they can be read without the model's.
fn examine_settings(options: &RunOptions) -> RunConfig {
    LOADER.examine(options.config.as_deref(), &options.request().set).config
}

fn locate_in_cache(trained: TrainedModel, options: &RunOptions) -> anyhow::Result<PathBuf> {
    check_if_due(&trained, options)?;
    let cache = examine_settings(options).cache;
    run_interruptibly(move || trained.locate_in_cache(&cache))
}

fn check_if_due(trained: &TrainedModel, options: &RunOptions) -> anyhow::Result<()> {
    let TrainedModel::Run { dir, step: None } = trained else { return Ok(()) };
    check_drift_if_due(dir, options)
}

fn prepare_run(trained: TrainedModel, options: &mut RunOptions) -> anyhow::Result<Option<UnusedStartModel>> {
    let config = examine_settings(options);
    ensure!(!options.go_on || !config.run.dir.is_empty(), "--continue needs a run directory: give --out DIR");
    let config = with_resolved_paths(config, &options.request());
    let dir = PathBuf::from(&config.run.dir);
    let model = dir.join(START_MODEL);
    options.out = Some(dir.clone());

    if options.go_on && RunDir::begun(&dir)? {
        let earlier = Lineage::read(&model).and_then(|mut lineage| lineage.runs.pop());
        ensure!(
            model.is_dir() && earlier.map_or(Ok(true), |earlier| trained.is_result_of(&earlier))?,
            "run {} began with another model; choose another directory with --out",
            dir.display()
        );
        adopt(&trained, model, options);
        return Ok(None);
    }

    check_if_due(&trained, options)?;
    let _lock = RunDir::create(&dir)?;
    let is_left_over = model.join(exported::FILE).is_file() && dir.join(SETTINGS).exists();
    ensure!(!model.exists() || is_left_over, "{} is in the way; choose another directory with --out", model.display());
    remove_start_model(&dir);
    let unused = UnusedStartModel(dir.clone());
    fs::write(dir.join(SETTINGS), "").with_context(|| format!("cannot write to {}", dir.display()))?;
    let source = trained.clone();
    let target = model.clone();
    run_interruptibly(move || source.write(&target, &config.cache))?;
    if let TrainedModel::Run { dir: parent, .. } = &trained {
        inherit(parent, &dir, options)?;
    }
    adopt(&trained, model, options);
    Ok(Some(unused))
}

/// Gives the new run in `dir` what it takes from its `parent`, beside the model.
fn inherit(parent: &Path, dir: &Path, options: &mut RunOptions) -> anyhow::Result<()> {
    let settings = inherit_settings(parent, options)?;
    let has = |key: &str| settings.iter().any(|setting| read_key(setting) == key);
    let mut parts = vec!["the prompt", "the image size"];
    parts.extend(has("data.test").then_some("the test"));
    parts.extend(has("rollout.reward").then_some("the rewards"));
    if has("rollout.reward_functions") {
        // The user may have edited the functions' files since.
        RewardCode::inherit(parent, dir).context("cannot copy the reward functions")?;
        for file in RewardCode::in_run(dir).list_changed().iter().filter(|file| file.exists()) {
            let file = file.display();
            notify(&format!("warning: this run uses that run's copy of {file}; for today's version, give --reward"));
        }
    }
    if !settings.is_empty() {
        notify(&format!("unless you give others, this run takes from that one: {}", parts.join(", ")));
    }
    trained_rows::hand_down(parent, dir)?;
    let file = dir.join(SETTINGS);
    quorum_core::durable::write(&file, settings.join("\n").as_bytes()).with_context(|| file.display().to_string())?;
    options.set.extend(settings);
    Ok(())
}

/// Gives `options` the whole `model`.
fn adopt(trained: &TrainedModel, model: PathBuf, options: &mut RunOptions) {
    let given = list_given_keys(options.config.as_deref(), &options.request().set);
    if trained.is_merged() && !given.contains("train.precision") {
        // bf16 would round away what the adapters have learned.
        options.set.push("train.precision=f32".to_owned());
    }
    options.model = Some(model);
}
