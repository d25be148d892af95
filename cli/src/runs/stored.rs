//! Read-only access to a run directory, without a running coordinator.

use anyhow::ensure;
use quorum_core::RunConfig;
use quorum_preflight::prepare::labelled_run::Reopened;
use quorum_store::ledger::{History, Ledger};
use quorum_store::rundir::{CONFIG, LEDGER, RunDir, follow_start_model};
use quorum_store::settings::LOADER;
use std::path::{Path, PathBuf};

pub(crate) fn is_run(dir: &Path) -> bool {
    dir.join(LEDGER).is_file()
}

/// The runs in a folder that is no run itself, in the order in which they began.
pub(crate) fn list_runs_in(folder: &Path) -> Vec<PathBuf> {
    if folder.join(LEDGER).exists() || folder.join(CONFIG).exists() {
        return Vec::new();
    }
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut runs = Vec::from_iter(entries.map(|entry| entry.path()).filter(|dir| is_run(dir)));
    runs.sort_by_cached_key(|run| (run.metadata().and_then(|metadata| metadata.created()).ok(), run.clone()));
    runs
}

/// Reads a run's ledger history and resolved configuration.
pub(crate) fn read_run(run_dir: &Path) -> anyhow::Result<(History, RunConfig)> {
    ensure!(
        !run_dir.is_file(),
        "{0} holds no run, and there is no {0}.run beside it; give a run directory, an output of `quorum label`, or a \
         workbook that `quorum export` wrote",
        run_dir.display()
    );
    RunDir::check(run_dir)?;
    super::pending::refuse(run_dir)?;
    let ledger = run_dir.join(LEDGER);
    ensure!(ledger.is_file(), "run directory {} holds no run ({LEDGER} is missing)", run_dir.display());
    let history = Ledger::inspect(&ledger)?;
    let mut config = LOADER.load_resolved(&run_dir.join(CONFIG), &[])?;
    follow_start_model(run_dir, &mut config.model.path);
    // The run may come from another machine.
    if config.cache.root().is_some_and(|dir| dir.is_dir()) {
        quorum_data::pages::use_cache(&config.cache);
    }
    Ok((history, quorum_hub::bundled::located(config)))
}

/// Opens a run's pseudo-labels on its present data, which is at `data` if it has moved.
pub(crate) fn reopen_labels(dir: &Path, data: Option<&Path>) -> anyhow::Result<Reopened> {
    let (history, mut config) = read_run(dir)?;
    if let Some(data) = data {
        config.data.train = data.display().to_string();
    }
    Ok(Reopened::open(dir, history, config)?)
}
