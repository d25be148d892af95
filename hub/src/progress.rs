//! The progress of a download: what has arrived, and the line that shows it.

use quorum_cluster::logging;
use quorum_core::progress::{ProgressBar, make_style, start_bar, throttle};
use quorum_core::text::duration;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// Time between two lines where there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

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
    bar: Option<ProgressBar>,
    /// Whether it says that another process is waited for.
    is_waiting: bool,
}

impl Bar {
    pub fn show(&mut self, name: &str, seen: &Seen) {
        let Some(total) = seen.total.filter(|total| *total > 0) else { return };
        let is_waiting = !seen.awaited.is_empty();
        // A new bar's first line is not held back.
        self.bar.take_if(|_| is_waiting != self.is_waiting);
        self.is_waiting = is_waiting;
        let action = if is_waiting { "waiting for another process's download" } else { "downloading" };
        let style =
            |pace: &str| make_style(&format!("{action} [{{bar:20}}] {{msg}}{pace}: {{prefix}}")).progress_chars("#-");
        let is_new = self.bar.is_none();
        let bar = self.bar.get_or_insert_with(|| {
            let bar = start_download_bar().with_style(style("")).with_prefix(name.to_owned());
            bar.with_position(seen.bytes()).with_message(seen.amount())
        });
        bar.update(|state| {
            state.set_len(total);
            state.set_pos(seen.bytes());
        });
        bar.set_message(seen.amount());
        // The bytes that came before the bar say nothing about the rate.
        if is_new {
            bar.reset_eta();
            bar.set_style(style(", {megabyte_rate}, {left} left"));
        }
    }
}

fn start_download_bar() -> ProgressBar {
    let terminal = console::Term::stderr();
    if !terminal.is_term() || logging::is_json() {
        return start_bar(throttle(Duration::ZERO, LINE_INTERVAL, logging::notify));
    }
    start_bar(move |line| {
        logging::foot(&console::truncate_str(line, usize::from(terminal.size().1).saturating_sub(1), ""))
    })
}

impl Drop for Bar {
    fn drop(&mut self) {
        if self.bar.take().is_some() {
            logging::flush();
        }
    }
}
