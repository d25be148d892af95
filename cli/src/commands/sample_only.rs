//! A sample-only run from start to end: the coordinator and rollout workers, without a learner.
//! Other commands start it through `subrun`.

use crate::options::RunOptions;
use crate::runs::active::start_run;
use crate::runs::lifecycle::{find_run_to_continue, is_complete, start_watchdog};
use crate::runs::runtime::block_on;
use crate::show::{Progress, Style};
use anyhow::{Context, bail};
use quorum_cluster::foreign;
use quorum_cluster::member::StopSignals;
use quorum_coordinator::run::RunEnd;
use quorum_coordinator::service::bind;
use quorum_coordinator::{launcher, trace};
use quorum_preflight::prepare::{Prepared, configuration, prepare_as};
use quorum_store::ledger::Ledger;
use quorum_store::rundir::ENDPOINTS;
use quorum_votes::program::last_line;
use quorum_votes::sample_only::SampleOnly;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Minimum default lease deadline. The normal default scales with generated tokens, but short answers spend their time
/// on the images.
const MIN_LEASE_SECONDS: f64 = 3600.0;

pub(super) fn run(
    options: &RunOptions,
    kind: SampleOnly,
    within: Option<PathBuf>,
    is_other_model: bool,
) -> anyhow::Result<()> {
    let mut request = options.request();
    request.resume = find_run_to_continue(&request)?;
    let mut config = configuration(&request)?;
    if config.cluster.lease_seconds <= 0.0 {
        config.cluster.lease_seconds = config.lease_seconds().max(MIN_LEASE_SECONDS);
    }
    options.check_engines(&config)?;
    launcher::check_workers(options.workers, &options.devices())?;

    block_on(async {
        let mut prepared = prepare_as(Some(kind), &request, config).await?;
        let inputs = Arc::get_mut(&mut prepared.inputs).context("the run is in use before it began")?;
        inputs.within = within;
        inputs.is_other_model = is_other_model;
        let inputs = prepared.inputs.clone();
        let dir = prepared.dir.clone();
        let tasks_per_question = kind.task_kinds().len().max(1);
        let answered = prepared.recovery.recovered.done.len() / tasks_per_question;
        if answered > 0 {
            prepared.notes.push(format!("resuming: {answered} already answered"));
        }

        if !is_complete(&prepared) {
            drive(options, prepared).await?;
        }
        if kind.keeps_responses() && !kind.votes() {
            crate::answers::rows::save(&inputs, &Ledger::inspect(&dir.ledger())?, &dir)?;
        }
        Ok(())
    })
}

async fn drive(options: &RunOptions, prepared: Prepared) -> anyhow::Result<()> {
    let inputs = prepared.inputs.clone();
    let dir = prepared.dir.clone();
    let mut stop = StopSignals::watch()?;
    // JSON progress would go to stdout, which is for the command's result.
    let style = match options.progress.resolved() {
        Style::Json => Style::Plain,
        style => style,
    };
    let progress = Arc::new(Progress::new(style));
    let sockets = bind(&inputs.config.cluster)?;
    let (_ledger, active_run) =
        start_run(options, &trace::TraceOptions::default(), prepared, sockets, progress.clone(), None)?;
    let _watchdog = start_watchdog(&active_run.handle, &inputs.config, "the same command")?;

    tokio::select! {
        _ = active_run.handle.ended() => {}
        _ = stop.next() => active_run.handle.stop(RunEnd::Stopped).await,
    }
    let end = active_run.handle.ended().await;

    active_run.end(&end).await;
    dir.remove(ENDPOINTS);
    // Remove the parent's endpoints file too, so that members wait for the next run's address.
    if let Some(parent_dir) = &inputs.within {
        let _ = std::fs::remove_file(parent_dir.join(ENDPOINTS));
    }
    progress.close();

    match end {
        RunEnd::Complete => Ok(()),
        RunEnd::Failed(reason) | RunEnd::FailedForGood(reason) | RunEnd::Halted(reason) => {
            bail!("{reason}{}", quote_last_log_lines(&dir.logs(), &reason))
        }
        RunEnd::Stopped | RunEnd::Preempted => bail!("stopped before all rows were answered"),
    }
}

/// The last line of each log, for the error message, because the logs are deleted with their directory.
/// Lines that repeat the `reason` are left out.
fn quote_last_log_lines(logs: &Path, reason: &str) -> String {
    let Ok(entries) = std::fs::read_dir(logs) else { return String::new() };
    let mut files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    files.sort();

    let mut quotes = String::new();
    for file in &files {
        let line = last_line(file);
        if line.is_empty() || line.contains(reason) {
            continue;
        }
        let Some(name) = file.file_name() else { continue };
        let message = foreign::printable(line.trim_start_matches("error: "), 300);
        quotes += &format!("; {}: {message}", name.to_string_lossy());
    }
    quotes
}
