//! `quorum report`: the dashboard as a self-contained HTML file.

use crate::runs::contents::load_dashboard_source;
use anyhow::Context;
use quorum_output::{Inputs, Output};
use quorum_server::web::{Source, report_page};
use quorum_store::rundir::RunDir;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) fn run(run_dir: &Path, to: Option<&Path>, data: Option<&Path>) -> anyhow::Result<()> {
    let path: PathBuf = to.map_or_else(|| run_dir.join("report.html"), Path::to_path_buf);
    RunDir::check(run_dir)?;
    let inputs = Inputs::default().run(run_dir).data(&data.unwrap_or("".as_ref()).to_string_lossy());
    let output = Output::new(&path, &inputs).context("the report (--to FILE)")?;
    let source: Arc<Source> = load_dashboard_source(run_dir, data)?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let page = runtime.block_on(report_page(&source))?;
    output.write(&page)?;
    output.announce(&format!("{} ({} KB)", path.display(), page.len() / 1000))
}
