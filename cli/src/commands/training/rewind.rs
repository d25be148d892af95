//! `quorum rewind`: discards the steps after the newest checkpoint, for when a learner cannot replay them bit for bit.

use crate::runs::runtime::start_single_threaded_runtime;
use crate::runs::stored::read_run;
use anyhow::anyhow;
use quorum_cluster::logging;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::Prepared;
use quorum_store::ledger::{CheckpointRow, History, Ledger, Write};
use quorum_store::rundir::{REPORT, RunDir, checkpoints};
use std::path::Path;

pub(crate) fn run(dir: &Path, older: bool) -> anyhow::Result<()> {
    let runtime = start_single_threaded_runtime()?;
    let (retained, discarded) = runtime.block_on(take_back(dir, older))?;
    drop(runtime);

    let summary = match discarded {
        0 => format!("run {} has no step after its checkpoint of step {retained}: nothing changed", dir.display()),
        _ => format!("run {} is at step {retained} again; {} will be redone", dir.display(), count(discarded, "step")),
    };
    logging::notify(&format!("{summary}\nresume with: quorum resume {}", shell::path(dir)));
    Ok(())
}

/// Rewinds the run in `dir` to its newest checkpoint, the one before it if `older`, or its start if there is none.
/// Returns the numbers of steps retained and discarded. The first discarded step keeps its groups, because the weights
/// that sampled them are still part of the run.
///
/// # Errors
/// Fails if there is no run, a coordinator is running it, the checkpoint is damaged or missing, or the ledger cannot be
/// written.
pub async fn take_back(dir: &Path, older: bool) -> anyhow::Result<(u64, u64)> {
    let run_dir = RunDir::open(dir)?;
    let (history, _) = read_run(dir)?;
    let newest_first = history.checkpoints();
    let kept_checkpoints = if older { newest_first.get(1..).unwrap_or_default() } else { &newest_first[..] };
    if let Some(row) = kept_checkpoints.first() {
        let advice = if older { "" } else { "; put it back, or go to the one before it with --older" };
        checkpoints::verify(&run_dir.checkpoint(&row.name), row)
            .map_err(|fault| anyhow!("checkpoint {} cannot be used: {}{advice}", row.name, fault.reason))?;
    }

    discard_later_steps(&run_dir, &history, kept_checkpoints).await
}

/// Why the weights of a run's last step are lost, if it has trained all its steps.
pub(super) fn find_lost_result(run: &Prepared) -> Option<String> {
    let newest = run.recovery.checkpoints.first().filter(|row| row.steps == run.inputs.config.run.steps)?;
    let fault = checkpoints::verify(&run.dir.checkpoint(&newest.name), newest).err()?;
    (!fault.weights_whole).then(|| format!("the last checkpoint, {}, cannot be used: {}", newest.name, fault.reason))
}

/// Rewinds the run in `dir` to its newest checkpoint that is whole, or to its start. Returns as [`take_back`].
pub(super) async fn take_back_to_whole_checkpoint(dir: &Path) -> anyhow::Result<(u64, u64)> {
    let run_dir = RunDir::open(dir)?;
    let (history, _) = read_run(dir)?;
    let is_damaged = |row: &CheckpointRow| checkpoints::verify(&run_dir.checkpoint(&row.name), row).is_err();
    let kept_checkpoints = Vec::from_iter(history.checkpoints().into_iter().skip_while(is_damaged));
    discard_later_steps(&run_dir, &history, &kept_checkpoints).await
}

/// Discards the steps and checkpoints after the first of `kept_checkpoints`, which are listed newest first.
async fn discard_later_steps(
    run_dir: &RunDir,
    history: &History,
    kept_checkpoints: &[CheckpointRow],
) -> anyhow::Result<(u64, u64)> {
    let retained = kept_checkpoints.first().map_or(0, |row| row.steps);
    let discarded = history.committed() - retained;
    if discarded > 0 {
        // Remove later checkpoints, which would make the ledger look like a stale copy.
        run_dir.remove_unnamed_checkpoints(kept_checkpoints);
        run_dir.remove(REPORT);
        run_dir.rewrite_metrics(history.steps.get(..retained as usize).unwrap_or_default())?;
        let (ledger, _) = Ledger::open(&run_dir.ledger())?;
        ledger.commit(vec![Write::Forget { step: retained, slots: Vec::new() }]).await?;
    }
    Ok((retained, discarded))
}
