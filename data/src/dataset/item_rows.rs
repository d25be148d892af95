//! Lists as other tools write them: with a row for each item, which repeats its document's own fields, or with notes
//! between the items.

use super::field_values::{FieldValues, read_documents};
use super::name::quoted;
use crate::error::DataError;
use crate::schema::{ItemSchema, MERGED, SchemaField, fold_key, plain_text};
use quorum_core::text::count;
use serde_json::Value;
use std::path::Path;

/// A list of which each row has one item.
pub struct ItemRows {
    /// The index of the list's field.
    field: usize,
    /// The table's columns that hold its items.
    pub columns: Vec<String>,
}

impl FieldValues {
    /// Gives each row a list of one item, for every list that has no column of its own but columns for its items.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn add_item_rows(&mut self, path: &Path) -> Result<Vec<ItemRows>, DataError> {
        let mut lists = Vec::new();
        for (at, field) in self.schema.fields.clone().iter().enumerate() {
            let Some(items) = field.items().filter(|items| items.has_objects() && !self.table.found[at]) else {
                continue;
            };
            let Some(found) = self.find_item_columns(field, items) else { continue };
            let columns = Vec::from_iter(found.iter().map(|(_, column)| column.clone()));
            let cells = read_documents(path, &Vec::from_iter(columns.iter().map(String::as_str)), &self.schema)?;
            for (row, cells) in self.table.rows.iter_mut().zip(cells.rows) {
                if !cells.iter().all(Value::is_null) {
                    let item = Value::from_iter(found.iter().map(|(key, _)| key.clone()).zip(cells));
                    row[at] = vec![item].into();
                } else if !row[..self.schema.fields.len()].iter().all(Value::is_null) {
                    // A line without any value says nothing about the list.
                    row[at] = Value::Array(Vec::new());
                }
            }
            self.table.found[at] = true;
            self.notes.push(format!(
                "each row is an item of `{}`, from the columns {}",
                field.name,
                quoted(&columns.join(", "))
            ));
            lists.push(ItemRows { field: at, columns });
        }
        Ok(lists)
    }

    /// Each key of an item that the table has, with its column. A column such as `name` may be about anything, so
    /// most keys must have one, unless a column has the list's name in front.
    fn find_item_columns(&self, list: &SchemaField, items: &ItemSchema) -> Option<Vec<(String, String)>> {
        let find = |name: &str| self.columns().iter().find(|column| fold_key(column) == fold_key(name));
        let singular = list.name.strip_suffix('s').unwrap_or(&list.name);
        let mut found = Vec::new();
        let mut has_prefix = false;
        for column in items.columns() {
            let key = &column.field.name;
            let prefixed = find(&format!("{}.{key}", list.name)).or_else(|| find(&format!("{singular}.{key}")));
            let prefixed = prefixed.filter(|name| !self.is_taken(name, list));
            has_prefix |= prefixed.is_some();
            let heading = prefixed.or_else(|| find(key).filter(|name| !self.is_taken(name, list)));
            found.extend(heading.map(|heading| (key.clone(), heading.clone())));
        }
        (has_prefix || 2 * found.len() > items.columns().len()).then_some(found)
    }

    /// Whether a column may as well belong to a field of the document, or to the items of another list.
    fn is_taken(&self, column: &str, list: &SchemaField) -> bool {
        let is_named = |field: &SchemaField| fold_key(&field.name) == fold_key(column);
        self.schema.fields.iter().filter(|other| other.name != list.name).any(|other| {
            is_named(other) || other.items().is_some_and(|items| items.columns().iter().any(|key| is_named(&key.field)))
        })
    }

    /// Whether a row has an item and none of its document's own fields, as spreadsheets write all but the first.
    /// A last row with fewer cells than the one above is a sum instead. `line` is not the first.
    pub fn continues_document(&self, line: usize, lists: &[ItemRows]) -> bool {
        let count_item_cells = |line: usize| {
            let items = lists.iter().filter_map(|list| self.table.rows[line][list.field][0].as_object());
            items.flat_map(|item| item.values()).filter(|cell| !cell.is_null()).count()
        };
        let is_sum = line + 1 == self.table.rows.len() && count_item_cells(line) < count_item_cells(line - 1);
        let is_list = |at: usize| lists.iter().any(|list| list.field == at);
        let has_own_fields =
            (0..self.schema.fields.len()).any(|at| !is_list(at) && !is_ditto(&self.table.rows[line][at]));
        count_item_cells(line) > 0 && !has_own_fields && !is_sum
    }

    /// Puts all items of one document into the first of its `lines`, and fills that line's blank fields from the
    /// others.
    ///
    /// # Errors
    /// Two lines differ in a field of the document.
    pub fn join_item_rows(&mut self, lines: &[usize], lists: &[ItemRows]) -> Result<(), String> {
        let Some((&first, others)) = lines.split_first() else { return Ok(()) };
        for (at, field) in self.schema.fields.iter().enumerate() {
            let is_list = lists.iter().any(|list| list.field == at);
            for &other in others {
                let value = self.table.rows[other][at].clone();
                match (&mut self.table.rows[first][at], value) {
                    (Value::Array(items), Value::Array(more)) if is_list => items.extend(more),
                    (joined, value) if is_ditto(&value) || *joined == value => {}
                    (joined @ Value::Null, value) => *joined = value,
                    _ => {
                        return Err(format!(
                            "lines {} and {} are about one document, but differ in `{}`; keep one value",
                            self.table.lines[first], self.table.lines[other], field.name
                        ));
                    }
                }
            }
        }
        Ok(())
    }

    /// Removes the entries of each list that are no items, and notes how many there were.
    pub fn leave_out_notes(&mut self) {
        for (at, field) in self.schema.fields.iter().enumerate() {
            let Some(items) = field.items() else { continue };
            let mut left_out = 0;
            let mut first_line = None;
            for (row, line) in self.table.rows.iter_mut().zip(&self.table.lines) {
                let Some((list, notes)) = items.leave_out_notes(&plain_text(&row[at])) else { continue };
                row[at] = list.into();
                left_out += notes;
                first_line.get_or_insert(line);
            }
            if let Some(line) = first_line {
                self.notes.push(format!(
                    "warning: left out {} of `{}` with none of the schema's keys, first on line {line}",
                    count(left_out as u64, "line"),
                    field.name
                ));
            }
        }
    }
}

/// Whether a cell of a document's own field leaves its value to the document's first row.
fn is_ditto(cell: &Value) -> bool {
    cell.is_null() || cell == MERGED
}
