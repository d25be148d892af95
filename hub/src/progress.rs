//! The progress of a download: what has arrived, and the line that shows it.

use quorum_cluster::logging;
use quorum_core::text::duration;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Time between two lines where there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Characters of the bar.
const WIDTH: u64 = 20;

/// Shared by the downloads and the loop that watches them.
#[derive(Default)]
pub(super) struct Progress(Mutex<Seen>);

/// What has arrived so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Seen {
    /// Bytes to download; `None` until the hub has listed the files.
    pub total: Option<u64>,
    /// Files listed or fetched: they show that the hub answers, even if they have no bytes.
    pub files: u64,
    /// The end of the latest wait for the rate limit.
    pub paused_until: Option<Instant>,
    /// The files that another process is downloading, each with the time of its last write. Xet may fill a file whose
    /// size no longer changes.
    pub awaited: BTreeMap<String, Option<SystemTime>>,
    /// Bytes of finished files.
    finished: u64,
    /// Bytes of each file that is under way.
    partial: BTreeMap<String, u64>,
}

impl Seen {
    fn bytes(&self) -> u64 {
        self.finished + self.partial.values().sum::<u64>()
    }

    pub fn advance(&mut self, file: &str, bytes: u64) {
        self.partial.insert(file.to_owned(), bytes);
    }

    pub fn finish(&mut self, file: &str, bytes: u64) {
        self.partial.remove(file);
        self.finished += bytes;
        self.files += 1;
    }

    /// "120 of 518 MB".
    pub fn amount(&self) -> String {
        format!("{:.0} of {:.0} MB", self.bytes() as f64 / 1e6, self.total.unwrap_or(0) as f64 / 1e6)
    }

    /// `None` while there is nothing to download.
    fn line(&self, name: &str, seconds: f64) -> Option<String> {
        let filled = self.bytes().saturating_mul(WIDTH).checked_div(self.total?)?;
        let bar: String = (0..WIDTH).map(|i| if i < filled { '#' } else { '-' }).collect();
        let rate = self.bytes() as f64 / seconds;
        let left = self.total?.saturating_sub(self.bytes()) as f64;
        let pace =
            (seconds >= 1.0 && rate > 0.0).then(|| format!(", {:.1} MB/s, {} left", rate / 1e6, duration(left / rate)));
        let action = if self.awaited.is_empty() { "downloading" } else { "waiting for another process's download" };
        Some(format!("{action} [{bar}] {}{}: {name}", self.amount(), pace.unwrap_or_default()))
    }
}

impl Progress {
    pub fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the hub's rate limit to reset. The first of the downloads that wait together says so.
    pub async fn pause(&self, time: Duration) {
        let now = Instant::now();
        let before = self.seen().paused_until;
        self.seen().paused_until = before.max(Some(now + time));
        if before.is_none_or(|until| until <= now) {
            let time = duration(time.as_secs_f64());
            logging::notify(&format!(
                "the hub's rate limit is reached; going on in {time} (HF_TOKEN raises the limit)"
            ));
        }
        tokio::time::sleep(time).await;
    }
}

/// A bar on a terminal, which is removed on drop; elsewhere an occasional line.
#[derive(Default)]
pub(super) struct Bar {
    began: Option<Instant>,
    drawn: bool,
    last_line: Option<Instant>,
    /// A line has said that another process is waited for. It is not held back, since no further one may follow.
    told_of_wait: bool,
}

impl Bar {
    pub fn show(&mut self, name: &str, seen: &Seen) {
        let seconds = self.began.get_or_insert_with(Instant::now).elapsed().as_secs_f64();
        let Some(line) = seen.line(name, seconds) else { return };
        let begins_to_wait = !seen.awaited.is_empty() && !self.told_of_wait;
        self.told_of_wait |= begins_to_wait;
        let terminal = console::Term::stderr();
        if terminal.is_term() && !logging::is_json() {
            logging::foot(&console::truncate_str(&line, usize::from(terminal.size().1).saturating_sub(1), ""));
            self.drawn = true;
        } else if begins_to_wait || self.last_line.is_none_or(|at| at.elapsed() >= LINE_INTERVAL) {
            logging::notify(&line);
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
    fn the_bar_shows_the_share_that_has_arrived() {
        let line = |total| Seen { total, finished: 125_000_000, ..Seen::default() }.line("a/b", 10.0);
        assert_eq!(
            line(Some(500_000_000)).unwrap(),
            "downloading [#####---------------] 125 of 500 MB, 12.5 MB/s, 30 s left: a/b"
        );
        assert_eq!((line(None), line(Some(0))), (None, None));
        let waiting = Seen { total: Some(1), awaited: [("file".into(), None)].into(), ..Seen::default() };
        assert!(waiting.line("a/b", 0.0).unwrap().starts_with("waiting for another process's download [-"));
    }
}
