//! Reads the lists of a workbook from their own sheets, and those of a CSV file from the files beside it.

use super::SheetRequest;
use super::fields::read_typed_values;
use super::kinds::{Kind, kind_of};
use super::name::quoted;
use crate::error::DataError;
use crate::schema::{DocumentKey, ListTable, SchemaField};
use serde_json::Value;
use std::collections::HashSet;
use std::path::Path;

const KEY_COLUMNS: [&str; 3] = ["row", "image", "item"];

pub(super) struct ListValues {
    /// The items of each document.
    pub lists: Vec<Vec<Value>>,
    pub warning: Option<String>,
}

/// `None` if the file of the `documents` has no table for this list. `is_own` says that Quorum wrote it.
pub(super) fn read_lists(
    path: &Path,
    table: &ListTable,
    documents: &[DocumentKey],
    is_own: bool,
) -> Result<Option<ListValues>, DataError> {
    let beside = table.locate_beside(path);
    let path = match kind_of(path) {
        Some(Kind::Sheet) => path,
        Some(Kind::Csv) if beside.is_file() => &beside,
        _ => return Ok(None),
    };
    let names = Vec::from_iter(KEY_COLUMNS.into_iter().chain(table.headings.iter().map(String::as_str)));
    let values = read_typed_values(path, &names, SheetRequest::for_list(table))?;
    if values.columns.is_empty() {
        return Ok(None);
    }
    if let Some((name, _)) = names.iter().zip(&values.found).skip(KEY_COLUMNS.len()).find(|(_, found)| !**found) {
        let reason = format!("the items of `{}` have no column `{}`; add it", table.name, quoted(name));
        return Err(DataError::Format { path: path.into(), format: "a table", reason });
    }

    let to_key = |row: &Vec<Value>| (DocumentKey::from_cells(&row[0], &row[1]), ListTable::read_number(&row[2]));
    let groups = ListTable::group_lines(documents, &Vec::from_iter(values.rows.iter().map(to_key)));
    let cells_of = |line: usize| &values.rows[line][KEY_COLUMNS.len()..];
    let to_item = |&line: &usize| {
        let cells = table.items.columns().iter().zip(cells_of(line));
        table.items.join_cells(cells.map(|(column, cell)| restore_type(&column.field, cell, is_own)))
    };
    let used: HashSet<&usize> = groups.iter().flatten().collect();
    let stray = (0..values.rows.len()).find(|line| !used.contains(line) && !cells_of(*line).iter().all(Value::is_null));
    Ok(Some(ListValues {
        lists: groups.iter().map(|group| group.iter().map(to_item).collect()).collect(),
        warning: stray.map(|line| table.warn_of_stray(values.lines[line])),
    }))
}

fn restore_type(field: &SchemaField, cell: &Value, is_own: bool) -> Value {
    cell.as_str().filter(|_| is_own).and_then(|text| field.read_own_number(text)).unwrap_or_else(|| cell.clone())
}
