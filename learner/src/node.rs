//! `learner --ranks-per-node N`: one process that starts a machine's ranks, passes a stop signal on to them, and ends
//! all if one fails.

use crate::options::Options;
use anyhow::{Context, ensure};
use clap::CommandFactory;
use quorum_cluster::member::StopSignals;
use quorum_cluster::os::Signal;
use quorum_cluster::process::{Child, dies_with_us, poll_for};
use quorum_engine::LOCAL_RANK;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long ranks may take to exit before they are killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// This process's number among the ranks of its machine, if [`run`] started it.
pub fn local_rank() -> Option<u32> {
    std::env::var(LOCAL_RANK).ok()?.parse().ok()
}

/// Runs this program once for each of `ranks` ranks. Returns the exit status of the first that fails.
///
/// # Errors
/// The options do not describe such ranks, or one cannot be started.
pub fn run(options: &Options, ranks: u32) -> anyhow::Result<ExitCode> {
    // If the last rank of this machine is within the world size, all are.
    options.clone().with_local_rank(ranks - 1).world_rank()?;
    let command_line: Vec<OsString> = std::env::args_os().collect();
    ensure!(
        ranks == 1 || !has_numbered_gpu(&command_line),
        "--device {} would put all ranks on one GPU; with --device cuda, each has its own",
        options.device
    );

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut stop = runtime.block_on(async { StopSignals::watch() })?;
    let mut children = Vec::new();
    for local_rank in 0..ranks {
        children.push(spawn_rank(&command_line, local_rank).context("cannot start a rank")?);
    }
    runtime.block_on(supervise(&mut children, &mut stop));

    // A rank that failed by itself says more than one that fails because it is stopped.
    let first_failure = find_failure(&mut children);
    stop_ranks(&mut children);
    let failure = first_failure.or_else(|| find_failure(&mut children));
    Ok(failure.map_or(ExitCode::SUCCESS, to_exit_code))
}

/// Whether `--device` names a GPU by its number. This needs the flag's text, because `cuda` parses to `cuda:0`.
fn has_numbered_gpu(command_line: &[OsString]) -> bool {
    let Ok(matches) = Options::command().try_get_matches_from(command_line) else { return false };
    let mut values = matches.get_raw("device").unwrap_or_default();
    values.any(|device| device.to_string_lossy().contains("cuda:"))
}

fn spawn_rank(command_line: &[OsString], local_rank: u32) -> std::io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(command_line.iter().skip(1)).env(LOCAL_RANK, local_rank.to_string());
    dies_with_us(&mut command, Signal::KILL);
    Child::spawn(&mut command)
}

/// Waits until a rank fails, all have exited or a stop signal arrives.
/// It needs no deadline, because each of the ranks' own waits has one.
async fn supervise(children: &mut [Child], stop: &mut StopSignals) {
    while find_failure(children).is_none() && !have_all_exited(children) {
        if tokio::time::timeout(POLL_INTERVAL, stop.next()).await.is_ok() {
            break;
        }
    }
}

/// Asks the ranks to exit, and kills those that do not.
fn stop_ranks(children: &mut [Child]) {
    for child in children.iter() {
        child.signal(Signal::TERM);
    }
    poll_for(EXIT_TIMEOUT, || have_all_exited(children).then_some(()));
    for child in children {
        child.kill_and_wait();
    }
}

/// Converts a status as a shell does: death by a signal becomes 128 plus the signal's number.
fn to_exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from)
}

fn find_failure(children: &mut [Child]) -> Option<ExitStatus> {
    children.iter_mut().filter_map(Child::status).find(|status| !status.success())
}

fn have_all_exited(children: &mut [Child]) -> bool {
    children.iter_mut().all(|child| child.status().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_device_flag_can_name_a_gpu() {
        let is_numbered = |flags: &str| {
            let line = format!("learner --coordinator 127.0.0.1:9 --id cuda:7 {flags}");
            has_numbered_gpu(&line.split_whitespace().map(OsString::from).collect::<Vec<_>>())
        };
        assert!(is_numbered("--device cuda:0"));
        assert!(is_numbered("--device=cuda:1"));
        assert!(!is_numbered("--device cuda"));
        assert!(!is_numbered(""));
    }
}
