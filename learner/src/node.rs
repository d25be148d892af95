//! `learner --ranks-per-node N`: one process that starts a machine's ranks, passes a stop signal on to them, and ends
//! all if one fails.

use crate::options::Options;
use anyhow::{Context, ensure};
use quorum_cluster::member::StopSignals;
use quorum_cluster::process::{Child, dies_with_us, poll_for};
use quorum_engine::LOCAL_RANK;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(50);
/// How long ranks may take to leave before they are killed.
const LEAVE: Duration = Duration::from_secs(30);

/// This process's number among the ranks of its machine, if [`run`] started it.
pub fn local_rank() -> Option<u32> {
    std::env::var(LOCAL_RANK).ok()?.parse().ok()
}

/// Runs this program once for each of `ranks` ranks. Returns the exit status of the first that fails.
///
/// # Errors
/// The options do not describe such ranks, or one cannot be started.
pub fn run(options: &Options, ranks: u32) -> anyhow::Result<ExitCode> {
    options.clone().of_local_rank(ranks - 1).world_rank()?;
    // Once parsed, `cuda` and `cuda:0` look alike.
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let numbered = options.device.is_cuda() && words.iter().any(|word| word.to_string_lossy().contains("cuda:"));
    ensure!(
        ranks == 1 || !numbered,
        "--device {} would put all ranks on one GPU; with --device cuda, each has its own",
        options.device
    );
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut stop = runtime.block_on(async { StopSignals::watch() })?;
    let start = |local: u32| {
        let mut command = Command::new(std::env::current_exe()?);
        dies_with_us(command.args(&words).env(LOCAL_RANK, local.to_string()), libc::SIGKILL);
        Child::spawn(&mut command)
    };
    let mut children: Vec<Child> = (0..ranks).map(start).collect::<Result<_, _>>().context("cannot start a rank")?;
    // The ranks' own waits have deadlines.
    runtime.block_on(async {
        while failure(&mut children).is_none() && !all_ended(&mut children) {
            if tokio::time::timeout(POLL, stop.next()).await.is_ok() {
                break;
            }
        }
    });
    let first = failure(&mut children);
    children.iter().for_each(|child| child.signal(libc::SIGTERM));
    poll_for(LEAVE, || all_ended(&mut children).then_some(()));
    children.iter_mut().for_each(Child::kill_and_wait);
    let code = |status: ExitStatus| status.code().or(status.signal().map(|signal| 128 + signal));
    let code = first.or_else(|| failure(&mut children)).map_or(Some(0), code);
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}

fn failure(children: &mut [Child]) -> Option<ExitStatus> {
    children.iter_mut().filter_map(Child::status).find(|status| !status.success())
}

fn all_ended(children: &mut [Child]) -> bool {
    children.iter_mut().all(|child| child.status().is_some())
}
