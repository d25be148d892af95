//! Line output on stdout, such as `--progress json` events and a run's final report.

use quorum_cluster::outlet::Outlet;
use quorum_core::text;
use quorum_store::record::Event;
use quorum_store::record::text::json_line;
use std::sync::LazyLock;

static STDOUT: LazyLock<Outlet> = LazyLock::new(|| Outlet::new(std::io::stdout(), format_dropped_lines_note));

/// Prints a line on stdout, with control characters escaped.
pub fn print(text: &str) {
    STDOUT.line(&quorum_cluster::foreign::inert(text));
}

/// Waits briefly for all lines to be written. Called before the process exits.
pub fn flush() {
    STDOUT.flush();
}

fn format_dropped_lines_note(lines: u64) -> String {
    let note = Event::Note(format!("{} dropped here: the output was not being read", text::count(lines, "line")));
    json_line(&note).unwrap_or_default().to_string()
}
