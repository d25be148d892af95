//! With a schema, an image's labels are in the columns that are named as the fields.

use super::{Dataset, Values, read_values};
use crate::error::DataError;
use crate::schema::{ABSENT, CellLabels, ColumnFormat, FieldQuestion, Schema, SchemaField};
use serde_json::Value;
use std::sync::Arc;

/// One field's columns in one file.
struct FieldColumn<'a> {
    field: &'a SchemaField,
    questions: &'a [Arc<FieldQuestion>],
    table: &'a Values,
    /// Where its values are in a row of the table, and its confidences, if it has any.
    at: usize,
    confidences_at: Option<usize>,
    format: ColumnFormat,
}

impl Dataset {
    /// Gives the rows the labels that the data itself has beyond a column of answers: with a schema, the columns of
    /// its fields, and otherwise the folders that its images are in.
    ///
    /// # Errors
    /// There is no such column, or a value does not fit its field; or as for [`Self::label_by_folders`].
    pub fn find_labels(&mut self) -> Result<(), DataError> {
        match self.schema().cloned() {
            Some(schema) => self.edit_input_rows(|images| images.read_field_columns(&schema)),
            None => self.label_by_folders(),
        }
    }

    /// Makes each record's answer the object of its labelled fields.
    fn read_field_columns(&mut self, schema: &Schema) -> Result<(), DataError> {
        let fields = Vec::from_iter(schema.fields.iter().map(|field| field.name.clone()));
        let confidences = Vec::from_iter(schema.fields.iter().map(|field| field.confidence_column()));
        let names = Vec::from_iter(fields.iter().chain(&confidences).map(String::as_str));
        let no_columns = || {
            let reason = format!(
                "it has no labels; give a table with the column `image` and a column for each field ({})",
                fields.join(", ")
            );
            DataError::FieldLabels { reason }
        };
        if self.is_image_folder {
            return Err(no_columns());
        }
        for file in self.files.clone() {
            let table = read_values(&file.path, &names)?;
            if !table.found[..fields.len()].contains(&true) {
                return Err(no_columns());
            }
            let lacking = fields.iter().zip(&table.found).filter(|(_, found)| !**found);
            for note in lacking.map(|(name, _)| format!("there is no column `{name}`, so that field has no labels")) {
                self.notes.extend((!self.notes.contains(&note)).then_some(note));
            }
            let columns = FieldColumn::list(schema, &table);
            for line in 0..table.rows.len() {
                let row = file.first + line as u64;
                let Ok(at) = self.records.binary_search_by_key(&row, |record| record.row) else { continue };
                let labels: Result<Vec<CellLabels>, String> = columns.iter().map(|column| column.read(line)).collect();
                let labels = labels.map_err(|why| DataError::FieldLabels { reason: self.describe_row(row, &why) })?;
                self.records[at].answer = schema.to_object(&labels.concat());
            }
        }
        self.digests.take();
        Ok(())
    }
}

impl<'a> FieldColumn<'a> {
    fn list(schema: &'a Schema, table: &'a Values) -> Vec<Self> {
        let mut columns = Vec::new();
        for (at, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
            let texts = table.rows.iter().filter_map(|row| row[at].as_str());
            let confidences_at = Some(schema.fields.len() + at).filter(|&at| table.found[at]);
            let shown = ColumnFormat::infer(field, texts);
            // Only `label` writes confidences beside the values.
            let format = if confidences_at.is_some() { shown.or(ColumnFormat::OWN) } else { shown };
            columns.push(Self { field, questions, table, at, confidences_at, format });
        }
        columns
    }

    /// The field's labels in a line. A blank is "absent" where the field allows null, unless the table has confidences
    /// and that is blank too. Any other blank is no label.
    fn read(&self, line: usize) -> Result<CellLabels, String> {
        let row = &self.table.rows[line];
        let value = &row[self.at];
        let is_known = self.table.found[self.at] && self.confidences_at.is_none_or(|at| !row[at].is_null());
        if value.is_null() && !(self.field.is_nullable && is_known) {
            return Ok(vec![None; self.questions.len()]);
        }
        let name = &self.field.name;
        let texts = self.field.split(value).map_err(|why| format!("column `{name}`: {why}"))?;
        let read = |(question, text): (&Arc<FieldQuestion>, String)| match question.read(&text, self.format) {
            Some(label) if self.field.allows(&label) => Ok(Some(label)),
            Some(label) if label == ABSENT => Ok(None),
            _ => Err(self.describe_misfit(value)),
        };
        self.questions.iter().zip(texts).map(read).collect()
    }

    fn describe_misfit(&self, value: &Value) -> String {
        let name = &self.field.name;
        let expected = self.field.describe_type();
        format!("column `{name}`: {:.80} does not fit, or can be read in two ways; write {expected}", value.to_string())
    }
}
