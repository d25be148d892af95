//! Reads known labels from a table with a column for each field. A blank cell is no label.

use super::Found;
use super::tables::{Written, read_labels};
use crate::field_table::FieldTable;
use quorum_data::schema::{ColumnFormat, Schema, is_ambiguous};
use quorum_labels::inputs::RunInputs;
use serde_json::Value;

/// What tools write into the cells that nobody has filled in.
const BLANKS: [&str; 6] = ["null", "none", "nan", "n/a", "<na>", "-"];

pub(super) fn read_field_table(inputs: &RunInputs, schema: &Schema, source: &str) -> Result<Found, String> {
    let table = FieldTable::read(source, schema, inputs.train())?;
    if table.has_column("source") && (0..schema.fields.len()).any(|field| table.confidences(field).is_some()) {
        return Err(
            "its fields were written by a model; give a table of your own labels, or the run that you reviewed".into(),
        );
    }
    let mut cells = Vec::new();
    for (index, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
        let Some(column) = table.column(index) else { continue };
        let format = ColumnFormat::infer(field, column.iter().filter_map(|value| value.as_str()));
        let is_blank = |value: &Value| match value.as_str() {
            Some(text) => BLANKS.contains(&&*text.to_lowercase()) && !questions[0].choices().iter().any(|n| n == text),
            None => value.is_null(),
        };
        for (image, lines) in &table.matches.rows {
            let records = &inputs.train().cells_of(image.row)[questions[0].index..];
            for &line in lines.iter().filter(|&&line| !is_blank(column[line])) {
                let place = table.name_line(line);
                let texts = field.split(column[line]).map_err(|why| format!("{place}: {why}"))?;
                for ((record, question), text) in records.iter().zip(questions).zip(texts) {
                    let label = question.read(&text, format).filter(|label| !is_ambiguous(label));
                    cells.push((
                        record,
                        Written { text: label.unwrap_or(text), place: place.clone(), is_folder: false },
                    ));
                }
            }
        }
    }
    cells.sort_by_key(|(record, _)| record.row);
    let mut found = read_labels(inputs, &cells)?;
    found.notes.push(table.matches.describe_keys());
    found.notes.extend(table.matches.warnings());
    found.strays.extend(table.matches.strays.into_iter().map(|stray| stray.name));
    Ok(found)
}
