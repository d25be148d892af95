//! A voter's file with a column for each field of a schema, and perhaps a column of confidences beside it.

use super::strays::describe_strays;
use super::table::{is_no_number, parse_probability};
use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_data::schema::Schema;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_preflight::prepare::field_table::FieldTable;
use serde_json::Value;

pub(super) fn read_ballots(source: &str, schema: &Schema, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let table = FieldTable::read(source, schema, inputs.train()).map_err(anyhow::Error::msg)?;
    let mut notes = vec![format!("its fields vote, {}", table.matches.describe_keys())];
    let mut ballots = Ballots::new();
    for (index, (field, questions)) in schema.by_field(&schema.questions).enumerate() {
        let Some(column) = table.column(index) else {
            notes.push(format!("it has no column `{}`, so it does not vote on that field", field.name));
            continue;
        };
        let confidences = table.confidences(index);
        for (image, lines) in &table.matches.rows {
            let line = lines[0];
            for &other in lines {
                let [first, second] = [line, other].map(|line| table.name_line(line));
                ensure!(column[other] == column[line], "{first} and {second} differ in `{}`; keep one", field.name);
            }
            let confidence = confidences.as_ref().map(|all| read_confidence(all[line])).transpose();
            let confidence = confidence.with_context(|| table.name_line(line))?;
            // Where a file has confidences, a blank without one is a failure, and not the vote "absent".
            if column[line].is_null() && confidence == Some(None) {
                continue;
            }
            let cells = &inputs.train().cells_of(image.row)[questions[0].index..][..questions.len()];
            let own = Ballot::from_value(inputs, field, cells, column[line], confidence.flatten().unwrap_or(1.0));
            ballots.extend(cells.iter().map(|cell| cell.row).zip(own));
        }
    }
    for note in notes.into_iter().chain(describe_strays(&table.matches)).chain(table.matches.warnings()) {
        notify(&format!("{}: {note}", shell::path(source.as_ref())));
    }
    Ok(ballots)
}

fn read_confidence(cell: &Value) -> anyhow::Result<Option<f32>> {
    let text = cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
    (!is_no_number(&text)).then(|| parse_probability(&text)).transpose()
}
