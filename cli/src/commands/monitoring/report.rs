//! `quorum report`: the dashboard as a self-contained HTML file.

use crate::runs::contents::load_dashboard_source;
use crate::runs::runtime::start_single_threaded_runtime;
use anyhow::Context;
use quorum_coordinator::web::{Source, report_page};
use quorum_output::{Inputs, Output, OutputKind};
use quorum_store::rundir::RunDir;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) fn run(run_dir: &Path, to: Option<&Path>, data: Option<&Path>) -> anyhow::Result<()> {
    let path: PathBuf = to.map_or_else(|| run_dir.join("report.html"), Path::to_path_buf);
    RunDir::check(run_dir)?;
    let data_path = data.map(Path::to_string_lossy).unwrap_or_default();
    let inputs = Inputs::default().run(run_dir).data(&data_path);
    let output = Output::new(&path, &inputs, OutputKind::Report).context("the report (--to FILE)")?;

    let source: Arc<Source> = load_dashboard_source(run_dir, data)?;
    let runtime = start_single_threaded_runtime()?;
    let page = runtime.block_on(report_page(&source))?;
    output.write(&page)?;
    output.announce(&format!("{} ({} KB)", path.display(), page.len() / 1000))
}
