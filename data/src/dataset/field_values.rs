//! A table with a column for each field of a schema, and perhaps one of confidences beside each. One rule says for
//! every such table which cells are values, which are empty and which have failed.

use super::SheetRequest;
use super::fields::{Values, parse_literal, read_typed_values};
use super::kinds::{Kind, kind_of};
use super::label_studio::{self, ANNOTATION_ID};
use super::line_errors::{find_line_error, is_cut_off};
use super::list_values::read_lists;
use super::name::{folded, quoted};
use super::typed_values::unwrap_typed_cell;
use crate::error::DataError;
use crate::schema::is_exact;
use crate::schema::{
    ColumnFormat, DocumentKey, ListTable, Reading, Schema, SchemaField, WrittenCell, plain_text, restore_identifier,
};
use serde_json::Value;
use std::path::Path;

/// The columns that say something about a whole line. They follow those of the fields.
const LINE_COLUMNS: [&str; 10] = [
    "error",
    "error_message",
    "refusal",
    "finish_reason",
    "status",
    "success",
    ANNOTATION_ID,
    "image_hash",
    "response",
    "source",
];

/// What a line has for a field.
#[derive(Debug, Clone, PartialEq)]
pub enum FieldCell<'a> {
    Filled(&'a Value),
    /// Nothing, on purpose. In a voter's file and in test data, the image then lacks the field.
    Empty,
    /// Nothing that counts, for this reason.
    Failed(String),
}

pub struct FieldValues {
    pub(super) schema: Schema,
    /// Each field's column, then each field's confidences, and then [`LINE_COLUMNS`].
    pub(super) table: Values,
    /// What the user should know about how it was read.
    pub notes: Vec<String>,
}

impl FieldValues {
    /// Reads a table of a model's answers, a person's labels or test data.
    ///
    /// # Errors
    /// The file or one of its rows cannot be read.
    pub fn read(path: &Path, schema: &Schema) -> Result<Self, DataError> {
        let fields = schema.fields.iter().map(|field| field.name.clone());
        let names = Vec::from_iter(fields.chain(schema.fields.iter().map(|field| field.confidence_column())));
        let names = Vec::from_iter(names.iter().map(String::as_str).chain(LINE_COLUMNS));
        let table = read_documents(path, &names, schema)?;
        let mut values = Self { schema: schema.clone(), notes: table.notes.clone(), table };
        label_studio::check_field_names(path, values.columns(), schema)?;
        values.add_nested_fields(path)?;
        values.add_lists(path)?;
        for (at, field) in schema.fields.iter().enumerate() {
            values.restore_types(at, field);
        }
        Ok(values)
    }

    /// Fills in the nested fields that the table has inside their objects, and not under their dotted names.
    fn add_nested_fields(&mut self, path: &Path) -> Result<(), DataError> {
        let nested = Vec::from_iter(self.schema.fields.iter().enumerate().filter(|(_, f)| f.top_key() != f.name));
        let mut keys = Vec::from_iter(nested.iter().map(|(_, field)| field.top_key()));
        keys.dedup();
        if keys.is_empty() {
            return Ok(());
        }
        let objects = read_documents(path, &keys, &self.schema)?;
        for (at, field) in nested {
            let place = keys.iter().position(|key| *key == field.top_key());
            let Some(place) = place.filter(|&place| objects.found[place]) else { continue };
            for (row, objects) in self.table.rows.iter_mut().zip(&objects.rows).filter(|(row, _)| row[at].is_null()) {
                let parsed = objects[place].as_str().and_then(parse_literal);
                row[at] = field.find_below(parsed.as_ref().unwrap_or(&objects[place]));
                self.table.found[at] |= !row[at].is_null();
            }
            self.table.found[at] |= objects.rows.iter().all(|objects| objects[place].is_null());
        }
        Ok(())
    }

    /// Fills in the lists that have tables of their own. Their columns here only count the items.
    fn add_lists(&mut self, path: &Path) -> Result<(), DataError> {
        if !self.schema.has_lists() || !matches!(kind_of(path), Some(Kind::Csv | Kind::Sheet)) {
            return Ok(());
        }
        let keys = read_documents(path, &["row", "image"], &self.schema)?;
        let documents = Vec::from_iter(keys.rows.iter().map(|row| DocumentKey::from_cells(&row[0], &row[1])));
        let places = (0..self.schema.fields.len()).filter(|&at| self.schema.fields[at].items().is_some());
        for (at, table) in places.zip(self.schema.list_tables()) {
            let is_count = |cell: &Value| ListTable::read_number(cell).is_some();
            let Some(found) = read_lists(path, &table, &documents, self.is_own())? else {
                if self.is_own() && self.table.rows.iter().any(|row| is_count(&row[at])) {
                    return Err(DataError::Format {
                        path: path.into(),
                        format: "a table",
                        reason: table.describe_loss(path),
                    });
                }
                continue;
            };
            for (row, items) in self.table.rows.iter_mut().zip(found.lists) {
                if found.warning.is_some() && items.is_empty() && ListTable::read_number(&row[at]) > Some(0.0) {
                    let reason = format!(
                        "some items of `{}` belong to no document; give both tables the same `image`",
                        table.name
                    );
                    return Err(DataError::Format { path: path.into(), format: "a table", reason });
                }
                if is_count(&row[at]) || row[at].is_null() && !items.is_empty() {
                    row[at] = items.into();
                }
            }
            self.table.found[at] = true;
            self.notes.extend(found.warning);
        }
        Ok(())
    }

    /// Undoes what a file without types does to a field's values.
    fn restore_types(&mut self, at: usize, field: &SchemaField) {
        let is_own = self.is_own();
        let submitted = self.place_of(ANNOTATION_ID).filter(|_| self.table.found[at] && !field.tags().is_empty());
        let has_identifiers = field.is_free_text() && self.has_identifiers_as_numbers(at);
        let has_floats = field.is_free_text() && self.has_identifiers_as_floats(at);
        for row in &mut self.table.rows {
            let restored = match &row[at] {
                // Label Studio stores nothing for a choice in which nothing is ticked.
                Value::Null if submitted.is_some_and(|id| !row[id].is_null()) => Some(Value::Array(Vec::new())),
                Value::String(text) if has_identifiers => text.strip_suffix(".0").map(Value::from),
                cell if has_floats => write_exact_float(cell).and_then(|text| text.strip_suffix(".0").map(Value::from)),
                Value::String(text) if is_own => field.read_own_number(text),
                _ => None,
            };
            if let Some(restored) = restored {
                row[at] = restored;
            }
        }
        if has_identifiers {
            self.notes.push(format!("every `{}` ends in `.0`, as pandas writes numbers; that is left out", field.name));
        }
    }

    /// Whether it is the file of `label`, its tasks back from Label Studio, or the file of `answer`.
    fn is_own(&self) -> bool {
        let has_row = self.columns().iter().any(|name| name == "row");
        self.is_labels() && (has_row || self.has("image_hash"))
            || self.has("image_hash") && self.has(ANNOTATION_ID)
            || self.has("finish_reason") && self.has("response") && has_row
    }

    /// pandas writes whole numbers as `10045.0` once their column has a blank.
    fn has_identifiers_as_numbers(&self, at: usize) -> bool {
        let cells = || self.table.rows.iter().map(|row| &row[at]);
        let is_number = |text: &str| text.strip_suffix(".0").is_some_and(|digits| digits.parse::<u64>().is_ok());
        cells().all(|cell| cell.is_null() || cell.as_str().is_some_and(is_number))
            && cells().any(|cell| cell.as_str().and_then(restore_identifier).is_some())
    }

    /// The same in a file with types. A long one loses its `.0` in any case, so the short ones beside it must too.
    fn has_identifiers_as_floats(&self, at: usize) -> bool {
        let cells = || self.table.rows.iter().map(|row| &row[at]);
        cells().all(|cell| cell.is_null() || cell.as_f64().is_some_and(|number| number.fract() == 0.0))
            && cells().filter_map(write_exact_float).any(|text| restore_identifier(&text).is_some())
    }

    /// Where one of [`LINE_COLUMNS`] is in a row, if the table has it and no field has taken its name.
    fn place_of(&self, name: &str) -> Option<usize> {
        let at = 2 * self.schema.fields.len() + LINE_COLUMNS.iter().position(|own| *own == name)?;
        (self.table.found[at] && !self.schema.has_field(name)).then_some(at)
    }

    fn has(&self, name: &str) -> bool {
        self.place_of(name).is_some()
    }

    /// Whether it has the columns of a file that `label` wrote.
    pub fn is_labels(&self) -> bool {
        self.has("source") && (0..self.schema.fields.len()).any(|field| self.confidences(field).is_some())
    }

    /// The names of all its columns.
    pub fn columns(&self) -> &[String] {
        &self.table.columns
    }

    /// Each row's line in the file, counted from 1.
    pub fn lines(&self) -> &[usize] {
        &self.table.lines
    }

    /// The names of the fields that it has no column for.
    pub fn list_missing_fields(&self) -> Vec<&str> {
        let lacking = self.schema.fields.iter().zip(&self.table.found).filter(|(_, found)| !**found);
        lacking.map(|(field, _)| field.name.as_str()).collect()
    }

    /// Its columns that are about no field, apart from those that say something about a whole line.
    pub fn list_other_columns(&self) -> Vec<&str> {
        let fields = self
            .schema
            .fields
            .iter()
            .flat_map(|field| [field.name.clone(), field.top_key().to_owned(), field.confidence_column()]);
        let known = Vec::from_iter(fields.chain(LINE_COLUMNS.map(str::to_owned)).map(|name| folded(&name)));
        self.columns()
            .iter()
            .map(String::as_str)
            .filter(|name| !name.is_empty() && !known.contains(&folded(name.trim_start_matches('\''))))
            .collect()
    }

    /// The values of the field with this index, one for each line; `None` if the table lacks it.
    pub fn column(&self, field: usize) -> Option<Vec<&Value>> {
        self.table.found[field].then(|| self.table.rows.iter().map(|row| &row[field]).collect())
    }

    /// The same for the field's confidences.
    pub fn confidences(&self, field: usize) -> Option<Vec<&Value>> {
        self.column(self.schema.fields.len() + field)
    }

    /// The format of a field's column, and a note on each thing that reading it assumes.
    pub fn infer_format(&self, at: usize, field: &SchemaField) -> (ColumnFormat, Vec<String>) {
        let texts = Vec::from_iter(self.table.rows.iter().filter_map(|row| row[at].as_str()));
        let cells = texts.iter().map(|text| Some(WrittenCell { text, is_typed: false }));
        let format = ColumnFormat::infer_each(field, &[cells.collect()])[0];
        let notes = field.describe_assumptions(texts, format);
        (format, notes.iter().map(|note| note.to_line(&format!("`{}`", field.name))).collect())
    }

    /// A cell of test data or of a person's table. Its value counts even in a line that has failed, which somebody may
    /// have filled in since.
    pub fn cell(&self, field: usize, line: usize) -> FieldCell<'_> {
        let value = &self.table.rows[line][field];
        if self.read_line_column(line, "finish_reason").is_some_and(|reason| is_cut_off(&reason)) {
            return FieldCell::Failed("its response was cut off".into());
        }
        if !self.is_blank(field, value) {
            return FieldCell::Filled(value);
        }
        if let Some(failure) = self.find_failure(field, line) {
            return failure;
        }
        let confidences_at = self.schema.fields.len() + field;
        if self.table.found[confidences_at] && self.table.rows[line][confidences_at].is_null() {
            return FieldCell::Failed("it has no value and no confidence".into());
        }
        FieldCell::Empty
    }

    /// A cell of a voter. Programs put defaults such as 0 into a line that has failed, so these do not count either.
    /// In Quorum's own files, an error is only about the cells that have no value.
    pub fn read_vote(&self, field: usize, line: usize) -> FieldCell<'_> {
        let failure = self.find_failure(field, line).filter(|_| !self.is_own());
        failure.unwrap_or_else(|| self.cell(field, line))
    }

    /// The failure of a cell's line, unless a confidence above 0 shows that this field was read.
    fn find_failure(&self, field: usize, line: usize) -> Option<FieldCell<'_>> {
        let error = find_line_error(|name| self.read_line_column(line, name))?;
        let confidence = &self.table.rows[line][self.schema.fields.len() + field];
        let is_read = plain_text(confidence).contains(|c| matches!(c, '1'..='9'));
        (!is_read).then(|| FieldCell::Failed(format!("its line has the error `{}`", quoted(&error))))
    }

    /// What a line has in one of [`LINE_COLUMNS`].
    fn read_line_column(&self, line: usize, name: &str) -> Option<String> {
        let at = self.place_of(name)?;
        Some(plain_text(&self.table.rows[line][at]))
    }

    fn is_blank(&self, field: usize, value: &Value) -> bool {
        let field = &self.schema.fields[field];
        let is_word_for_blank = |text: &str| field.read_placeholder(text) == Some(Reading::Blank);
        value.is_null() || value.as_str().is_some_and(is_word_for_blank)
    }
}

pub(super) fn read_documents(path: &Path, names: &[&str], schema: &Schema) -> Result<Values, DataError> {
    let mut values = read_typed_values(path, names, SheetRequest::for_documents(schema))?;
    for cell in values.rows.iter_mut().flatten() {
        unwrap_typed_cell(cell);
    }
    Ok(values)
}

fn write_exact_float(cell: &Value) -> Option<String> {
    (cell.is_f64() && cell.as_f64().is_some_and(is_exact)).then(|| cell.to_string())
}
