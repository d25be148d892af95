//! Settles which processes a command starts on this machine, and warns of cluster settings that it would ignore.

use super::labelling::label::LabelOptions;
use super::{Cli, Command};
use crate::options::auto::{BUNDLED_REASON, Urgency, has_bundled_model};
use crate::options::{RunOptions, values_of};
use crate::runs::layout;
use crate::runs::pending::is_pending;
use crate::runs::scratch::is_kept_on_loopback;
use anyhow::{bail, ensure};
use quorum_cluster::gpus::{self, AUTO, parse_ordinal};
use quorum_cluster::logging::notify;
use quorum_core::config;
use quorum_preflight::plan::choose::Scope;
use quorum_preflight::plan::gpus::Gpus;
use quorum_store::rundir::{CONFIG, LEDGER};
use quorum_store::settings::LOADER;
use std::path::{Path, PathBuf};

/// The options by which a user says where a resumed run is to compute.
const LAYOUT_OPTIONS: [&str; 4] = ["workers", "device", "learner-device", "engine-url"];

pub(super) fn place_processes(cli: &mut Cli) -> anyhow::Result<()> {
    if cli.typed.is_unused("host") {
        cli.run.hosts.clear();
    }
    let typed_workers = cli.typed.has("workers").then_some(cli.run.workers);
    let has_hosts = !cli.run.hosts.is_empty();
    let workers = typed_workers.unwrap_or(if has_hosts { 0 } else { 1 });

    match &mut cli.command {
        Some(Command::Train) if has_hosts => cli.run.workers = workers,
        Some(Command::Resume { run }) if !LAYOUT_OPTIONS.iter().any(|option| cli.typed.has(option)) => {
            layout::restore(run, &mut cli.run)?;
        }
        Some(Command::Label(options)) => {
            options.workers = workers;
            warn_of_unused_devices(cli, workers);
        }
        Some(Command::Eval(_) | Command::Answer(_)) => {
            cli.run.workers = workers;
            warn_of_unused_devices(cli, workers);
            if !cli.run.takes_remote_workers() {
                warn_of_cluster_settings(cli, "without --host or --workers 0");
            }
        }
        Some(
            Command::Ask(_) | Command::Probe(_) | Command::Compare(_) | Command::Synthesize(_) | Command::Chaos(_),
        ) => {
            warn_of_zero_workers(typed_workers);
            warn_of_cluster_settings(cli, "on this command, which takes no remote workers");
        }
        Some(Command::Peers(_)) => warn_of_zero_workers(typed_workers),
        _ => {}
    }
    choose_devices(cli)
}

/// Applies `--device auto` as far as it needs no settings. Training, `plan` and `doctor` finish that themselves.
fn choose_devices(cli: &mut Cli) -> anyhow::Result<()> {
    let run_dir = find_named_run(cli);
    if let Some(dir) = &run_dir {
        layout::inherit_auto(dir, &mut cli.run);
    }
    if cli.typed.is_unused("device") {
        return Ok(());
    }
    check_device_names(&cli.run.device, matches!(cli.command, Some(Command::Plan(_))))?;
    if should_take_gpus(cli) {
        cli.run.device = vec![AUTO.to_owned()];
    }
    cli.run.recognize_auto()?;

    let is_auto = cli.run.auto.is_some();
    match &cli.command {
        None | Some(Command::Plan(_)) if is_auto && cli.run.hosts.is_empty() && !names_workers() => cli.run.workers = 1,
        Some(Command::Peers(_) | Command::Chaos(_) | Command::Table(_)) => {
            ensure!(
                !is_auto,
                "this command does not take --device auto; name its devices yourself (docs/clusters/gpus.md)"
            );
        }
        Some(Command::Label(LabelOptions { workers: 0, .. })) => cli.run.workers = 0,
        Some(Command::Eval(_) | Command::Answer(_)) if cli.run.workers == 0 => {}
        Some(Command::SampleOnly { .. }) if cli.run.workers > 0 => cli.run.place_servers(Urgency::Inherited)?,
        Some(
            Command::Label(_)
            | Command::Eval(_)
            | Command::Answer(_)
            | Command::Ask(_)
            | Command::Probe(_)
            | Command::Compare(_)
            | Command::Synthesize(_),
        ) => place_servers(&mut cli.run, run_dir.as_deref())?,
        _ => {}
    }
    Ok(())
}

/// Whether the command leaves all choices to Quorum, on a machine that has GPUs and the programs for them.
/// A card that is in use counts, because `--device auto` waits for it or says why it cannot take it.
fn should_take_gpus(cli: &Cli) -> bool {
    let run = &cli.run;
    let has_local_workers = match cli.command {
        None | Some(Command::Train) => run.workers > 0,
        Some(Command::Plan(_) | Command::Probe(_)) => run.hosts.is_empty(),
        _ => false,
    };
    let is_placed = !run.device_flags().is_empty() || run.ranks.is_some() || run.int8;
    if !has_local_workers || is_placed || run.resume.is_some() || gpus::require_vllm().is_err() {
        return false;
    }
    let request = run.request();
    let names_backend = config::list_given_keys(None, &request.set).contains("learner.backend");
    let cards = gpus::find_cards().unwrap_or_default();
    let usable = cards.iter().filter(|card| card.is_in_use() || card.find_fault().is_none()).count();
    Scope::find(&request).includes_machine() && !names_backend && usable >= run.workers.max(1) as usize
}

/// Only `plan` takes the description of another machine, such as `auto:8xH100-80GB`.
fn check_device_names(devices: &[String], is_plan: bool) -> anyhow::Result<()> {
    let is_known = |name: &str| ["cpu", "cuda", AUTO].contains(&name) || parse_ordinal(name).is_some();
    for device in devices.iter().filter(|device| !is_known(device)) {
        ensure!(
            !device.contains("+cuda"),
            "--device {device}: to split a model, give --engine-url and an --engine-launch with `vllm serve \
             --tensor-parallel-size`"
        );
        let is_description = Gpus::read(device.trim_start_matches("auto:")).is_some();
        if is_description && is_plan {
            continue;
        }
        ensure!(!is_description, "--device {device} describes another machine, for `plan`; here, give --device auto");
        let for_plan = if is_plan { ", or another machine with each card's memory, as in auto:1xT4-15GB" } else { "" };
        bail!(
            "no device is called {device:?}; use auto for this machine's GPUs, cuda:N for one of them, cpu{for_plan}"
        );
    }
    Ok(())
}

fn place_servers(options: &mut RunOptions, run_dir: Option<&Path>) -> anyhow::Result<()> {
    options.workers = options.workers.max(1);
    if options.auto.is_none() {
        options.note_idle_gpus();
        return Ok(());
    }
    let request = options.request();
    let config = match run_dir {
        Some(dir) => LOADER.load_resolved(&dir.join(CONFIG), &[]).unwrap_or_default(),
        None => LOADER.examine(request.config.as_deref(), &request.set).config,
    };
    if has_bundled_model(&config) && !options.own_engine {
        options.stay_on_cpu(BUNDLED_REASON);
        return Ok(());
    }
    options.place_servers(if run_dir.is_some() { Urgency::AfterRun } else { Urgency::AtOnce })
}

/// The options with which a command checks the model of a run: its own devices, or else those that the run took.
pub(super) fn place_check(run_dir: &Path, options: &RunOptions) -> anyhow::Result<RunOptions> {
    let mut options = RunOptions { int8: false, ..options.without_settings() };
    options.workers = options.workers.max(1);
    if options.auto.is_none() {
        layout::inherit_auto(run_dir, &mut options);
        options.recognize_auto()?;
        place_servers(&mut options, Some(run_dir))?;
    }
    Ok(options)
}

/// The run that a command goes on with, or whose model it asks.
pub(super) fn find_named_run(cli: &Cli) -> Option<PathBuf> {
    let dir = match &cli.command {
        None | Some(Command::Train) => cli.run.resume.clone(),
        Some(Command::Resume { run }) => Some(run.clone()),
        Some(Command::Extend(options)) => Some(options.run_dir.clone()),
        Some(Command::Compare(options)) => Some(options.run_dir.clone()),
        Some(Command::Eval(options)) => options.run_dir.clone().or_else(|| cli.run.model.clone()),
        Some(Command::Answer(options)) => options.run_dir.clone().or_else(|| cli.run.model.clone()),
        Some(Command::Ask(options)) => cli.run.model.clone().or_else(|| options.words.first().map(PathBuf::from)),
        _ => None,
    };
    dir.filter(|dir| dir.join(LEDGER).is_file() || is_pending(dir))
}

/// Whether `--workers` is on the command line. A child process does not record its options.
pub(super) fn names_workers() -> bool {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    !values_of("--workers", words).is_empty()
}

fn warn_of_zero_workers(typed_workers: Option<u32>) {
    if typed_workers == Some(0) {
        notify("warning: --workers 0 has no effect on this command, which starts a worker on this machine");
    }
}

fn warn_of_unused_devices(cli: &Cli, workers: u32) {
    if workers == 0 && cli.run.device.iter().any(|device| device != AUTO) {
        notify("warning: --device has no effect without local workers; give it to rollout-worker, or add --workers N");
    }
}

/// `when` completes the sentence "KEY has no effect …".
fn warn_of_cluster_settings(cli: &Cli, when: &str) {
    let keys = cli.run.set.iter().filter_map(|setting| setting.split('=').next()).map(str::trim);
    let ignored: Vec<&str> =
        keys.filter(|key| key.strip_prefix("cluster.").is_some_and(|name| !is_kept_on_loopback(name))).collect();
    match ignored[..] {
        [] => {}
        [key] => notify(&format!("warning: {key} has no effect {when}")),
        _ => notify(&format!("warning: {} have no effect {when}", ignored.join(", "))),
    }
}
