//! An earlier run at rest, and which rows of the present data its answers and labels are about.

mod recovered;
mod rows;
mod voters;

pub use rows::{RowIndex, RowKey};
pub use voters::{ModelFiles, VoterKey};

use super::error::PrepareError;
use quorum_core::{RunConfig, TaskKind, shell};
use quorum_data::Dataset;
use quorum_store::ledger::{History, Ledger, POOLED, ROW_KEYS, Write};
use quorum_store::rundir::{LEDGER, RunDir, reviewed};
use quorum_store::upgrade::LOADER;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Teacher answers by row.
pub type Answers = BTreeMap<u64, TeacherAnswer>;

pub struct StoredRun {
    pub dir: PathBuf,
    pub history: History,
    /// The settings that it began with.
    pub config: RunConfig,
    pub rows: RowIndex,
    /// Whether the content of its rows is certain. An older run whose data has changed knows them only by name.
    pub is_exact: bool,
}

impl StoredRun {
    /// Opens the run in `dir`. The present `data` helps to identify the rows of an older run.
    ///
    /// # Errors
    /// There is no run, or its ledger cannot be read.
    pub fn open(dir: &Path, data: &Dataset) -> Result<Self, PrepareError> {
        RunDir::check(dir)?;
        Self::from_history(dir, Ledger::inspect(&dir.join(LEDGER))?, data)
    }

    pub fn from_history(dir: &Path, history: History, data: &Dataset) -> Result<Self, PrepareError> {
        let no_run = || PrepareError::Unfit(format!("{} holds no run", shell::path(dir)));
        let config = LOADER.parse_resolved(history.meta.get("config").ok_or_else(no_run)?, "its ledger")?;
        let mut run = Self { dir: dir.into(), history, config, rows: RowIndex::default(), is_exact: true };
        match run.json(ROW_KEYS)? {
            Some(keys) => run.rows = RowIndex::new(keys),
            None => run.recover_rows(data)?,
        }
        Ok(run)
    }

    pub(super) fn json<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, PrepareError> {
        Ok(self.history.json(&self.dir.join(LEDGER), key)?)
    }

    /// For each row of `data` that this run had too, the number that it had here.
    pub fn shared_rows(&self, data: &Dataset) -> BTreeMap<u64, u64> {
        RowKey::list(data).iter().filter_map(|now| Some((now.row, self.rows.find(now)?.row))).collect()
    }

    fn pseudo_label_purpose(&self) -> &'static str {
        if self.config.pools() { POOLED } else { TaskKind::Teach.name() }
    }

    /// The version of the teacher that gave its newest pseudo-labels.
    pub fn newest_teacher(&self) -> Option<u64> {
        let purpose = self.pseudo_label_purpose();
        self.history.evals.iter().filter(|row| row.purpose == purpose).map(|row| row.version).max()
    }

    /// That teacher's own answers, with the voters' whole ballots.
    ///
    /// # Errors
    /// The ledger is damaged.
    pub fn answered(&self) -> Result<Answers, PrepareError> {
        self.answers(TaskKind::Teach.name())
    }

    /// Its newest pseudo-labels.
    pub fn pooled(&self) -> Result<Answers, PrepareError> {
        self.answers(self.pseudo_label_purpose())
    }

    fn answers(&self, purpose: &str) -> Result<Answers, PrepareError> {
        let version = self.newest_teacher().unwrap_or(0);
        let rows = self.history.evals.iter().filter(|row| row.version == version && row.purpose == purpose);
        rows.map(|row| Ok((row.row, row.read()?))).collect()
    }

    /// Whether nobody has written, renamed or replaced `path` since the ledger was written.
    pub(super) fn is_untouched(&self, path: &Path) -> bool {
        let Ok(written) = self.dir.join(LEDGER).metadata().and_then(|ledger| ledger.modified()) else { return false };
        // Unlike the time of modification, that of the last change of status cannot be set back by a copy.
        let changed = |file: std::fs::Metadata| {
            UNIX_EPOCH + Duration::new(file.ctime().unsigned_abs(), file.ctime_nsec().try_into().unwrap_or(0))
        };
        [path.metadata(), path.symlink_metadata()].into_iter().all(|file| file.is_ok_and(|f| changed(f) <= written))
    }
}

/// When a file was saved, as a label's time. It is never in the future.
pub(super) fn saved_at(path: &Path) -> u64 {
    /// The clock of a file system lags by up to a tick.
    const TICK: Duration = Duration::from_millis(10);
    let now = SystemTime::now();
    let modified = path.metadata().ok().filter(|file| file.is_file()).and_then(|file| file.modified().ok());
    reviewed::microseconds(modified.map_or(now, |time| (time + TICK).min(now)))
}

/// The write that stores `value` as JSON under a meta key.
///
/// # Errors
/// It cannot be written as JSON.
pub fn json_write(key: &'static str, value: &impl Serialize) -> Result<Write, PrepareError> {
    let value = serde_json::to_string(value).map_err(|error| PrepareError::Unfit(error.to_string()))?;
    Ok(Write::Meta { key, value })
}
