//! The file that `quorum label` wrote beside its run: reads what a person changed in it, and updates it in place.

mod edits;
mod field_edits;
mod lineage;
mod list_edits;
mod merge;
mod revisions;
mod rewritten;
mod update;

pub use super::labels_table::MARKS;
pub use super::labels_table::by_field::{
    field_columns, join_cells, name_runner_up_column, runner_up_columns, show_runner_up,
};
pub use super::labels_table::cells::{Cells, note_conflicts};
pub use super::labels_table::own_parts::{DISPUTED, WrittenFile, carry_own_parts};
pub use super::labels_table::workbook::MAX_WORKBOOK_BYTES;
pub use super::paths::{find_run, run_beside};
pub use edits::{Edits, RestoredCell};
pub use revisions::{REVISIONS, Revisions, make_row_id, name_revision};
pub use rewritten::may_become;

use super::labels_table::Table;
use super::paths::file_beside;
use super::stored_run::{RowKey, StoredRun};
use lineage::Descent;
use quorum_core::shell;
use quorum_data::schema::Schema;
use quorum_store::ledger::SAMPLE_ONLY;
use quorum_store::opening::PrepareError;
use std::path::{Path, PathBuf};

/// What the column `error` says of a row whose label is "none of these".
pub const NO_ANSWER_FITS: &str = "no answer fits";

impl StoredRun {
    /// Where its labels' file belongs. `None` for a training run, or if the directory was renamed.
    pub fn labels_file(&self) -> Option<PathBuf> {
        file_beside(&self.dir).filter(|_| self.history.meta.contains_key(SAMPLE_ONLY))
    }
}

pub struct LabelsFile {
    path: PathBuf,
    /// Of its run.
    dir: PathBuf,
    table: Table,
    revisions: Revisions,
    /// Whether `label_id` is the run's column, and not one that a person added.
    has_ids: bool,
    /// One for each line.
    descents: Vec<Option<Descent>>,
}

/// A line of the file, with what was written into it.
struct TracedLine<'a> {
    index: usize,
    descent: Descent,
    key: &'a RowKey,
    written: &'a Cells,
}

impl LabelsFile {
    /// The labels' file of a run, if it is there.
    ///
    /// # Errors
    /// It cannot be read, it is not the run's, or only its lists are there.
    pub fn open(run: &StoredRun) -> Result<Option<Self>, PrepareError> {
        let Some(path) = run.labels_file() else { return Ok(None) };
        let unusable = |why: String| {
            PrepareError::Unfit(format!(
                "cannot tell what was changed in {}: {why}; fix that, or rename the file so that a review writes a \
                 new one",
                shell::path(&path)
            ))
        };
        let data = &run.config.data;
        let schema = if data.schema.is_empty() { None } else { Some(Schema::load(&data.into()).map_err(unusable)?) };
        if !has_content(&path) {
            return check_no_list_is_left(&path, schema.as_ref()).map(|()| None);
        }
        let table = Table::read(&path, schema).map_err(|error| unusable(error.to_string()))?;
        let revisions = Revisions::load(run)?;
        let descents = lineage::trace(&table, &revisions).map_err(unusable)?;
        Ok(Some(Self {
            path,
            dir: run.dir.clone(),
            table,
            revisions,
            has_ids: !run.config.data.choice_ids.is_empty(),
            descents,
        }))
    }

    /// Whether a line lacks its revision, as all do that release 0.5 or an earlier one wrote.
    pub fn lacks_marks(&self) -> bool {
        self.lines().any(|line| !line.descent.is_named)
    }

    /// Whether it shows any decision of a person, which may have been undone since.
    pub fn shows_decisions(&self) -> bool {
        self.lines().any(|line| line.written.by_person)
    }

    /// The lines that are about a row of the run.
    fn lines(&self) -> impl Iterator<Item = TracedLine<'_>> {
        self.descents.iter().enumerate().filter_map(|(index, descent)| {
            let descent = (*descent)?;
            let written = &self.revisions.all[descent.revision].cells[&descent.row];
            Some(TracedLine { index, descent, key: &self.revisions.rows[descent.row], written })
        })
    }
}

fn has_content(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0)
}

/// The file of a list may hold corrections, and cannot be read without the CSV file of its `documents`.
fn check_no_list_is_left(documents: &Path, schema: Option<&Schema>) -> Result<(), PrepareError> {
    let is_csv = documents.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("csv"));
    let lists = schema.filter(|_| is_csv).map(Schema::list_tables).unwrap_or_default();
    let files = lists.iter().map(|list| list.locate_beside(documents)).filter(|file| has_content(file));
    let names = Vec::from_iter(files.map(|file| shell::path(&file))).join(", ");
    if names.is_empty() {
        return Ok(());
    }
    Err(PrepareError::Unfit(format!(
        "cannot tell what was changed in {names}, because {} is missing or empty; put it back, or move {names} \
         aside until `quorum label` has written the files again",
        shell::path(documents)
    )))
}
