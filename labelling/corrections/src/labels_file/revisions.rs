//! What each revision of a labels' file held when it was written. Only a cell that differs from that is a person's.

use crate::labels_table::cells::Cells;
use crate::stored_run::{RowIndex, RowKey, StoredRun};
use quorum_store::opening::PrepareError;
use quorum_store::rundir::journal::{read_lines, write_lines};
use quorum_votes::teacher_answer::FinalLabel;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// In the run directory. Without it, the ledger has the only revision.
pub const REVISIONS: &str = "revisions.json";
/// The first revision is kept, and this many of the newest.
const KEPT: usize = 32;

/// Its maps are by index in [`Revisions::rows`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Revision {
    /// Empty if a release before 0.6 wrote it.
    #[serde(default)]
    pub name: String,
    pub credit: String,
    pub cells: BTreeMap<usize, Cells>,
    /// What was read last from each cell that a person has changed, and the ids of its items.
    taken: BTreeMap<usize, String>,
    #[serde(default)]
    taken_ids: BTreeMap<usize, Vec<String>>,
}

#[derive(Clone, Default)]
pub(super) struct CellText {
    pub text: String,
    /// For a list: the id of each item.
    pub item_ids: Vec<String>,
}

impl Revision {
    pub fn find_reading(&self, row: usize) -> Option<CellText> {
        let text = self.taken.get(&row)?.clone();
        Some(CellText { text, item_ids: self.taken_ids.get(&row).cloned().unwrap_or_default() })
    }

    /// `None` says that the cell holds what was written again.
    pub fn set_reading(&mut self, row: usize, reading: Option<CellText>) {
        self.taken.remove(&row);
        self.taken_ids.remove(&row);
        if let Some(CellText { text, item_ids }) = reading {
            self.taken.insert(row, text);
            self.taken_ids.insert(row, item_ids);
        }
    }
}

/// The name of the revision that has these cells, each with its row's number. Their order does not matter.
pub fn name_revision<'a>(cells: impl Iterator<Item = (u64, &'a Cells)>) -> String {
    let hash = |cell: (u64, &Cells)| {
        let digest = blake3::hash(&serde_json::to_vec(&cell).unwrap_or_default());
        digest.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    };
    format!("r{:012x}", cells.map(hash).fold(0, u64::wrapping_add) >> 16)
}

/// The id of the line that has this cell. It outlasts renaming and reordering. A schema's cells share their line.
pub fn make_row_id(item: &str, image_hash: Option<&str>, has_schema: bool) -> Option<String> {
    let digest = if has_schema { image_hash?.trim_start_matches("img-") } else { item };
    Some(format!("k{digest:.12}"))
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
        revisions.push(String::new(), credit, Vec::from_iter(run.pooled()?.into_iter().filter_map(line)).into_iter());
        Ok(revisions)
    }

    /// The cells that the file had at its last update, each with the key of its row.
    fn list_published(&self) -> impl Iterator<Item = (&RowKey, &Cells)> {
        let cells = self.all.get(self.published).into_iter().flat_map(|revision| &revision.cells);
        cells.map(|(&row, cells)| (&self.rows[row], cells))
    }

    /// Whether the file has a line for each of these rows and for no other, as of its last update.
    pub fn has_rows(&self, rows: &RowIndex) -> bool {
        let found = BTreeSet::from_iter(self.list_published().map(|(key, _)| rows.find(key).map(|key| key.row)));
        found.into_iter().eq(rows.keys().map(|key| Some(key.row)))
    }

    /// Whether one of the `rows` that the run `had` has no line in the file, as of its last update.
    pub fn lacks_rows(&self, rows: &RowIndex, had: &RowIndex) -> bool {
        let found = BTreeSet::from_iter(self.list_published().filter_map(|(key, _)| Some(&rows.find(key)?.item)));
        had.keys().filter_map(|key| rows.find(key)).any(|key| !found.contains(&key.item))
    }

    /// The labels of the present `rows` as they were last written, as far as models gave them.
    pub fn list_model_labels(&self, rows: &RowIndex) -> Vec<(u64, FinalLabel)> {
        let mut labels = Vec::new();
        for (key, cell) in self.list_published() {
            let Cells { label, confidence, by_person, fits_nothing, .. } = cell.clone();
            if let Some(key) = rows.find(key).filter(|_| !by_person && (label.is_some() || fits_nothing)) {
                let confidence = confidence.unwrap_or(1.0) as f32;
                labels.push((key.row, FinalLabel { answer: label, confidence, by_person, conflict: None }));
            }
        }
        labels
    }

    /// Adds a revision, which [`Self::publish`] then writes.
    pub fn push(&mut self, name: String, credit: String, lines: impl ExactSizeIterator<Item = (RowKey, Cells)>) {
        // The index of each key, sorted by its row's number.
        let mut indices = BTreeSet::from_iter(self.rows.iter().map(|key| key.row).zip(0..));
        let mut revision = Revision { name, credit, ..Revision::default() };
        self.rows.reserve_exact(lines.len().saturating_sub(self.rows.len()));
        for (key, cells) in lines {
            let mut same_number = indices.range((key.row, 0)..=(key.row, usize::MAX)).map(|&(_, index)| index);
            let index = same_number.find(|&index| self.rows[index] == key).unwrap_or(self.rows.len());
            if index == self.rows.len() {
                indices.insert((key.row, index));
                self.rows.push(key);
            }
            revision.cells.insert(index, cells);
        }
        let is_repeated = self.all.last().is_some_and(|last| {
            let has_same_marks = last.name == revision.name && last.credit == revision.credit;
            last.taken.is_empty() && has_same_marks && last.cells.keys().eq(revision.cells.keys())
        });
        if !is_repeated {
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
