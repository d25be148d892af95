//! A labels' file as a person saved it. Single cells can be replaced, and all else stays as it is.

pub(super) mod by_field;
pub(super) mod cells;
mod delimited;
mod parquet_file;
mod workbook;

use by_field::ByField;
use delimited::Delimited;
use parquet_file::ParquetFile;
use quorum_data::schema::{ColumnType, FieldQuestion, Schema};
use serde_json::{Map, Value};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use workbook::Workbook;

/// The columns of a file without a schema.
const COLUMNS: [&str; 11] =
    ["row", "id", "image", "question", "label", "label_id", "confidence", "source", "error", "image_hash", "runner_up"];

/// A column that is read or replaced.
#[derive(Clone)]
pub struct Column {
    pub name: String,
    pub column_type: ColumnType,
}

fn plain_columns() -> Vec<Column> {
    let column = |name: &str| {
        let column_type = if name == "confidence" { ColumnType::Real } else { ColumnType::Text };
        Column { name: name.to_owned(), column_type }
    };
    COLUMNS.map(column).into()
}

/// The cells of a line by column.
type Line = Map<String, Value>;

enum Format {
    Jsonl,
    Csv(Delimited),
    Parquet(ParquetFile),
    Xlsx(Workbook),
}

pub(crate) struct Table {
    path: PathBuf,
    /// Of the bytes that were read.
    digest: blake3::Hash,
    format: Format,
    /// They have at least those of [`COLUMNS`] that the file has.
    lines: Vec<Line>,
    /// With a schema, each of `lines` is one cell of a line of the file.
    by_field: Option<ByField>,
}

impl Table {
    pub fn read(path: &Path, schema: Option<Schema>) -> io::Result<Self> {
        let list_columns = |schema| [by_field::field_columns(schema), by_field::runner_up_columns(schema)].concat();
        let columns = schema.as_ref().map_or_else(plain_columns, list_columns);
        let labels = schema.as_ref().map_or("label", |schema| &schema.fields[0].name);
        let bytes = fs::read(path)?;
        let digest = blake3::hash(&bytes);
        let mut lines = Vec::new();
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("csv") => Format::Csv(Delimited::read(&bytes, columns, labels, &mut lines)?),
            Some("parquet") => Format::Parquet(ParquetFile::read(bytes, columns, &mut lines)?),
            Some("xlsx") => Format::Xlsx(Workbook::read(path, bytes, columns, labels, &mut lines)?),
            _ => {
                let text = bytes.strip_prefix(delimited::BOM).unwrap_or(&bytes);
                lines = serde_json::Deserializer::from_slice(text).into_iter().collect::<Result<_, _>>()?;
                Format::Jsonl
            }
        };
        let by_field = schema.map(|schema| ByField::new(schema, std::mem::take(&mut lines))).transpose()?;
        let lines = by_field.as_ref().map_or(lines, |by_field| by_field.cells.clone());
        if !lines.iter().any(|line| line.contains_key("label")) {
            return Err(io::Error::other("it has no rows with a column `label`"));
        }
        Ok(Self { path: path.into(), digest, format, lines, by_field })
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
            Format::Jsonl | Format::Parquet(_) => line + 1,
        }
    }

    /// Replaces a cell, unless a person has removed its column.
    pub fn set(&mut self, line: usize, column: &str, value: impl Into<Value>) {
        // Some tools leave null fields out of a line of JSON.
        if column == "label" || self.lines[line].contains_key(column) {
            self.lines[line].insert(column.into(), value.into());
        }
    }

    /// Replaces the file atomically and durably, unless somebody has saved it since it was read.
    pub fn save(&self) -> io::Result<()> {
        let joined = self.by_field.as_ref().map(|by_field| by_field.with_changes(&self.lines));
        let lines = joined.as_ref().unwrap_or(&self.lines);
        let bytes = match &self.format {
            Format::Csv(file) => file.encode(lines)?,
            Format::Parquet(file) => file.encode(lines)?,
            Format::Xlsx(file) => file.encode(lines)?,
            Format::Jsonl => {
                let lines = lines.iter().map(|line| Ok(serde_json::to_string(line)? + "\n"));
                lines.collect::<io::Result<String>>()?.into_bytes()
            }
        };
        let target = self.path.canonicalize()?;
        quorum_core::durable::write_with(&target, |draft| {
            draft.set_permissions(target.metadata()?.permissions())?;
            draft.write_all(&bytes)?;
            // The slow part comes first, so that the check is as late as it can be.
            draft.sync_all()?;
            if blake3::hash(&fs::read(&target)?) != self.digest {
                return Err(io::Error::other("another program has just saved it; try again"));
            }
            Ok(())
        })
    }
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
