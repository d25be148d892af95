//! Reads known labels from a table with a column for each field. An empty cell is no label.

use super::Found;
use super::tables::{Written, read_labels};
use crate::field_table::FieldTable;
use crate::matching::is_key_column;
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::dataset::FieldCell;
use quorum_data::schema::{Reading, Schema};
use quorum_votes::inputs::RunInputs;

pub(super) fn read_field_table(inputs: &RunInputs, schema: &Schema, source: &str) -> Result<Found, String> {
    let table = FieldTable::read_known(source, schema, inputs.train())?;
    let values = &table.values;
    if values.is_labels() {
        return Err(
            "its fields were written by a model; give the run that you reviewed, save a corrected copy over its \
             original, or keep only `image` and the values that you checked"
                .into(),
        );
    }
    let mut notes = values.notes.clone();
    let mut cells = Vec::new();
    let mut passed_over = Vec::new();
    for (index, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
        let Some(column) = values.column(index) else { continue };
        let (format, assumptions) = values.infer_format(index, field);
        notes.extend(assumptions);
        for (image, lines) in &table.matches.rows {
            let records = &inputs.train().cells_in(image.input_row())[questions[0].index..];
            for &line in lines {
                let place = table.name_line(line);
                let word = column[line].as_str().map(|word| format!("`{}` in {place}", printable(word, 40)));
                let FieldCell::Filled(value) = values.cell(index, line) else {
                    passed_over.extend(word);
                    continue;
                };
                let texts = field.split(value).map_err(|why| format!("{place}: {why}"))?;
                for ((record, question), text) in records.iter().zip(questions).zip(texts) {
                    let text = match question.interpret(&text, format) {
                        Reading::Value(label) => label,
                        Reading::Unknown => {
                            passed_over.extend(word.clone());
                            continue;
                        }
                        // Reading the text once more gives the message.
                        _ => text,
                    };
                    cells.push((record, Written { text, place: place.clone(), is_folder: false }));
                }
            }
        }
    }
    cells.sort_by_key(|(record, _)| record.row);
    let mut found = read_labels(inputs, &cells)?;
    found.notes.push(table.matches.describe_keys());
    found.notes.extend(table.matches.warnings());
    found.notes.extend(notes);
    found.notes.extend(warn_of_unused_columns(&table));
    found.notes.extend(passed_over.first().map(|first| {
        let number = count(passed_over.len() as u64, "cell");
        format!("took no label from {number}, such as {first}; write `absent`, or `new: TEXT` for that very text")
    }));
    found.strays.extend(table.matches.strays.into_iter().map(|stray| stray.name));
    Ok(found)
}

/// A field may be there under another heading.
fn warn_of_unused_columns(table: &FieldTable) -> Option<String> {
    let missing = table.values.list_missing_fields();
    let mut unused = table.values.list_other_columns();
    unused.retain(|name| !is_key_column(name));
    if missing.is_empty() || unused.is_empty() {
        return None;
    }
    let list = |names: &[&str]| printable(&format!("`{}`", names.join("`, `")), 300);
    Some(format!(
        "warning: it has no column for {}, and nothing is read from {}; name each column as its field",
        list(&missing),
        list(&unused)
    ))
}
