//! Progress of reading, for data that takes more than a second.

use quorum_core::text::{count, progress, row_rate};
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
    /// The number of rows, if it is known beforehand.
    all: Option<u64>,
    began: Instant,
    due: Cell<Instant>,
}

impl Progress {
    pub fn new(verb: &str, path: &Path) -> Self {
        let what = format!("{verb} {}", path.display());
        let began = Instant::now();
        Self { what, rows: Cell::new(0), all: None, began, due: Cell::new(began + FIRST) }
    }

    /// Lets it tell the time left.
    pub fn with_total(self, all: Option<usize>) -> Self {
        Self { all: all.map(|all| all as u64), ..self }
    }

    /// Counts a row.
    pub fn tick(&self) {
        if let Some((report, line)) = REPORT.get().zip(self.line(Instant::now())) {
            report(&line);
        }
    }

    /// Counts several rows that were read together.
    pub fn tick_batch(&self, rows: usize) {
        self.rows.update(|all| all + rows.saturating_sub(1) as u64);
        self.tick();
    }

    /// Uncounts rows that will be read again.
    pub fn take_back(&self, rows: usize) {
        self.rows.update(|all| all.saturating_sub(rows as u64));
    }

    fn line(&self, now: Instant) -> Option<String> {
        self.rows.update(|rows| rows + 1);
        (now >= self.due.get()).then(|| {
            self.due.set(now + INTERVAL);
            let rows = self.rows.get();
            let seconds = (now - self.began).as_secs_f64();
            let streamed = || format!("{} so far, {}", count(rows, "row"), row_rate(rows as f64, seconds));
            format!("{}: {}", self.what, self.all.map_or_else(streamed, |all| progress(rows, all, seconds)))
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
        assert_eq!(
            lines,
            ["", "reading a.csv: 2 rows so far, 2.0 rows/s", "", "reading a.csv: 4 rows so far, 40 rows/min"]
        );
        let known = progress.with_total(Some(15)).line(start + Duration::from_secs(20));
        assert_eq!(known.unwrap(), "reading a.csv: 5 of 15, 40 s left, 15 rows/min");
    }
}
