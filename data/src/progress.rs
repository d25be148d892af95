//! Progress of reading, for data that takes more than a second.

use quorum_core::progress::{ProgressBar, make_style, start_bar, throttle};
use std::path::Path;
use std::sync::OnceLock;
use std::time::Duration;

const FIRST: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);

static REPORT: OnceLock<fn(&str)> = OnceLock::new();

/// Sends this process's progress lines to `report`. Without it there are none. Only the first call counts.
pub fn report_to(report: fn(&str)) {
    REPORT.get_or_init(|| report);
}

/// A bar that counts the rows of `path`. It tells the time left if their number is known.
pub(crate) fn count_rows(verb: &str, path: &Path, rows: Option<usize>) -> ProgressBar {
    let Some(&report) = REPORT.get() else { return ProgressBar::hidden() };
    let bar = start_bar(throttle(FIRST, INTERVAL, report)).with_prefix(format!("{verb} {}", path.display()));
    let Some(rows) = rows else { return bar.with_style(make_style("{prefix}: {pos} rows so far, {row_rate}")) };
    bar.set_length(rows as u64);
    bar.with_style(make_style("{prefix}: {pos} of {len}, {left} left, {row_rate}"))
}
