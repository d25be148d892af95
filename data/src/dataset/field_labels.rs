//! With a schema, an image's labels are in the columns that are named as the fields.

use super::name::quoted;
use super::{Dataset, FieldCell, FieldValues};
use crate::error::DataError;
use crate::schema::{ABSENT, CellLabels, ColumnFormat, FieldQuestion, Reading, Schema, SchemaField};
use serde_json::Value;
use std::sync::Arc;

/// One field's column in one file.
struct FieldColumn<'a> {
    /// The field's place in the schema.
    at: usize,
    field: &'a SchemaField,
    questions: &'a [Arc<FieldQuestion>],
    is_there: bool,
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
            let table = FieldValues::read(&file.path, schema)?;
            let lacking = table.list_missing_fields();
            if lacking.len() == fields.len() {
                return Err(no_columns());
            }
            let mut notes = table.notes.clone();
            notes
                .extend(lacking.iter().map(|name| format!("there is no column `{name}`, so that field has no labels")));
            let mut columns = Vec::new();
            for (at, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
                let (format, assumptions) = table.infer_format(at, field);
                notes.extend(assumptions);
                columns.push(FieldColumn { at, field, questions, is_there: !lacking.contains(&&*field.name), format });
            }
            notes.retain(|note| !self.notes.contains(note));
            self.notes.extend(notes);
            for line in 0..table.lines().len() {
                let row = file.first + line as u64;
                let Ok(at) = self.records.binary_search_by_key(&row, |record| record.row) else { continue };
                let labels: Result<Vec<CellLabels>, String> =
                    columns.iter().map(|column| column.read(&table, line)).collect();
                let labels = labels.map_err(|why| DataError::FieldLabels { reason: self.describe_row(row, &why) })?;
                self.records[at].answer = schema.to_object(&labels.concat());
            }
        }
        self.digests.take();
        Ok(())
    }
}

impl FieldColumn<'_> {
    /// The field's labels in a line. An empty cell is "absent" where the field allows null, and otherwise no label.
    fn read(&self, table: &FieldValues, line: usize) -> Result<CellLabels, String> {
        let value = match table.cell(self.at, line) {
            FieldCell::Filled(value) => value,
            FieldCell::Empty if self.is_there && self.field.is_nullable => &Value::Null,
            FieldCell::Empty | FieldCell::Failed(_) => return Ok(vec![None; self.questions.len()]),
        };
        let name = &self.field.name;
        let texts = self.field.split(value).map_err(|why| format!("column `{name}`: {why}"))?;
        self.questions.iter().zip(texts).map(|(question, text)| self.read_cell(question, &text, value)).collect()
    }

    fn read_cell(&self, question: &FieldQuestion, text: &str, value: &Value) -> Result<Option<String>, String> {
        match question.interpret(text, self.format) {
            Reading::Unknown => return Ok(None),
            Reading::Failed(why) => return Err(format!("column `{}`: `{}` {why}", self.field.name, quoted(text))),
            _ => {}
        }
        match question.read(text, self.format) {
            Some(label) if self.field.allows(&label) => Ok(Some(label)),
            Some(label) if label == ABSENT => Ok(None),
            _ => Err(self.describe_misfit(value)),
        }
    }

    fn describe_misfit(&self, value: &Value) -> String {
        let name = &self.field.name;
        let expected = self.field.describe_type();
        format!("column `{name}`: {:.80} does not fit, or can be read in two ways; write {expected}", value.to_string())
    }
}
