//! Lines on stdout: those of `--progress json`, and the last words of a run.

use quorum_cluster::outlet::Outlet;
use quorum_core::words;
use quorum_store::record::Event;
use quorum_store::record::words::json_line;
use std::sync::LazyLock;

static STDOUT: LazyLock<Outlet> = LazyLock::new(|| Outlet::new(std::io::stdout(), missed));

/// A line on stdout.
pub fn say(text: &str) {
    STDOUT.line(&quorum_cluster::foreign::inert(text));
}

/// Waits for a moment until all lines are written; for the end of the process.
pub fn flush() {
    STDOUT.flush();
}

fn missed(lines: u64) -> String {
    let note = Event::Note(format!("{} dropped here: the output was not being read", words::count(lines, "line")));
    json_line(&note).unwrap_or_default().to_string()
}
