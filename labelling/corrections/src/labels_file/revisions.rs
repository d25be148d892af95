//! What each revision of a labels' file held when it was written. Only a cell that differs from that is a person's.

use crate::history::{CellHistory, CellReading};
use crate::labels_table::cells::Cells;
use crate::stored_run::{RowIndex, RowKey, StoredRun};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_votes::teacher_answer::FinalLabel;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// In the run directory. Without it, the ledger has the only revision.
pub const REVISIONS: &str = "revisions.json";
/// The first revision is kept, and this many of the newest.
const KEPT: usize = 32;

#[derive(PartialEq, Deserialize)]
#[serde(from = "StoredRevision")]
pub(super) struct Revision {
    pub credit: String,
    /// By index in [`Revisions::rows`].
    pub cells: BTreeMap<usize, CellHistory<Cells>>,
}

/// A revision as [`REVISIONS`] holds it. Few cells are ever edited, so their readings stand apart.
#[derive(Deserialize)]
struct StoredRevision {
    credit: String,
    cells: BTreeMap<usize, Cells>,
    /// The text that was read last from each edited cell.
    taken: BTreeMap<usize, String>,
}

impl From<StoredRevision> for Revision {
    fn from(mut stored: StoredRevision) -> Self {
        let mut cells = BTreeMap::new();
        for (row, written) in stored.cells {
            let mut history = CellHistory::new(written);
            if let Some(text) = stored.taken.remove(&row) {
                history.record(CellReading::from_text(text));
            }
            cells.insert(row, history);
        }
        Self { credit: stored.credit, cells }
    }
}

/// Writes a [`StoredRevision`] without copying the cells.
impl Serialize for Revision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let written = BTreeMap::from_iter(self.cells.iter().map(|(row, history)| (row, &history.written)));
        let taken = self.cells.iter().filter_map(|(row, history)| Some((row, &history.last_reading()?.cell)));
        let mut stored = serializer.serialize_struct("StoredRevision", 3)?;
        stored.serialize_field("credit", &self.credit)?;
        stored.serialize_field("cells", &written)?;
        stored.serialize_field("taken", &BTreeMap::from_iter(taken))?;
        stored.end()
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Revisions {
    pub(super) rows: Vec<RowKey>,
    /// Oldest first.
    pub(super) all: Vec<Revision>,
    /// The newest that is known to have reached the file.
    pub(super) published: usize,
    /// Whether the file was written with a column `runner_up`, or with one for each field. Otherwise a column of such a
    /// name is a person's own.
    #[serde(default)]
    pub has_runner_up: bool,
    /// Why the data's other rows were skipped when the file was written.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

impl Revisions {
    /// The revisions of the file that `run` belongs to.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn load(run: &StoredRun) -> Result<Self, PrepareError> {
        let path = run.dir.join(REVISIONS);
        if path.is_file()
            && let Some(stored) = read_lines(&path, "a record of the labels' file; restore it from a copy")?.pop()
        {
            return Ok(stored);
        }
        let line = |(row, answer)| Some((run.rows.by_row(row)?.clone(), Cells::new(&answer, &run.config.data)));
        let credit = run.history.fusion().map(|fusion| fusion.credit()).unwrap_or_default();
        let mut revisions = Self::default();
        revisions.push(credit, run.pooled()?.into_iter().filter_map(line).collect());
        Ok(revisions)
    }

    /// Whether the file has a line for each of these rows and for no other, as of its last update.
    pub fn has_rows(&self, rows: &RowIndex) -> bool {
        let written = self.all.get(self.published).into_iter().flat_map(|revision| revision.cells.keys());
        let found = BTreeSet::from_iter(written.map(|&row| rows.find(&self.rows[row]).map(|key| key.row)));
        found.into_iter().eq(rows.keys().map(|key| Some(key.row)))
    }

    /// Whether one of the `rows` that the run `had` has no line in the file, as of its last update.
    pub fn lacks_rows(&self, rows: &RowIndex, had: &RowIndex) -> bool {
        let written = self.all.get(self.published).into_iter().flat_map(|revision| revision.cells.keys());
        let found = BTreeSet::from_iter(written.filter_map(|&row| Some(&rows.find(&self.rows[row])?.item)));
        had.keys().filter_map(|key| rows.find(key)).any(|key| !found.contains(&key.item))
    }

    /// The labels of the present `rows` as they were last written, as far as models gave them.
    pub fn list_model_labels(&self, rows: &RowIndex) -> Vec<(u64, FinalLabel)> {
        let mut labels = Vec::new();
        for (&index, cell) in self.all.get(self.published).into_iter().flat_map(|revision| &revision.cells) {
            let Cells { label, confidence, by_person, fits_nothing, .. } = cell.written.clone();
            if let Some(key) = rows.find(&self.rows[index]).filter(|_| !by_person && (label.is_some() || fits_nothing))
            {
                let confidence = confidence.unwrap_or(1.0) as f32;
                labels.push((key.row, FinalLabel { answer: label, confidence, by_person, conflict: None }));
            }
        }
        labels
    }

    /// Adds a revision, which [`Self::publish`] then writes.
    pub fn push(&mut self, credit: String, lines: Vec<(RowKey, Cells)>) {
        self.push_each(credit, lines.into_iter());
    }

    /// As [`Self::push`], without holding the lines twice.
    pub fn push_each(&mut self, credit: String, lines: impl ExactSizeIterator<Item = (RowKey, Cells)>) {
        // The index of each key, sorted by its row's number.
        let mut indices = BTreeSet::from_iter(self.rows.iter().map(|key| key.row).zip(0..));
        let mut revision = Revision { credit, cells: BTreeMap::new() };
        self.rows.reserve_exact(lines.len().saturating_sub(self.rows.len()));
        for (key, cells) in lines {
            let mut same_number = indices.range((key.row, 0)..=(key.row, usize::MAX)).map(|&(_, index)| index);
            let index = same_number.find(|&index| self.rows[index] == key).unwrap_or(self.rows.len());
            if index == self.rows.len() {
                indices.insert((key.row, index));
                self.rows.push(key);
            }
            revision.cells.insert(index, CellHistory::new(cells));
        }
        if self.all.last() != Some(&revision) {
            self.all.push(revision);
        }
        if self.all.len() > KEPT + 1 && self.published > 1 {
            self.all.remove(1);
            self.published -= 1;
        }
    }

    /// Has `write` put the newest revision into the file. It is on record before, so a kill leaves no unknown cell.
    ///
    /// # Errors
    /// `write` fails, or the run directory `dir` cannot be written.
    pub fn publish<E: From<PrepareError>>(
        &mut self,
        dir: &Path,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        self.save(dir)?;
        write()?;
        if self.published + 1 < self.all.len() {
            self.published = self.all.len() - 1;
            self.save(dir)?;
        }
        Ok(())
    }

    pub(super) fn save(&self, dir: &Path) -> Result<(), PrepareError> {
        Ok(write_lines(&dir.join(REVISIONS), [self])?)
    }
}
