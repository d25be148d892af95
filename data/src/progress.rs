//! Progress of reading, for data that takes more than a second.

use std::cell::Cell;
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const FIRST: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);

static REPORT: OnceLock<fn(&str)> = OnceLock::new();

/// Sends this process's progress lines to `report`. Without it there are none. Only the first call counts.
pub fn report_to(report: fn(&str)) {
    REPORT.get_or_init(|| report);
}

pub(crate) struct Progress {
    what: String,
    rows: Cell<u64>,
    due: Cell<Instant>,
}

impl Progress {
    pub fn new(verb: &str, path: &Path) -> Self {
        Self { what: format!("{verb} {}", path.display()), rows: Cell::new(0), due: Cell::new(Instant::now() + FIRST) }
    }

    /// Counts a row.
    pub fn tick(&self) {
        if let Some((report, line)) = REPORT.get().zip(self.line(Instant::now())) {
            report(&line);
        }
    }

    /// Uncounts rows that will be read again.
    pub fn take_back(&self, rows: usize) {
        self.rows.update(|all| all.saturating_sub(rows as u64));
    }

    fn line(&self, now: Instant) -> Option<String> {
        self.rows.update(|rows| rows + 1);
        (now >= self.due.get()).then(|| {
            self.due.set(now + INTERVAL);
            format!("{}: {} so far", self.what, quorum_core::text::count(self.rows.get(), "row"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_comes_after_a_second() {
        let progress = Progress::new("reading", Path::new("a.csv"));
        let start = progress.due.get() - FIRST;
        let lines = [0, 1, 2, 6].map(|seconds| progress.line(start + Duration::from_secs(seconds)).unwrap_or_default());
        assert_eq!(lines, ["", "reading a.csv: 2 rows so far", "", "reading a.csv: 4 rows so far"]);
    }
}
