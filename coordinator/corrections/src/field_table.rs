//! A table with a column for each field of a schema: a voter's file, or a person's labels.

use super::matching::{Matches, RowKeys, match_lines, read_keys};
use super::paths::file_of;
use quorum_cluster::foreign::printable;
use quorum_data::dataset::FieldValues;
use quorum_data::schema::Schema;
use quorum_data::{DataError, Dataset};
use serde_json::Value;
use std::path::Path;

pub struct FieldTable<'a> {
    #[doc(hidden)]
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
        Self::read_with(source, schema, data, FieldValues::read)
    }

    /// As [`Self::read`], by the newest rules.
    pub(crate) fn read_whole(source: &str, schema: &Schema, data: &'a Dataset) -> Result<Self, String> {
        Self::read_with(source, schema, data, FieldValues::read_whole)
    }

    fn read_with(
        source: &str,
        schema: &Schema,
        data: &'a Dataset,
        read: fn(&Path, &Schema) -> Result<FieldValues, DataError>,
    ) -> Result<Self, String> {
        if file_of(source) != source {
            return Err("with --schema, each field is read from the column of its name; remove the #COLUMN".into());
        }
        let path = Path::new(source);
        let values = read(path, schema).map_err(|error| error.to_string())?;
        let fields = values.list_missing_fields();
        if fields.len() == schema.fields.len() {
            return Err(format!(
                "it has no column for a field ({}), only {}; name its columns as the schema does",
                printable(&fields.join(", "), 200),
                printable(&values.columns().join(", "), 200)
            ));
        }
        let mut keys = read_keys(path)?;
        if schema.has_field("id") {
            // That column holds the field's values, and names no row.
            keys.iter_mut().for_each(|keys| keys.id = None);
        }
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
