//! Tells the runs of earlier releases from today's, and whether their data may read differently now.

use crate::ledger::{History, Write};
use crate::rundir::LEDGER;
use quorum_core::RunConfig;
use quorum_core::config::{self, sources};
use std::collections::BTreeMap;
use std::path::Path;

/// The ledger's key for the release that a run began or went on with. Releases up to 0.4.0 did not write it.
const RELEASE: &str = "release";
const THIS_RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The version of `data.rules` in 0.4.0.
const LAST_DATA_RULES: i64 = 8;

/// A stored run of any release.
#[derive(Clone, Copy)]
pub struct PastRun<'a> {
    pub dir: &'a Path,
    pub history: &'a History,
    /// The settings that it began with.
    pub config: &'a RunConfig,
}

/// The write that makes a run one of this release.
pub fn mark_release() -> Write {
    Write::Meta { key: RELEASE, value: THIS_RELEASE.to_owned() }
}

pub(super) fn is_of_earlier_release(meta: &BTreeMap<String, String>) -> bool {
    meta.get(RELEASE).is_none_or(|release| release != THIS_RELEASE)
}

/// Whether a run's labels are facts, which no new vote may change. Today's rules might choose others.
pub fn has_fixed_labels(history: &History) -> bool {
    is_of_earlier_release(&history.meta)
}

/// The version of `data.rules` in a stored configuration.
pub(super) fn read_data_rules(settings: &toml::Table) -> i64 {
    let is_past_versions = config::at(settings, "data.render_on_demand").is_some();
    let unnamed = if is_past_versions { LAST_DATA_RULES } else { 1 };
    config::at(settings, "data.rules").and_then(toml::Value::as_integer).unwrap_or(unnamed)
}

/// Whether Quorum, and not the user, may be why the data at `place` gives other rows than the run in `dir` had.
pub(super) fn may_read_differently(dir: &Path, meta: &BTreeMap<String, String>, place: &str) -> bool {
    if !is_of_earlier_release(meta) {
        return false;
    }
    let settings = meta.get("config").and_then(|text| text.parse().ok()).unwrap_or_default();
    read_data_rules(&settings) < LAST_DATA_RULES || is_older_than_ledger(dir, place)
}

fn is_older_than_ledger(dir: &Path, place: &str) -> bool {
    let read_time = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    let Some(written) = read_time(&dir.join(LEDGER)) else { return false };
    let is_older = |place: &String| read_time(sources::strip_split(place)).is_some_and(|time| time <= written);
    sources::split(place).iter().all(is_older)
}
