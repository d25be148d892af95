//! Some columns of a table in any format, as text, for files that are no data sets.

use super::cells::Cell;
use super::columns::spelled;
use super::kinds::{Kind, kind_of};
use super::label_studio::{self, Annotations};
use super::name::folded;
use super::{OpenOptions, SheetRequest, formats};
use crate::error::DataError;
use serde_json::Value;
use std::ops::ControlFlow;
use std::path::Path;

/// One cell of such a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Field {
    /// A text or a number, or the first of a list. `None` for a missing value.
    pub text: Option<String>,
    /// The keys and values of an object, also of one that was written out as text.
    pub entries: Vec<(String, String)>,
    /// The labels of a list or of a tool's object, also of one that was written out as text.
    pub items: Vec<FieldItem>,
    /// Whether it holds something that has no text, such as NaN or an object.
    pub is_opaque: bool,
}

/// One of the labels in a cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldItem {
    pub text: String,
    /// As in the `{"label": "cat", "score": 0.9}` of a transformers pipeline.
    pub score: Option<String>,
}

impl Field {
    fn from_cell(cell: &Cell, kind: Kind) -> Self {
        let parsed = cell.parsed();
        let entry = |(key, value): &(String, Cell)| Some((key.clone(), value.as_str()?.to_owned()));
        let text = cell.items().first().unwrap_or(cell).as_str().map(str::trim).filter(|text| !text.is_empty());
        let is_spreadsheet = matches!(kind, Kind::Csv | Kind::Sheet);
        Self {
            text: text.map(|text| if is_spreadsheet { strip_formula_guard(text) } else { text }.to_owned()),
            entries: parsed.fields().iter().filter_map(entry).collect(),
            items: if parsed.is_scalar() { Vec::new() } else { list_items(&parsed, None) },
            is_opaque: text.is_none() && (cell.is_non_finite() || !cell.is_missing()),
        }
    }
}

/// Removes the apostrophe that keeps a spreadsheet from computing a cell such as `+ve`.
fn strip_formula_guard(text: &str) -> &str {
    text.strip_prefix('\'').filter(|rest| rest.trim_start().starts_with(['=', '+', '-', '@'])).unwrap_or(text)
}

fn list_items(cell: &Cell, score: Option<&str>) -> Vec<FieldItem> {
    match cell {
        Cell::List(items) => items.iter().flat_map(|item| list_items(item, None)).collect(),
        Cell::Map(_) => {
            let score = cell.any(&["score", "confidence", "probability", "prob"]).and_then(Cell::as_str);
            cell.any(&["label", "labels", "choices", "class"]).map(|inner| list_items(inner, score)).unwrap_or_default()
        }
        _ => {
            let text = cell.as_str().map(str::trim).filter(|text| !text.is_empty());
            Vec::from_iter(text.map(|text| FieldItem { text: text.to_owned(), score: score.map(str::to_owned) }))
        }
    }
}

/// The requested columns of a table.
#[derive(Debug, Clone)]
pub struct Fields<const N: usize> {
    /// Each one's name in the file, if it is there.
    pub found: [Option<String>; N],
    /// The names of all its columns.
    pub columns: Vec<String>,
    pub rows: Vec<[Field; N]>,
    /// Each row's line in the file, counted from 1.
    pub lines: Vec<usize>,
    /// What reading it assumed, such as its encoding or its sheet.
    pub notes: Vec<String>,
}

/// Reads, for each list of names, the first column that the file has; case and spacing do not count.
///
/// # Errors
/// The file or one of its rows cannot be read.
pub fn read_fields<const N: usize>(path: &Path, requested: [&[&str]; N]) -> Result<Fields<N>, DataError> {
    let mut rows = Vec::new();
    let scanned = scan_columns(path, &requested, formats::IMPLIED, &OpenOptions::default(), |cells, found, kind| {
        let field = |name: &String| Field::from_cell(cells.column(name), kind);
        rows.push(std::array::from_fn(|at| found[at].as_ref().map(field).unwrap_or_default()));
    })?;
    let found = std::array::from_fn(|at| scanned.found[at].clone());
    Ok(Fields { found, columns: scanned.columns, rows, lines: scanned.lines, notes: scanned.notes })
}

/// Columns of a table, with the types that the file gives them.
#[derive(Debug, Clone)]
pub struct Values {
    /// Whether the file has each of them.
    pub found: Vec<bool>,
    /// The names of all its columns.
    pub columns: Vec<String>,
    /// A blank cell is null.
    pub rows: Vec<Vec<Value>>,
    /// Each row's line in the file, counted from 1.
    pub lines: Vec<usize>,
    /// What reading it assumed, such as its encoding or its sheet.
    pub notes: Vec<String>,
}

/// As [`read_fields`], for any number of columns that have one name each.
///
/// # Errors
/// The file or one of its rows cannot be read.
pub fn read_values(path: &Path, names: &[&str]) -> Result<Values, DataError> {
    read_values_as(path, names, formats::IMPLIED, &OpenOptions::default(), &Value::Null)
}

/// As [`read_values`]. Decimals, timestamps, long integers and a workbook's percentages keep their meaning too.
pub(super) fn read_typed_values(path: &Path, names: &[&str], sheet: SheetRequest) -> Result<Values, DataError> {
    let options = OpenOptions { sheet, ..OpenOptions::default() };
    read_values_as(path, names, formats::TYPED, &options, &represent_infinity())
}

/// No kind of field takes a text that reports an error for a value.
fn represent_infinity() -> Value {
    "error: Infinity".into()
}

fn read_values_as(
    path: &Path,
    names: &[&str],
    role: &'static str,
    options: &OpenOptions,
    infinity: &Value,
) -> Result<Values, DataError> {
    let mut rows = Vec::new();
    let requested = Vec::from_iter(names.iter().map(std::slice::from_ref));
    let scanned = scan_columns(path, &requested, role, options, |cells, found, kind| {
        let value = |name: &Option<String>| {
            name.as_ref().map_or(Value::Null, |name| to_value(cells.column(name), kind, infinity))
        };
        rows.push(found.iter().map(value).collect());
    })?;
    let found = scanned.found.iter().map(Option::is_some).collect();
    Ok(Values { found, columns: scanned.columns, rows, lines: scanned.lines, notes: scanned.notes })
}

/// The object or list that a cell has as text, in JSON or as Python prints it.
pub(super) fn parse_literal(text: &str) -> Option<Value> {
    super::literal::parse(text).map(|cell| to_value(&cell, Kind::Jsonl, &represent_infinity()))
}

/// JSON has no infinite numbers, so they become `infinity`.
fn to_value(cell: &Cell, kind: Kind, infinity: &Value) -> Value {
    match cell {
        Cell::Text(text) if text.trim().is_empty() => Value::Null,
        Cell::Text(text) if matches!(kind, Kind::Csv | Kind::Sheet) => strip_formula_guard(text.trim()).into(),
        Cell::Text(text) => text.trim().into(),
        // Python's JSON inside a cell's text keeps the word.
        Cell::Number(text) if text.ends_with("Infinity") && !infinity.is_null() => infinity.clone(),
        Cell::Number(text) => text.parse().map_or_else(|_| text.as_str().into(), Value::Number),
        Cell::List(items) => items.iter().map(|item| to_value(item, kind, infinity)).collect(),
        Cell::Map(fields) => fields.iter().map(|(name, cell)| (name.clone(), to_value(cell, kind, infinity))).collect(),
        Cell::Infinity => infinity.clone(),
        Cell::Null | Cell::NaN | Cell::Bytes(_) => Value::Null,
    }
}

struct Scanned {
    found: Vec<Option<String>>,
    columns: Vec<String>,
    lines: Vec<usize>,
    notes: Vec<String>,
}

/// Calls `on_row` with each row, the names in the file of the `requested` columns, and the kind of file.
fn scan_columns(
    path: &Path,
    requested: &[&[&str]],
    role: &'static str,
    options: &OpenOptions,
    mut on_row: impl FnMut(&Cell, &[Option<String>], Kind),
) -> Result<Scanned, DataError> {
    let kind = kind_of(path).unwrap_or(Kind::Jsonl);
    let (mut table, mut header) = formats::open(path, kind, options)?;
    let mut columns = Vec::from_iter(header.columns.iter().map(|column| column.name.clone()));
    if label_studio::is_export(&columns)
        && let Some(annotations) = Annotations::read(&*table, columns.iter().any(|name| name == "predictions"))?
    {
        header.columns.clear();
        columns.clone_from(&annotations.columns);
        table = Box::new(annotations);
    }
    let find = |name: &&str| {
        let loosely = || columns.iter().find(|column| folded(strip_formula_guard(column)) == folded(name)).cloned();
        spelled(name, &header.columns).or_else(loosely)
    };
    let found = Vec::from_iter(requested.iter().map(|names| names.iter().find_map(find)));
    let mut projection = Vec::from_iter(found.iter().flatten().map(|name| (name.as_str(), role)));
    // A field may have the name of another column that is asked for.
    projection.sort_unstable();
    projection.dedup();
    let mut lines = Vec::new();
    let mut failure = None;
    table.scan(&projection, &mut |row| {
        let line = row.line.unwrap_or(row.number + 1) as usize;
        match row.cells {
            Ok(cells) => {
                on_row(&cells, &found, kind);
                lines.push(line);
                ControlFlow::Continue(())
            }
            Err(fault) => {
                failure = Some(format!("line {line}: {}", fault.reason));
                ControlFlow::Break(())
            }
        }
    })?;
    match failure {
        Some(reason) => Err(DataError::Format { path: path.into(), format: "a table", reason }),
        None => Ok(Scanned { found, columns, lines, notes: header.notes }),
    }
}
