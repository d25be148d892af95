//! What each revision of a labels' file held when it was written. Only a cell that differs from that is a person's.

use crate::error::PrepareError;
use crate::labels_table::cells::Cells;
use crate::stored_run::{RowKey, StoredRun};
use quorum_store::rundir::journal::{read_lines, write_lines};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// In the run directory. Without it, the ledger has the only revision.
pub const REVISIONS: &str = "revisions.json";
/// The first revision is kept, and this many of the newest.
const KEPT: usize = 32;

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Revision {
    pub credit: String,
    /// By index in [`Revisions::rows`].
    pub cells: BTreeMap<usize, Cells>,
    /// What a person wrote over them, as far as the journal has taken it up.
    pub taken: BTreeMap<usize, String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Revisions {
    pub(super) rows: Vec<RowKey>,
    /// Oldest first.
    pub(super) all: Vec<Revision>,
    /// The newest that is known to have reached the file.
    pub(super) published: usize,
    /// Whether the file was written with a column `runner_up`. Otherwise a column of that name is a person's own.
    #[serde(default)]
    pub has_runner_up: bool,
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

    /// Adds a revision, which [`Self::publish`] then writes.
    pub fn push(&mut self, credit: String, lines: Vec<(RowKey, Cells)>) {
        let mut indices: HashMap<RowKey, usize> = self.rows.iter().cloned().zip(0..).collect();
        let mut revision = Revision { credit, cells: BTreeMap::new(), taken: BTreeMap::new() };
        for (key, cells) in lines {
            let index = *indices.entry(key).or_insert_with_key(|key| {
                self.rows.push(key.clone());
                self.rows.len() - 1
            });
            revision.cells.insert(index, cells);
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
