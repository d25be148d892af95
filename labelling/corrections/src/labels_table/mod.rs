//! A labels' file as a person saved it. Single cells can be replaced, and all else stays as it is.

pub(super) mod by_field;
pub(super) mod cells;
mod delimited;
pub(super) mod lists;
mod opened_file;
pub(super) mod own_parts;
mod parquet_file;
pub(super) mod workbook;

use by_field::ByField;
use delimited::Delimited;
use lists::{SavedItem, SavedList};
use opened_file::OpenedFile;
use parquet_file::ParquetFile;
use quorum_data::dataset::SheetRequest;
use quorum_data::schema::{
    ColumnType, DocumentKey, FieldQuestion, ID_COLUMN, ItemProvenance, ListTable, REVISION_COLUMN, Schema,
};
use serde_json::{Map, Value};
use std::io;
use std::path::Path;
use std::sync::Arc;
use workbook::Workbook;

/// The columns of a file without a schema.
const COLUMNS: [&str; 11] =
    ["row", "id", "image", "question", "label", "label_id", "confidence", "source", "error", "image_hash", "runner_up"];

/// The last columns of every table.
pub const MARKS: [&str; 2] = [ID_COLUMN, REVISION_COLUMN];

/// A column that is read or replaced.
#[derive(Clone)]
pub struct Column {
    pub name: String,
    pub column_type: ColumnType,
}

/// The columns that are read or replaced.
fn list_known_columns(schema: Option<&Schema>) -> Vec<Column> {
    let column = |name: &str| {
        let column_type = if name == "confidence" { ColumnType::Real } else { ColumnType::Text };
        Column { name: name.to_owned(), column_type }
    };
    let mut columns = match schema {
        Some(schema) => [by_field::field_columns(schema), by_field::runner_up_columns(schema)].concat(),
        None => COLUMNS.map(column).into(),
    };
    columns.extend(MARKS.map(column));
    columns
}

/// The cells of a line by column.
type Line = Map<String, Value>;

enum Format {
    Jsonl(Vec<u8>),
    Csv(Delimited),
    Parquet(ParquetFile),
    Xlsx(Workbook),
}

pub(crate) struct Table {
    file: OpenedFile,
    format: Format,
    /// They have at least those of [`COLUMNS`] that the file has.
    lines: Vec<Line>,
    /// With a schema, each of `lines` is one cell of a line of the file.
    by_field: Option<ByField>,
    /// The lists of a workbook or a CSV file, and the files of the latter. Their own cells only count the items.
    lists: Vec<SavedList>,
    list_files: Vec<OpenedFile>,
}

impl Table {
    pub fn read(path: &Path, schema: Option<Schema>) -> io::Result<Self> {
        let mut columns = list_known_columns(schema.as_ref());
        let labels = schema.as_ref().map_or("label", |schema| &schema.fields[0].name);
        let (file, bytes) = OpenedFile::read(path)?;
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("csv") => Format::Csv(Delimited::read(&bytes, columns, labels)?),
            Some("parquet") => {
                let nested = schema.as_ref().map(Schema::list_nested_columns).unwrap_or_default();
                Format::Parquet(ParquetFile::read(bytes, &columns, &nested)?)
            }
            Some("xlsx") => {
                for list in schema.iter().flat_map(Schema::list_tables) {
                    // Its cell counts the items.
                    let counts = columns.iter_mut().filter(|column| column.name == list.field.name);
                    counts.for_each(|column| column.column_type = ColumnType::Whole);
                }
                let request = schema.as_ref().map(SheetRequest::for_documents).unwrap_or_default();
                Format::Xlsx(Workbook::read(path, bytes, request, columns, labels)?)
            }
            _ => Format::Jsonl(bytes),
        };
        let lines = match &format {
            Format::Csv(cells) | Format::Xlsx(Workbook { cells, .. }) => cells.list_lines(),
            Format::Parquet(file) => file.lines.clone(),
            Format::Jsonl(bytes) => read_json_lines(bytes)?,
        };
        let mut table = Self { file, format, lines, by_field: None, lists: Vec::new(), list_files: Vec::new() };
        if let Some(schema) = schema {
            schema.list_tables().into_iter().try_for_each(|list| table.read_list(path, list))?;
            let by_field = ByField::new(schema, std::mem::take(&mut table.lines))?;
            table.lines.clone_from(&by_field.cells);
            table.by_field = Some(by_field);
        }
        if !table.lines.iter().any(|line| line.contains_key("label")) {
            return Err(io::Error::other("it has no rows with a column `label`"));
        }
        Ok(table)
    }

    fn read_list(&mut self, path: &Path, list: ListTable) -> io::Result<()> {
        let csv = match &self.format {
            Format::Jsonl(_) | Format::Parquet(_) => return Ok(()),
            Format::Csv(_) if !list.locate_beside(path).exists() => None,
            Format::Csv(_) => {
                let (file, bytes) = OpenedFile::read(&list.locate_beside(path))?;
                self.list_files.push(file);
                Some(bytes)
            }
            Format::Xlsx(_) => {
                let sheet = SheetRequest::for_list(&list).read(path).map_err(io::Error::other)?;
                (!sheet.name.is_empty()).then(|| sheet.csv.into_bytes())
            }
        };
        let csv = csv.ok_or_else(|| io::Error::other(list.describe_loss(path)))?;
        self.lists.push(SavedList::read(list, &csv, &self.lines)?);
        Ok(())
    }

    /// If a line is a list with a table of its own: the indices of that table and of the line's document.
    fn locate_list(&self, line: usize) -> Option<(usize, usize)> {
        let by_field = self.by_field.as_ref()?;
        let list = self.lists.iter().position(|list| list.table.field.name == by_field.question_of(line).field.name)?;
        Some((list, by_field.line_of(line)))
    }

    /// The items of such a line.
    pub fn list_items(&self, line: usize) -> Option<Vec<SavedItem>> {
        self.locate_list(line).map(|(list, document)| self.lists[list].list_items(document))
    }

    /// The revision that a line's label was written from. A list's table may be from another one.
    pub fn find_revision(&self, line: usize) -> Option<String> {
        let own = self.get(line, REVISION_COLUMN).map(|name| name.trim().to_owned());
        match self.locate_list(line) {
            Some((list, document)) => self.lists[list].find_revision(document, own, self.list_files.is_empty()),
            None => own,
        }
    }

    /// Replaces a list's items. `saved_ids` are the ids of those that are there, whose notes stay with them.
    pub fn set_items(&mut self, line: usize, label: Option<&str>, saved_ids: &[String], provenance: ItemProvenance) {
        let origins = Vec::from_iter(provenance.ids.iter().map(|id| saved_ids.iter().position(|saved| saved == id)));
        let table = self.locate_list(line);
        let image = self.get(line, "image");
        let Some(by_field) = &mut self.by_field else { return };
        let Some((list, document)) = table else { return by_field.set_item_origins(line, origins) };
        let key = DocumentKey { image, ..lists::read_key(by_field.line(document)) };
        let items = self.lists[list].table.items.read_label(label.unwrap_or_default());
        self.lists[list].set_items(document, &key, &items, &origins, provenance);
    }

    /// Gives its tables those columns of [`MARKS`] that they lack, unless that would do harm.
    pub fn add_marks(&mut self) {
        match &mut self.format {
            // Sorting an Excel table would leave the columns beside it behind.
            Format::Xlsx(book) if book.has_tables() => return,
            Format::Csv(cells) | Format::Xlsx(Workbook { cells, .. }) => cells.add_columns(&MARKS),
            Format::Jsonl(_) | Format::Parquet(_) => {}
        }
        self.lists.iter_mut().for_each(|list| list.file.add_columns(&MARKS));
    }

    /// Stray items, copies of the sheet and a guessed encoding.
    pub fn warn_of_unread_parts(&self) -> impl Iterator<Item = String> {
        let of_file = match &self.format {
            Format::Xlsx(file) => file.warn_of_rival(),
            Format::Csv(_) => [&self.file].into_iter().chain(&self.list_files).find_map(OpenedFile::warn_of_encoding),
            Format::Jsonl(_) | Format::Parquet(_) => None,
        };
        self.lists.iter().filter_map(SavedList::warn_of_strays).chain(of_file)
    }

    pub fn len(&self) -> usize {
        self.lines.len()
    }

    /// A cell as text, unless it is blank.
    pub fn get(&self, line: usize, column: &str) -> Option<String> {
        text(self.lines[line].get(column)?).filter(|text| !text.trim().is_empty())
    }

    /// With a schema, what a line's cell asks.
    pub fn question(&self, line: usize) -> Option<&Arc<FieldQuestion>> {
        self.by_field.as_ref().map(|by_field| by_field.question_of(line))
    }

    /// Whether its format keeps numbers as numbers.
    pub fn has_types(&self) -> bool {
        !matches!(self.format, Format::Csv(_))
    }

    /// Whether a line's label may have been saved in an encoding that lacks some letters.
    pub fn may_lack_letters(&self, line: usize) -> bool {
        let file = self.locate_list(line).and_then(|(list, _)| self.list_files.get(list)).unwrap_or(&self.file);
        !self.has_types() && !file.is_unicode
    }

    /// Whether a cell holds a list or an object.
    pub fn is_nested(&self, line: usize, column: &str) -> bool {
        self.lines[line].get(column).is_some_and(|cell| cell.is_array() || cell.is_object())
    }

    pub fn row_number(&self, line: usize) -> Option<u64> {
        row_number(&self.lines[line])
    }

    /// The number that an editor shows for a line.
    pub fn line_number(&self, line: usize) -> usize {
        let line = self.by_field.as_ref().map_or(line, |by_field| by_field.line_of(line));
        match &self.format {
            Format::Csv(file) => file.header + 2 + line,
            Format::Xlsx(file) => file.cells.header + 2 + line,
            Format::Jsonl(_) | Format::Parquet(_) => line + 1,
        }
    }

    /// Replaces a cell, unless a person has removed its column.
    pub fn set(&mut self, line: usize, column: &str, value: impl Into<Value>) {
        // Some tools leave null fields out of a line of JSON.
        if column == "label" || MARKS.contains(&column) || self.lines[line].contains_key(column) {
            self.lines[line].insert(column.into(), value.into());
        }
    }

    /// Replaces the file atomically and durably, unless somebody has saved it since it was read. A copy of what it
    /// held goes into the folder `copies`.
    pub fn save(&self, copies: &Path) -> io::Result<()> {
        let mut joined = self.by_field.as_ref().map(|by_field| by_field.with_changes(&self.lines));
        for list in &self.lists {
            let cells = joined.iter_mut().flatten().filter_map(|line| line.get_mut(&list.table.field.name));
            for cell in cells.filter(|cell| cell.is_array()) {
                *cell = cell.as_array().map(Vec::len).into();
            }
        }
        let lines = joined.as_ref().unwrap_or(&self.lines);
        let bytes = match &self.format {
            Format::Csv(file) => file.update(lines, (0..lines.len()).collect()).to_csv()?,
            Format::Parquet(file) => file.encode(lines)?,
            Format::Xlsx(file) => file.encode(lines, &self.lists).map_err(io::Error::other)?,
            Format::Jsonl(_) => write_json_lines(lines),
        };
        // The lists come first. After a kill in between, they only repeat what has been decided.
        for (list, file) in self.lists.iter().zip(&self.list_files) {
            file.replace_keeping_copy(&list.arrange(true).to_csv()?, copies)?;
        }
        self.file.replace_keeping_copy(&bytes, copies)
    }
}

fn read_json_lines(bytes: &[u8]) -> serde_json::Result<Vec<Line>> {
    serde_json::Deserializer::from_slice(bytes.strip_prefix(delimited::BOM).unwrap_or(bytes)).into_iter().collect()
}

fn write_json_lines(lines: &[Line]) -> Vec<u8> {
    lines.iter().flat_map(|line| format!("{}\n", Value::from(line.clone())).into_bytes()).collect()
}

fn row_number(line: &Line) -> Option<u64> {
    text(line.get("row")?)?.trim().trim_end_matches(".0").parse().ok()
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}
