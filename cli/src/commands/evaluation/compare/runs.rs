//! `quorum compare A B`: two runs, by what they have stored.

use super::CompareOptions;
use crate::runs::contents::load_dashboard_source;
use crate::runs::runtime::block_on;
use crate::show::runs::format_two_runs;
use quorum_coordinator::web::compare_runs;
use std::path::Path;

pub(crate) fn run(options: &CompareOptions, second: &Path) -> anyhow::Result<()> {
    let sources = [load_dashboard_source(&options.run_dir, None)?, load_dashboard_source(second, None)?];
    let compared = block_on(async { Ok(compare_runs(&sources).await?) })?;
    let text = if options.json { serde_json::to_string_pretty(&compared)? + "\n" } else { format_two_runs(&compared) };
    quorum_output::print::show(&text)
}
