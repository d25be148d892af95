//! `coordinator rewind`: takes back the steps behind the newest checkpoint, where a learner cannot replay them to the same bits.

use super::at_rest::opened;
use anyhow::anyhow;
use quorum_cluster::logging;
use quorum_core::shell;
use quorum_core::words::count;
use quorum_store::ledger::{Ledger, Write};
use quorum_store::rundir::{REPORT, RunDir, checkpoints};
use std::path::Path;

pub(super) fn rewind(dir: &Path, older: bool) -> anyhow::Result<()> {
    let (kept, gone) =
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(take_back(dir, older))?;
    let done = match gone {
        0 => format!("run {} has no step after its checkpoint of step {kept}: nothing changed", dir.display()),
        _ => format!("run {} is at step {kept} again; {} will be redone", dir.display(), count(gone, "step")),
    };
    logging::tell(&format!(
        "{done}\nresume with: coordinator resume {}, and the same device flags as before",
        shell::path(dir)
    ));
    Ok(())
}

/// Makes the run in `dir` end with its newest checkpoint or the `older` one before it; without such, at its start. Returns the steps that stay and those that went. The groups of the
/// first that went stay: they were sampled by weights that are still the run's.
///
/// # Errors
/// There is no run, a coordinator drives it, that checkpoint is damaged or gone, or its ledger cannot be written.
pub async fn take_back(dir: &Path, older: bool) -> anyhow::Result<(u64, u64)> {
    let place = RunDir::open(dir)?;
    let (history, _) = opened(dir)?;
    let named = history.checkpoints();
    let to = named.get(usize::from(older));
    if let Some(row) = to {
        let way = if older { "" } else { "; put it back, or go to the one before it with --older" };
        checkpoints::verify(&place.checkpoint(&row.name), row)
            .map_err(|fault| anyhow!("checkpoint {} cannot be used: {}{way}", row.name, fault.reason))?;
    }
    let kept = to.map_or(0, |row| row.steps);
    let gone = history.committed() - kept;
    if gone > 0 {
        // Later ones would be taken for a sign that the ledger is an old copy.
        place.remove_unnamed_checkpoints(named.get(usize::from(older)..).unwrap_or_default());
        place.remove(REPORT);
        place.rewrite_metrics(history.steps.get(..kept as usize).unwrap_or_default())?;
        Ledger::open(&place.ledger())?.0.commit(vec![Write::Forget { step: kept, slots: Vec::new() }]).await?;
    }
    Ok((kept, gone))
}
