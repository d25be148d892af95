//! A voter's file with a column for each field of a schema, and perhaps a column of confidences beside it.

use super::restored::RestoredCells;
use super::strays::describe_strays;
use super::table::{is_missing_number, parse_probability};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::dataset::FieldCell;
use quorum_data::schema::Schema;
use quorum_preflight::prepare::field_table::FieldTable;
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use serde_json::Value;

pub(super) fn read_ballots(source: &str, schema: &Schema, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let table = FieldTable::read(source, schema, inputs.train()).map_err(anyhow::Error::msg)?;
    let restored = RestoredCells::read(source.as_ref(), inputs);
    let mut notes = vec![format!("its fields vote, {}", table.matches.describe_keys())];
    notes.extend(table.values.notes.iter().cloned());
    let mut ballots = Ballots::with_capacity(table.matches.rows.len() * schema.questions.len());
    for (index, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
        let Some(column) = table.column(index) else {
            let remedy = if field.items().is_some() {
                "; if each row is an item, name its columns as the items' fields"
            } else {
                ""
            };
            notes.push(format!("it has no column `{}`, so it does not vote on that field{remedy}", field.name));
            continue;
        };
        let confidences = table.confidences(index);
        for (image, lines) in &table.matches.rows {
            let line = lines[0];
            check_lines_agree(&table, lines, &column, &field.name)?;
            let confidence = match &confidences {
                Some(confidences) => read_confidence(confidences[line]).with_context(|| table.name_line(line))?,
                None => Some(1.0),
            };
            let first_cell = questions[0].index;
            let cells = &inputs.train().cells_in(image.input_row())[first_cell..first_cell + questions.len()];
            let written = restored.find_value(image, field);
            let cell = written.as_ref().map_or_else(|| table.values.read_vote(index, line), FieldCell::Filled);
            let field_ballots = match (cell, confidence) {
                (FieldCell::Filled(value), _) => {
                    Ballot::from_value(inputs, field, cells, value, confidence.unwrap_or(1.0))
                }
                (FieldCell::Empty, Some(confidence)) => {
                    Ballot::from_value(inputs, field, cells, &Value::Null, confidence)
                }
                (FieldCell::Failed(why), _) => {
                    vec![Ballot::abstention(why); cells.len()]
                }
                _ => continue,
            };
            ballots.extend(cells.iter().map(|cell| cell.row).zip(field_ballots));
        }
    }

    notes.extend(describe_strays(&table.matches));
    notes.extend(table.matches.warnings());
    for note in notes {
        notify(&format!("{}: {note}", shell::path(source.as_ref())));
    }
    Ok(ballots)
}

/// Fails if the `lines` about one image have different values in a field's column.
fn check_lines_agree(table: &FieldTable, lines: &[usize], column: &[&Value], field: &str) -> anyhow::Result<()> {
    let first = lines[0];
    for &other in &lines[1..] {
        ensure!(
            column[other] == column[first],
            "{} and {} differ in `{field}`; keep one",
            table.name_line(first),
            table.name_line(other)
        );
    }
    Ok(())
}

fn read_confidence(cell: &Value) -> anyhow::Result<Option<f32>> {
    let text = match cell {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    if is_missing_number(&text) {
        return Ok(None);
    }
    parse_probability(&text).map(Some)
}
