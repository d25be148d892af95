//! Runs that nobody drives, as sub-commands read them.

use crate::ledger::{History, Ledger};
use crate::rundir::{CONFIG, LEDGER, RunDir};
use anyhow::ensure;
use quorum_core::RunConfig;
use std::path::Path;

/// What a run directory says of itself, without driving it.
pub(super) fn opened(run_dir: &Path) -> anyhow::Result<(History, RunConfig)> {
    RunDir::check(run_dir)?;
    let ledger = run_dir.join(LEDGER);
    ensure!(ledger.is_file(), "run directory {} holds no run ({LEDGER} is missing)", run_dir.display());
    let history = Ledger::inspect(&ledger)?;
    Ok((history, crate::bundled::located(quorum_core::config::load_resolved(&run_dir.join(CONFIG), &[])?)))
}
