//! `quorum resume`: continues an interrupted training run.

use super::train;
use crate::options::RunOptions;
use anyhow::ensure;
use std::path::PathBuf;
use std::process::ExitCode;

pub(crate) fn run(options: RunOptions, run_dir: PathBuf) -> anyhow::Result<ExitCode> {
    ensure!(options.resume.is_none(), "`quorum resume RUN` already names the run: remove --resume");
    train::run(RunOptions { resume: Some(run_dir), go_on: false, ..options })
}
