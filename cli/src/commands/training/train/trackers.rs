//! Starts and ends the experiment trackers of a training run.

use quorum_cluster::member::StopSignals;
use quorum_coordinator::run::RunEnd;
use quorum_preflight::prepare::Prepared;
use quorum_store::record::trackers::{Ending, Trackers};

/// `None` if the run reports to no tracker.
pub(super) fn start_trackers(prepared: &Prepared) -> Option<Trackers> {
    let config = &prepared.inputs.config;
    (!config.run.report_to.is_empty()).then(|| Trackers::start(config, prepared.dir.path(), &prepared.run_id))
}

/// Waits for the trackers to log what remains. After a stop signal they finish by themselves.
pub(super) async fn finish_trackers(trackers: Option<Trackers>, end: &RunEnd) -> anyhow::Result<()> {
    let Some(trackers) = trackers else { return Ok(()) };
    let ending = match end {
        RunEnd::Complete => Ending::Finished,
        RunEnd::Halted(_) | RunEnd::Stopped | RunEnd::Preempted => Ending::Stopped,
        RunEnd::Failed(_) | RunEnd::FailedForGood(_) => Ending::Failed,
    };
    let mut stop = StopSignals::watch()?;
    let (done, finished) = tokio::sync::oneshot::channel();
    // A blocking task would keep the runtime from shutting down.
    std::thread::spawn(move || {
        trackers.finish(ending);
        let _ = done.send(());
    });
    tokio::select! {
        _ = finished => {}
        _ = stop.next() => {}
    }
    Ok(())
}
