//! A table with a column for each field of a schema: a voter's file, or a person's labels.

use super::matching::{Matches, RowKeys, match_lines, read_keys};
use super::paths::file_of;
use quorum_cluster::foreign::printable;
use quorum_data::Dataset;
use quorum_data::dataset::{Values, read_values};
use quorum_data::schema::Schema;
use serde_json::Value;
use std::path::Path;

pub struct FieldTable<'a> {
    /// Each field's column, and then each field's column of confidences.
    values: Values,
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
        if file_of(source) != source {
            return Err("with --schema, each field is read from the column of its name; remove the #COLUMN".into());
        }
        let path = Path::new(source);
        let fields = Vec::from_iter(schema.fields.iter().map(|field| field.name.clone()));
        let confidences = Vec::from_iter(schema.fields.iter().map(|field| field.confidence_column()));
        let names = Vec::from_iter(fields.iter().chain(&confidences).map(String::as_str));
        let values = read_values(path, &names).map_err(|error| error.to_string())?;
        if !values.found[..fields.len()].contains(&true) {
            return Err(format!(
                "it has no column for a field ({}), only {}; name its columns as the schema does",
                printable(&fields.join(", "), 200),
                printable(&values.columns.join(", "), 200)
            ));
        }
        let keys = read_keys(path)?;
        if keys.len() != values.rows.len() {
            return Err("it changed while it was read; repeat the command".into());
        }
        let matches = match_lines(&keys, data.input_rows(), Some(path)).require_any()?;
        Ok(Self { values, keys, matches })
    }

    pub fn has_column(&self, name: &str) -> bool {
        self.values.columns.iter().any(|column| column == name)
    }

    /// The values of the field with this index, one for each line; `None` if the table lacks it.
    pub fn column(&self, field: usize) -> Option<Vec<&Value>> {
        self.values.found[field].then(|| self.values.rows.iter().map(|row| &row[field]).collect())
    }

    /// The same for the field's confidences.
    pub fn confidences(&self, field: usize) -> Option<Vec<&Value>> {
        self.column(self.values.found.len() / 2 + field)
    }

    /// `line 7 (receipts/12.jpg)`.
    pub fn name_line(&self, line: usize) -> String {
        format!("line {} ({})", self.values.lines[line], printable(&self.keys[line].name(), 80))
    }
}
