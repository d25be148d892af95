//! The request of a run that is still in its trial, and so has no ledger. It lets `quorum resume` go on with the run.

use crate::options::RunOptions;
use anyhow::Context;
use quorum_store::rundir::RunDir;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The trial's folder in the run directory. It is removed once the run has begun.
pub(crate) const WORK: &str = "trial.work";
const REQUEST: &str = "request.json";

#[derive(Serialize, Deserialize)]
struct PendingRun {
    /// The working directory, which the paths in the settings are relative to.
    directory: PathBuf,
    settings: Vec<String>,
    question: Option<String>,
}

pub(crate) fn save(run_dir: &Path, options: &RunOptions) -> anyhow::Result<()> {
    let pending = PendingRun {
        directory: std::env::current_dir()?,
        settings: options.request().set,
        question: options.question.clone(),
    };
    let work = run_dir.join(WORK);
    let json = serde_json::to_vec(&pending)?;
    let write = || {
        std::fs::create_dir_all(&work)?;
        quorum_core::durable::write(&work.join(REQUEST), &json)
    };
    write().with_context(|| format!("cannot write to {}", work.display()))
}

pub(crate) fn is_pending(run_dir: &Path) -> bool {
    run_dir.join(WORK).join(REQUEST).is_file() && !RunDir::begun(run_dir).unwrap_or(true)
}

/// For a command that needs a run that has begun.
pub(crate) fn refuse(run_dir: &Path) -> anyhow::Result<()> {
    let run = quorum_core::shell::path(run_dir);
    anyhow::ensure!(
        !is_pending(run_dir),
        "run {run} has not finished the trial that chooses its settings; if it was interrupted, go on with `quorum \
         resume {run}`"
    );
    Ok(())
}

/// Turns the options that resume a pending run into those that started it, and returns to their working directory.
/// Other options stay as they are.
pub(crate) fn restore(mut options: RunOptions) -> anyhow::Result<RunOptions> {
    let Some(run_dir) = options.resume.take_if(|dir| is_pending(dir)) else { return Ok(options) };
    let run_dir = std::path::absolute(run_dir)?;
    let pending: PendingRun = crate::runs::json::read_json(&run_dir.join(WORK).join(REQUEST))?;
    std::env::set_current_dir(&pending.directory).with_context(|| {
        format!("this run was started in {}; repeat its command with --continue", pending.directory.display())
    })?;

    let mut set = pending.settings;
    set.extend(options.set.iter().cloned());
    set.push(format!("run.dir={}", serde_json::json!(run_dir)));
    Ok(RunOptions { set, question: pending.question, ..options })
}
