//! A data set's usable records. A bad record is skipped, with its reason, and does not affect the others.
//! A bad file is one error.
//!
//! `source` finds the files, `formats` turns each into rows of cells, `columns` gives the columns their roles, and
//! `build` makes a record of a row.

mod accepted;
mod account;
mod answers;
mod available;
mod build;
mod by_field;
mod card;
mod cells;
mod chat;
mod choice_list;
mod choices;
mod class_folders;
mod classes;
mod columns;
mod digest;
mod document_notes;
mod documents;
mod field_labels;
mod field_values;
mod fields;
mod folder;
mod formats;
mod images;
mod implied;
mod item_rows;
mod kinds;
mod label_studio;
mod labels;
mod later_turns;
mod letters;
mod line_errors;
mod list_values;
mod literal;
mod markup;
mod name;
mod notes;
mod open;
mod options;
mod picture;
mod prefill;
mod reading;
mod repeats;
mod rows;
mod select;
mod several;
mod sniff;
mod source;
mod split_folders;
mod split_names;
mod splits;
mod stored;
mod typed_values;
mod unusable;
mod walk;

pub use crate::skipped::Skipped;
pub use accepted::{AcceptedRows, AcceptedSplit, AcceptedWriter};
pub use account::{FileCounts, LeftOut};
pub use choice_list::{ChoiceList, read_choices};
pub use class_folders::may_be_unsorted;
pub(crate) use documents::Demand;
pub use field_values::{FieldCell, FieldValues};
pub use fields::{Field, FieldItem, Fields, Values, read_fields, read_values};
pub use formats::{CsvExpectation, SavedCsv, SavedRow, SheetRequest};
pub use formats::{Worksheet, read_parquet_lines, read_worksheet, shows_percentage_or_date, workbook_as_csv};
pub(crate) use implied::{PREFILL, SHOWN_CHOICES};
pub use item_rows::ItemRows;
pub use line_errors::{find_line_error, is_cut_off};
pub use name::folded as fold_column_name;
pub use options::{ImageCheck, OpenOptions};
pub use rows::SourceRow;
pub use select::select_files;
pub(crate) use stored::DocumentPage;
pub use stored::StoredImage;
pub use typed_values::unwrap_typed_cell;
pub use unusable::{NO_LABELLED_FIELD, skips_too_many};

use crate::fault::{Fault, MAX_SKIPPED_ROWS_STORED, SkippedRow};
use crate::record::{ColumnUse, Record};
use crate::schema::{CellNumber, Schema};
use quorum_core::text::count;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// All usable records, in the order of the files.
#[derive(Debug, Clone)]
pub struct Dataset {
    path: PathBuf,
    records: Vec<Record>,
    files: Vec<FileRows>,
    /// The rows in those files, usable or not.
    row_count: u64,
    /// The column whose questions a fixed template replaces.
    replaced_column: Option<String>,
    /// One of the images that lie outside the data's folder.
    outside_image: Option<PathBuf>,
    skipped_rows: Vec<SkippedRow>,
    skipped: Vec<Skipped>,
    by_kind: BTreeMap<&'static str, u64>,
    notes: Vec<String>,
    columns: Vec<ColumnUse>,
    options: Box<OpenOptions>,
    buffer_bytes: u64,
    file_counts: Option<FileCounts>,
    /// Whether each record is an image file, with its path in the folder as its id.
    is_image_folder: bool,
    /// With a schema: what its cells were made from.
    source: Option<Box<CellSource>>,
    /// Cleared whenever the records change.
    digests: OnceLock<[String; 2]>,
}

#[derive(Debug, Clone)]
struct CellSource {
    schema: Schema,
    images: Dataset,
}

/// A file that was read.
#[derive(Debug, Clone, Default)]
struct FileRows {
    /// Number of its first row.
    first: u64,
    path: PathBuf,
    /// Its format, if it is a table.
    table: Option<kinds::Kind>,
    /// Rows of the file, each with its line, ascending; none of a file without lines.
    lines: Vec<(u64, u64)>,
}

impl Dataset {
    /// A data set that cannot be opened, for looking at what was made from it.
    pub fn absent(path: &Path) -> Self {
        Self {
            path: path.to_path_buf(),
            records: Vec::new(),
            files: Vec::new(),
            row_count: 0,
            replaced_column: None,
            outside_image: None,
            skipped_rows: Vec::new(),
            skipped: Vec::new(),
            by_kind: BTreeMap::new(),
            notes: Vec::new(),
            columns: Vec::new(),
            options: Box::default(),
            buffer_bytes: 0,
            file_counts: None,
            is_image_folder: false,
            source: None,
            digests: OnceLock::new(),
        }
    }

    fn skip_row(&mut self, row: u64, fault: Fault) {
        let Fault { kind, reason, row: known } = fault;
        self.skipped.push(Skipped { row, reason: reason.clone(), ..*known.unwrap_or_default() });
        *self.by_kind.entry(kind).or_default() += 1;
        if self.skipped_rows.len() >= MAX_SKIPPED_ROWS_STORED {
            return;
        }
        let skipped_row = self.located(row, kind, reason);
        self.skipped_rows.push(skipped_row);
    }

    /// The file that has an input row.
    fn find_file(&self, row: u64) -> Option<&FileRows> {
        self.files.get(self.files.partition_point(|file| file.first <= row).checked_sub(1)?)
    }

    fn located(&self, row: u64, kind: &'static str, reason: String) -> SkippedRow {
        let row = self.schema().map_or(row, |schema| schema.row_with(CellNumber(row)).0);
        let none = FileRows::default();
        let file = self.find_file(row).unwrap_or(&none);
        let row_in_file = row - file.first;
        let line = file.lines.binary_search_by_key(&row_in_file, |(row, _)| *row).ok();
        let line = line.and_then(|i| file.lines.get(i)).map(|(_, line)| *line);
        SkippedRow { file: file.path.clone(), line, row, row_in_file, kind, reason }
    }

    /// Formats a user-facing message with the location of `row` and `reason`.
    pub fn describe_row(&self, row: u64, reason: &str) -> String {
        self.located(row, Fault::UNFIT, reason.to_owned()).to_string()
    }

    /// Skips the records for which `unfit` returns a reason (e.g. a prompt that is too long), as if they had been bad
    /// from the start. Returns how many were skipped. The data set may end up empty, which the caller must handle.
    pub fn skip_where(&mut self, mut unfit: impl FnMut(&Record) -> Option<String>) -> usize {
        self.digests.take();
        let before = self.records.len();
        let mut found = Vec::new();
        self.records.retain(|record| {
            let reason = unfit(record);
            found.extend(reason.iter().map(|r| (record.row, Fault::new(Fault::UNFIT, r).about(record.to_skipped()))));
            reason.is_none()
        });
        for (row, fault) in found {
            self.skip_row(row, fault);
        }
        self.skipped_rows.sort_by_key(|s| s.row);
        self.skipped.sort_by_key(|s| s.row);
        before - self.records.len()
    }

    /// Drops the records for which `keep` returns false, without counting them as bad.
    pub fn retain(&mut self, keep: impl FnMut(&Record) -> bool) {
        self.digests.take();
        self.records.retain(keep);
    }

    /// Moves the records for which `is_taken` returns true into a data set of their own.
    #[must_use]
    pub fn split_off(&mut self, mut is_taken: impl FnMut(&Record) -> bool) -> Self {
        self.digests.take();
        let records = self.records.extract_if(.., |record| is_taken(record)).collect();
        Self { records, files: self.files.clone(), ..Self::absent(&self.path) }
    }

    /// Takes these records for its own. Their row numbers must differ.
    pub fn replace_records(&mut self, records: Vec<Record>) {
        self.digests.take();
        self.records = records;
        self.records.sort_by_key(|record| record.row);
    }

    /// What a user should know of it before a run.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// What became of the files in its folder; `None` if it was given as one file.
    pub fn file_counts(&self) -> Option<&FileCounts> {
        self.file_counts.as_ref()
    }

    /// One line on the files of a folder, some on any documents, and one on the rows if any is skipped.
    pub fn account(&self) -> Vec<String> {
        let rows = self.skipped_rows.first().map(|first| {
            let used = self.input_rows().len();
            let all = count(used as u64 + self.skipped_count(), "row");
            format!("{all}, {used} used, {} skipped; the first: {first}", count(self.skipped_count(), "row"))
        });
        let pages = document_notes::describe_documents(self.input_rows().records(), &self.options);
        self.file_counts.iter().map(FileCounts::to_string).chain(pages).chain(rows).collect()
    }

    /// Whether each record is an image file, with its path in the folder as its id.
    pub fn is_image_folder(&self) -> bool {
        self.is_image_folder
    }

    /// The columns of its files, used or ignored.
    pub fn columns(&self) -> &[ColumnUse] {
        &self.columns
    }

    /// The column whose questions a fixed template replaces by others.
    pub fn replaced_column(&self) -> Option<&str> {
        self.replaced_column.as_deref()
    }

    /// Call this before a hosted model gets the images.
    ///
    /// # Errors
    /// A row names an image outside the data's folder, which may be any picture on this machine.
    pub fn check_images_may_be_sent(&self) -> Result<(), String> {
        let Some(image) = &self.input_rows().outside_image else { return Ok(()) };
        Err(format!(
            "{} lies outside the data's folder, and would be sent to a hosted model; if it may be, set data.image_root to \
             a directory that holds all images",
            quorum_core::shell::path(image)
        ))
    }

    /// Where it was read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Number of usable records.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Never true of a data set just opened.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The record at `index` among the usable records, which is what the training order refers to.
    pub fn get(&self, index: usize) -> Option<&Record> {
        self.records.get(index)
    }

    /// The record of a row number.
    pub fn by_row(&self, row: u64) -> Option<&Record> {
        let at = self.records.binary_search_by_key(&row, |r| r.row).ok()?;
        self.records.get(at)
    }

    /// The first [`MAX_SKIPPED_ROWS_STORED`] unusable records, in file order.
    pub fn skipped_rows(&self) -> &[SkippedRow] {
        &self.skipped_rows
    }

    /// Every row that cannot be used, in row order.
    pub fn skipped(&self) -> &[Skipped] {
        &self.skipped
    }

    /// How many records cannot be used.
    pub fn skipped_count(&self) -> u64 {
        self.by_kind.values().sum()
    }

    /// The same by [`Fault::kind`].
    pub fn skipped_by_kind(&self) -> &BTreeMap<&'static str, u64> {
        &self.by_kind
    }

    /// Bytes of the files that reading holds in memory at once, beside the records.
    pub fn buffer_bytes(&self) -> u64 {
        self.buffer_bytes
    }
}

#[cfg(test)]
mod tests;
