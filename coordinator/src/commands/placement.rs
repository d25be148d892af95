//! Settles which processes a command starts on this machine, and warns of cluster settings that it would ignore.

use super::{Cli, Command};
use crate::runs::layout;
use crate::runs::scratch::is_kept_on_loopback;
use quorum_cluster::logging::notify;

/// The options by which a user says where a resumed run is to compute.
const LAYOUT_OPTIONS: [&str; 4] = ["workers", "device", "learner-device", "engine-url"];

pub(super) fn place_processes(cli: &mut Cli) -> anyhow::Result<()> {
    if cli.ignored.has("host") {
        cli.run.hosts.clear();
    }
    let typed_workers = cli.ignored.was_typed("workers").then_some(cli.run.workers);
    let has_hosts = !cli.run.hosts.is_empty();
    let workers = typed_workers.unwrap_or(if has_hosts { 0 } else { 1 });

    match &mut cli.command {
        Some(Command::Train) if has_hosts => cli.run.workers = workers,
        Some(Command::Resume { run }) if !LAYOUT_OPTIONS.iter().any(|option| cli.ignored.was_typed(option)) => {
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
    Ok(())
}

fn warn_of_zero_workers(typed_workers: Option<u32>) {
    if typed_workers == Some(0) {
        notify("warning: --workers 0 has no effect on this command, which starts a worker on this machine");
    }
}

fn warn_of_unused_devices(cli: &Cli, workers: u32) {
    if workers == 0 && !cli.run.device.is_empty() {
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
