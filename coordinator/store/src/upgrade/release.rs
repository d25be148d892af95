//! Tells the runs of earlier releases from today's, and whether their data may read differently now.

use crate::ledger::{History, Write};
use crate::rundir::LEDGER;
use crate::settings::{LAST_DATA_RULES, read_data_rules};
use quorum_core::RunConfig;
use quorum_core::config::{self, sources};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// The ledger's key for the release that a run began or went on with. Releases up to 0.4.0 did not write it.
const RELEASE: &str = "release";
const THIS_RELEASE: &str = env!("CARGO_PKG_VERSION");

/// A run and its data that are restored from a copy get their times in any order, but within this span.
const COPYING: Duration = Duration::from_secs(10);

/// A stored run of any release.
#[derive(Clone, Copy)]
pub struct PastRun<'a> {
    pub dir: &'a Path,
    pub history: &'a History,
    /// The settings that it began with.
    pub config: &'a RunConfig,
}

impl PastRun<'_> {
    pub(super) fn read_file_times(&self) -> FileTimes {
        FileTimes::new(self.dir, &self.history.meta)
    }
}

/// The write that makes a run one of this release.
pub fn mark_release() -> Write {
    Write::Meta { key: RELEASE, value: THIS_RELEASE.to_owned() }
}

/// Whether the run with this metadata has not yet been trained by this release.
pub fn is_of_earlier_release(meta: &BTreeMap<String, String>) -> bool {
    meta.get(RELEASE).is_none_or(|release| release != THIS_RELEASE)
}

/// A stored value of a key that no longer exists.
fn read_retired_switch(meta: &BTreeMap<String, String>, key: &str) -> Option<bool> {
    config::at(&meta.get("config")?.parse().ok()?, key)?.as_bool()
}

/// Whether the run's data was read by other rules than today's, so that the same files may give other rows.
pub fn has_other_data_rules(meta: &BTreeMap<String, String>) -> bool {
    let had_no_lists = read_retired_switch(meta, "data.answer_lists") == Some(false);
    !meta.contains_key(RELEASE) || had_no_lists && is_of_earlier_release(meta)
}

/// Whether the run took its rows in another order than today's, or rounded its gradients differently.
pub(super) fn has_other_training_rules(meta: &BTreeMap<String, String>) -> bool {
    let is_before_0_5 = !meta.contains_key(RELEASE);
    read_retired_switch(meta, "rollout.repeats").unwrap_or(is_before_0_5)
        || !read_retired_switch(meta, "learner.share_prefixes").unwrap_or(!is_before_0_5)
}

/// Whether a run's labels are facts, which no new vote may change. Today's rules might choose others.
pub fn has_fixed_labels(history: &History) -> bool {
    is_of_earlier_release(&history.meta)
}

/// What the times of files say about who changed a run's rows: the user, or a newer release.
pub(super) struct FileTimes {
    /// A file that was saved later has been changed by the user. `None` for a run with today's rules.
    deadline: Option<SystemTime>,
    /// Whether the run had other rules and has been copied elsewhere, which may have renewed all times.
    is_unknown: bool,
}

impl FileTimes {
    pub fn new(dir: &Path, meta: &BTreeMap<String, String>) -> Self {
        let settings = meta.get("config").and_then(|text| text.parse().ok()).unwrap_or_default();
        let has_other_rules = read_data_rules(&settings) < LAST_DATA_RULES;
        let first_dir = config::at(&settings, "run.dir").and_then(toml::Value::as_str).unwrap_or_default();
        let has_moved = Path::new(first_dir).canonicalize().ok() != dir.canonicalize().ok();
        let leeway = if has_other_rules { COPYING } else { Duration::ZERO };
        // Every command that writes to the ledger renews its other times.
        let began = dir.join(LEDGER).metadata().and_then(|ledger| ledger.created().or_else(|_| ledger.modified()));
        let written = began.ok().filter(|_| has_other_data_rules(meta));
        Self { deadline: written.map(|time| time + leeway), is_unknown: has_other_rules && has_moved }
    }

    /// Whether the file or folder is as an earlier release last saw it.
    pub fn is_unchanged(&self, path: &Path) -> bool {
        read_time(path).zip(self.deadline).is_some_and(|(saved, deadline)| saved <= deadline)
    }

    /// The same for each place in the value of a key such as `data.train`.
    pub fn are_unchanged(&self, places: &str) -> bool {
        sources::split(places).iter().all(|place| self.is_unchanged(sources::strip_split(place)))
    }

    pub fn may_be_unchanged(&self, path: &Path) -> bool {
        self.is_unknown || self.is_unchanged(path)
    }

    /// Whether a newer release, and not the user, may be why these places give other rows than the run had.
    pub fn may_read_differently(&self, places: &str) -> bool {
        self.is_unknown || self.are_unchanged(places)
    }
}

fn read_time(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|file| file.modified()).ok()
}

/// Whether two questions may be readings of one text. Those differ in spaces, or in what stands before or after it.
pub(super) fn may_be_same_question(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|question| question.replace(char::is_whitespace, ""));
    one.contains(&other) || other.contains(&one)
}
