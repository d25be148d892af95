//! An earlier run at rest, and which rows of the present data its answers and labels are about.

mod voters;

pub use quorum_store::record::row_keys::{RowIndex, RowKey};
pub use voters::{ModelFiles, VoterKey};

use crate::labels_table::Table;
use crate::paths::file_beside;
use quorum_core::{RunConfig, TaskKind, shell};
use quorum_data::{Dataset, without_images};
use quorum_store::ledger::{History, Ledger, POOLED, Write};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::{LEDGER, RunDir, is_untouched, reviewed};
use quorum_store::settings::LOADER;
use quorum_store::upgrade::{self, Alias, KnownRows, PastRun};
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// Teacher answers by row.
pub type Answers = BTreeMap<u64, TeacherAnswer>;

pub struct StoredRun {
    pub dir: PathBuf,
    pub history: History,
    /// The settings that it began with.
    pub config: RunConfig,
    pub rows: RowIndex,
    /// Whether the content of its rows is certain, and not only their names.
    pub is_exact: bool,
    /// The present row of each content that reads differently now.
    pub aliases: Vec<Alias>,
}

impl StoredRun {
    /// Opens the run in `dir`, and finds its rows among those of `inputs`.
    ///
    /// # Errors
    /// There is no run, or its ledger cannot be read.
    pub fn open(dir: &Path, inputs: &RunInputs) -> Result<Self, PrepareError> {
        RunDir::check(dir)?;
        let mut run = Self::from_history(dir, Ledger::inspect(&dir.join(LEDGER))?, inputs.train())?;
        run.find_aliases(&inputs.config, inputs.train());
        Ok(run)
    }

    /// Opens a run with the `data` of its own `config`, which gets any of its rows that Quorum no longer reads.
    ///
    /// # Errors
    /// Its ledger cannot be read.
    pub fn on_own_data(
        dir: &Path,
        history: History,
        config: &RunConfig,
        data: &mut Dataset,
    ) -> Result<Self, PrepareError> {
        let mut run = Self::from_history(dir, history, data)?;
        upgrade::add_unread_rows(&run.to_past(), &run.rows, data);
        run.find_aliases(config, data);
        Ok(run)
    }

    fn from_history(dir: &Path, history: History, data: &Dataset) -> Result<Self, PrepareError> {
        let no_run = || PrepareError::Unfit(format!("{} holds no run", shell::path(dir)));
        let config = LOADER.parse_resolved(history.meta.get("config").ok_or_else(no_run)?, "its ledger")?;
        let past = PastRun { dir, history: &history, config: &config };
        let KnownRows { keys, is_exact } = past.read_row_keys(data, || list_written_rows(dir))?;
        Ok(Self { dir: dir.into(), history, config, rows: RowIndex::new(keys), is_exact, aliases: Vec::new() })
    }

    fn to_past(&self) -> PastRun<'_> {
        PastRun { dir: &self.dir, history: &self.history, config: &self.config }
    }

    fn find_aliases(&mut self, config: &RunConfig, data: &Dataset) {
        self.aliases = upgrade::match_labelled_rows(&self.to_past(), &self.rows, config, data);
        for alias in &self.aliases {
            self.rows.add_alias(&alias.now.item, alias.then.row);
        }
    }

    /// Indexes the rows of `data`, also by the content that they had for this run.
    ///
    /// # Errors
    /// Its ledger is damaged.
    pub fn index_present_rows(&self, data: &Dataset) -> Result<RowIndex, PrepareError> {
        let mut rows = RowIndex::with_wordings(data, &self.wordings()?);
        self.add_aliases_to(&mut rows);
        Ok(rows)
    }

    pub(crate) fn add_aliases_to(&self, present: &mut RowIndex) {
        for alias in &self.aliases {
            present.add_alias(&alias.then.item, alias.now.row);
        }
    }

    /// Stores the keys of its rows, if its ledger lacks them, so that later changes to its data cost only the rows that
    /// they touch.
    ///
    /// # Errors
    /// The run directory cannot be written.
    pub fn keep_row_keys(&self) -> Result<(), PrepareError> {
        Ok(self.to_past().keep_row_keys(&self.rows, self.is_exact)?)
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
        is_untouched(&self.dir, path)
    }
}

/// The lines of the labels' file beside a run, each with the names that it gives its row.
fn list_written_rows(dir: &Path) -> Vec<RowKey> {
    let Some(table) = file_beside(dir).and_then(|file| Table::read(&file, None).ok()) else { return Vec::new() };
    let read_line = |line| {
        let question = without_images(&table.get(line, "question").unwrap_or_default());
        let row = table.row_number(line)?;
        Some(RowKey { row, id: table.get(line, "id"), image: table.get(line, "image"), question, ..RowKey::default() })
    };
    (0..table.len()).filter_map(read_line).collect()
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
