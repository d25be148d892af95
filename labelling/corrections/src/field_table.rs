//! A table with a column for each field of a schema: a voter's file, or a person's labels.

use super::matching::{FoundKeys, Matches, RowKeys, find_keys, match_lines, read_keys};
use super::paths::file_of;
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::Dataset;
use quorum_data::dataset::FieldValues;
use quorum_data::schema::Schema;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

pub struct FieldTable<'a> {
    pub values: FieldValues,
    keys: Vec<RowKeys>,
    /// Its records are images, not cells.
    pub matches: Matches<'a>,
}

impl<'a> FieldTable<'a> {
    /// Reads the file, and finds the images of `data` that its lines are about.
    ///
    /// # Errors
    /// It cannot be read, has none of the fields, or is about none of the images.
    pub fn read(source: &str, schema: &Schema, data: &'a Dataset) -> Result<Self, String> {
        let path = locate(source)?;
        let values = FieldValues::read(path, schema).map_err(|error| error.to_string())?;
        Self::match_tool_output(values, path, schema, data)
    }

    /// As [`Self::read`], for a person's table, which has the usual keys.
    pub(crate) fn read_known(source: &str, schema: &Schema, data: &'a Dataset) -> Result<Self, String> {
        let path = locate(source)?;
        let values = FieldValues::read(path, schema).map_err(|error| error.to_string())?;
        require_fields(&values, schema)?;
        let mut keys = read_keys(path)?;
        if schema.has_field("id") {
            // That column holds the field's values, and names no row.
            keys.iter_mut().for_each(|keys| keys.id = None);
        }
        Self::match_keys(values, keys, path, data)
    }

    /// The table may have a row for each item of a list, and any column may name its files.
    fn match_tool_output(
        mut values: FieldValues,
        path: &Path,
        schema: &Schema,
        data: &'a Dataset,
    ) -> Result<Self, String> {
        values.leave_out_notes();
        let lists = values.add_item_rows(path).map_err(|error| error.to_string())?;
        require_fields(&values, schema)?;

        let fields = schema.fields.iter().map(|field| field.name.clone());
        let answers = Vec::from_iter(fields.chain(lists.iter().flat_map(|list| list.columns.clone())));
        let FoundKeys { mut keys, note } = find_keys(path, data.input_rows(), &answers)?;
        values.notes.extend(note);
        if lists.is_empty() {
            return Self::match_keys(values, keys, path, data);
        }

        // A spreadsheet may name the file only beside the first item.
        let mut continuing = Vec::new();
        for line in 1..keys.len().min(values.lines().len()) {
            if keys[line].name().is_empty() && values.continues_document(line, &lists) {
                keys[line] = keys[line - 1].clone();
                continuing.push(values.lines()[line]);
            }
        }
        if let Some(first) = continuing.first() {
            let lines = count(continuing.len() as u64, "line");
            values
                .notes
                .push(format!("the document above gets the items of {lines} without a file, first line {first}"));
        }
        let mut table = Self::match_keys(values, keys, path, data)?;
        // Rows of the data with the same content share their lines.
        let documents = BTreeSet::from_iter(table.matches.rows.iter().map(|(_, lines)| lines.clone()));
        for lines in documents {
            table.values.join_item_rows(&lines, &lists)?;
        }
        for (_, lines) in &mut table.matches.rows {
            lines.truncate(1);
        }
        Ok(table)
    }

    fn match_keys(values: FieldValues, keys: Vec<RowKeys>, path: &Path, data: &'a Dataset) -> Result<Self, String> {
        if keys.len() != values.lines().len() {
            return Err("it changed while it was read; repeat the command".into());
        }
        let matches = match_lines(&keys, data.input_rows(), Some(path)).require_any()?;
        Ok(Self { values, keys, matches })
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.values.columns().iter().any(|column| column == name)
    }

    /// The values of the field with this index, one for each line; `None` if the table lacks it.
    pub fn column(&self, field: usize) -> Option<Vec<&Value>> {
        self.values.column(field)
    }

    /// The same for the field's confidences.
    pub fn confidences(&self, field: usize) -> Option<Vec<&Value>> {
        self.values.confidences(field)
    }

    /// `line 7 (receipts/12.jpg)`.
    pub fn name_line(&self, line: usize) -> String {
        format!("line {} ({})", self.values.lines()[line], printable(&self.keys[line].name(), 80))
    }
}

fn locate(source: &str) -> Result<&Path, String> {
    if file_of(source) != source {
        let message = "with --schema, each field is read from the column of its name, and this one has no replies \
                       with the fields; remove the #COLUMN";
        return Err(message.into());
    }
    Ok(Path::new(source))
}

fn require_fields(values: &FieldValues, schema: &Schema) -> Result<(), String> {
    let missing = values.list_missing_fields();
    if missing.len() < schema.fields.len() {
        return Ok(());
    }
    Err(format!(
        "it has no column for a field ({}), only {}; name its columns as the schema does, or give a column `response` \
         with the text of each reply",
        printable(&missing.join(", "), 200),
        printable(&values.columns().join(", "), 200)
    ))
}
