//! Tells whether a run has started, is complete or has stalled.

use anyhow::{Context, ensure};
use quorum_cluster::watchdog::Watchdog;
use quorum_coordinator::run::Handle;
use quorum_core::config::RunConfig;
use quorum_preflight::prepare::{Prepared, RunRequest, configuration};
use quorum_store::rundir::RunDir;
use quorum_store::settings::LOADER;
use std::path::PathBuf;

/// Exit status of a run halted by its sentinel. `quorum probe` uses the same status for hopeless training.
pub(crate) const EXIT_HALTED: u8 = 3;

/// The directory of the run that `--continue` resumes; `None` if the run has not started yet.
pub(crate) fn find_run_to_continue(request: &RunRequest) -> anyhow::Result<Option<PathBuf>> {
    let config = configuration(request)?;
    let dir = PathBuf::from(&config.run.dir);
    // The resolved configuration has a default directory, so look at what the user gave.
    let given = LOADER.load(request.config.as_deref(), &request.set);
    let has_dir = given.is_ok_and(|given| !given.run.dir.is_empty());
    ensure!(has_dir, "--continue needs a run directory: give --out DIR");
    Ok(RunDir::begun(&dir)?.then_some(dir))
}

/// Whether nothing is left to do.
pub(crate) fn is_complete(prepared: &Prepared) -> bool {
    let state = quorum_coordinator::run::state_of(&prepared.inputs, prepared.recovery.recovered.clone());
    state.phase() == quorum_scheduler::Phase::Complete
}

/// Starts a watchdog that ends this process if the run's owner task stalls.
pub(crate) fn start_watchdog(run: &Handle, config: &RunConfig, resume_command: &str) -> anyhow::Result<Watchdog> {
    let seconds = config.cluster.stall_seconds;
    let error = format!(
        "the coordinator has been stalled for {seconds} s (cluster.stall_seconds); see the stack traces above. Is the \
         run directory's file system responding? Resume with: {resume_command}"
    );
    Watchdog::start(run.ticks(), seconds, error).context("cannot start the watchdog")
}
