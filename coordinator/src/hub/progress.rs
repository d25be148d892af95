//! The progress of a download: what has arrived, and the line that shows it.

use hf_hub::progress::{DownloadEvent, ProgressEvent, ProgressHandler};
use quorum_cluster::logging;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Time between two lines where there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Characters of the bar.
const WIDTH: u64 = 20;

/// Collects the client's events.
#[derive(Default)]
pub(super) struct Arrived(Mutex<Seen>);

/// What has arrived so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Seen {
    /// Bytes to download; `None` until the hub has listed the files.
    pub total: Option<u64>,
    files: BTreeMap<String, u64>,
    /// Bytes of files that come in chunks, which the client does not tell apart.
    chunks: u64,
}

impl Seen {
    fn bytes(&self) -> u64 {
        self.files.values().sum::<u64>().max(self.chunks)
    }

    /// "120 of 518 MB".
    pub fn amount(&self) -> String {
        format!("{:.0} of {:.0} MB", self.bytes() as f64 / 1e6, self.total.unwrap_or(0) as f64 / 1e6)
    }

    /// `None` while there is nothing to download.
    fn line(&self, name: &str) -> Option<String> {
        let filled = self.bytes().saturating_mul(WIDTH).checked_div(self.total?)?;
        let bar: String = (0..WIDTH).map(|i| if i < filled { '#' } else { '-' }).collect();
        Some(format!("downloading [{bar}] {} {name}", self.amount()))
    }
}

impl Arrived {
    pub fn seen(&self) -> Seen {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ProgressHandler for Arrived {
    fn on_progress(&self, event: &ProgressEvent) {
        let ProgressEvent::Download(event) = event else { return };
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match event {
            // The client announces the whole snapshot, and then each file again.
            DownloadEvent::Start { total_bytes, .. } => seen.total = seen.total.max(Some(*total_bytes)),
            DownloadEvent::Progress { files } => {
                seen.files.extend(files.iter().map(|file| (file.filename.clone(), file.bytes_completed)));
            }
            DownloadEvent::AggregateProgress { bytes_completed, .. } => seen.chunks = *bytes_completed,
            DownloadEvent::Complete => {}
        }
    }
}

/// A bar on a terminal, which is removed on drop; elsewhere an occasional line.
#[derive(Default)]
pub(super) struct Bar {
    drawn: bool,
    last_line: Option<Instant>,
}

impl Bar {
    pub fn show(&mut self, name: &str, seen: &Seen) {
        let Some(line) = seen.line(name) else { return };
        let terminal = console::Term::stderr();
        if terminal.is_term() && !logging::is_json() {
            logging::foot(&console::truncate_str(&line, usize::from(terminal.size().1).saturating_sub(1), ""));
            self.drawn = true;
        } else if self.last_line.is_none_or(|at| at.elapsed() >= LINE_INTERVAL) {
            logging::tell(&line);
            self.last_line = Some(Instant::now());
        }
    }
}

impl Drop for Bar {
    fn drop(&mut self) {
        if self.drawn {
            logging::foot("");
            logging::flush();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_one_file_does_not_replace_the_total() {
        let arrived = Arrived::default();
        for (total_files, total_bytes) in [(2, 500), (1, 3)] {
            arrived.on_progress(&ProgressEvent::Download(DownloadEvent::Start { total_files, total_bytes }));
        }
        assert_eq!(arrived.seen().total, Some(500));
    }

    #[test]
    fn the_bar_shows_the_share_that_has_arrived() {
        let line = |total| Seen { total, chunks: 125_000_000, ..Seen::default() }.line("a/b");
        assert_eq!(line(Some(500_000_000)).unwrap(), "downloading [#####---------------] 125 of 500 MB a/b");
        assert_eq!((line(None), line(Some(0))), (None, None));
    }
}
