//! `quorum rewind`: discards the steps after the newest checkpoint, for when a learner cannot replay them bit for bit.

use crate::runs::stored::read_run;
use anyhow::anyhow;
use quorum_cluster::logging;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_store::ledger::{Ledger, Write};
use quorum_store::rundir::{REPORT, RunDir, checkpoints};
use std::path::Path;

pub(super) fn run(dir: &Path, older: bool) -> anyhow::Result<()> {
    let (retained, gone) =
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(take_back(dir, older))?;
    let done = match gone {
        0 => format!("run {} has no step after its checkpoint of step {retained}: nothing changed", dir.display()),
        _ => format!("run {} is at step {retained} again; {} will be redone", dir.display(), count(gone, "step")),
    };
    logging::notify(&format!(
        "{done}\nresume with: quorum resume {}, and the same device flags as before",
        shell::path(dir)
    ));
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
    let named = history.checkpoints();
    let to = named.get(usize::from(older));
    if let Some(row) = to {
        let way = if older { "" } else { "; put it back, or go to the one before it with --older" };
        checkpoints::verify(&run_dir.checkpoint(&row.name), row)
            .map_err(|fault| anyhow!("checkpoint {} cannot be used: {}{way}", row.name, fault.reason))?;
    }
    let retained = to.map_or(0, |row| row.steps);
    let gone = history.committed() - retained;
    if gone > 0 {
        // Remove later checkpoints, which would make the ledger look like a stale copy.
        run_dir.remove_unnamed_checkpoints(named.get(usize::from(older)..).unwrap_or_default());
        run_dir.remove(REPORT);
        run_dir.rewrite_metrics(history.steps.get(..retained as usize).unwrap_or_default())?;
        Ledger::open(&run_dir.ledger())?.0.commit(vec![Write::Forget { step: retained, slots: Vec::new() }]).await?;
    }
    Ok((retained, gone))
}
