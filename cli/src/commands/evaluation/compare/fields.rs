//! With a schema, both models write an object for each image, and they are compared cell by cell.

use super::accuracy::JudgedRows;
use super::cells::list_caveats;
use super::pairs::Comparison;
use crate::answers::results::Mean;
use crate::answers::rows::Row;
use quorum_core::text::{Column, write_table};
use quorum_data::Dataset;
use quorum_data::schema::{InputRow, Schema};
use quorum_votes::evaluate::Gain;
use quorum_votes::inputs::RunInputs;
use serde::Serialize;
use std::collections::HashSet;

/// The result on one field. Its interval is not widened for further looks or for the number of fields.
#[derive(Debug, Serialize)]
pub(super) struct FieldResult {
    name: String,
    rows: u64,
    differing: u64,
    judged: u64,
    wins: u64,
    losses: u64,
    gain: Gain,
    start_accuracy: Option<Mean>,
    candidate_accuracy: Option<Mean>,
}

impl Comparison {
    /// Like [`Self::pair_rows`], for the `cells` of the images that the rows and `trained_on` are about.
    pub fn pair_cells(
        mut self,
        inputs: &RunInputs,
        schema: &Schema,
        cells: &Dataset,
        start_rows: &[Row],
        candidate_rows: &[Row],
        trained_on: &HashSet<u64>,
    ) -> anyhow::Result<Self> {
        self.fields = schema.fields.iter().map(|field| field.name.clone()).collect();
        self.field_caveats = list_caveats(schema, start_rows, candidate_rows);
        let [start, candidate] = [start_rows, candidate_rows].map(|images| {
            let mut rows = split_into_cells(schema, images);
            // A cell without a label is not compared by labels, and was not skipped for that.
            rows.retain(|row| row.response.is_none() || cells.by_row(row.row).is_some());
            rows
        });
        let trained_cells = cells.records().iter().filter(|cell| trained_on.contains(&cell.input_row().0));
        let trained_on = trained_cells.map(|cell| cell.row).collect();
        self.pair_rows(inputs, cells.records().to_vec(), &start, &candidate, &trained_on)
    }
}

/// A row for each cell of these images. Its answer is the label that the image's object gives.
fn split_into_cells(schema: &Schema, images: &[Row]) -> Vec<Row> {
    let mut cells = Vec::new();
    for image in images {
        let labels = schema.read_labels(image.answer.as_deref().unwrap_or_default());
        for (question, answer) in schema.questions.iter().zip(labels) {
            let row = question.cell_in(InputRow(image.row)).0;
            // Only whether there is a response matters.
            let response = image.response.as_ref().map(|_| String::new());
            cells.push(Row { row, answer, response, ..Row::default() });
        }
    }
    cells
}

/// The result on each field, from a finished sample.
pub(super) fn conclude(judged: &JudgedRows) -> Vec<FieldResult> {
    let results = judged.comparison.fields.iter().map(|name| conclude_field(name, &judged.select_field(name)));
    results.filter(|result| result.rows > 0).collect()
}

fn conclude_field(name: &str, judged: &JudgedRows) -> FieldResult {
    let tally = judged.tally();
    let [start_accuracy, candidate_accuracy] = judged.estimate_accuracies();
    FieldResult {
        name: name.to_owned(),
        rows: tally.rows,
        differing: tally.differing,
        judged: tally.judged,
        wins: tally.wins,
        losses: tally.losses,
        gain: judged.estimate_gain(1),
        start_accuracy,
        candidate_accuracy,
    }
}

/// A table with a line for each field; empty without a schema.
pub(super) fn format_table(fields: &[FieldResult]) -> String {
    if fields.is_empty() {
        return String::new();
    }
    let mut rows = vec![["field", "differ", "judged", "wins", "losses", "change, points"].map(str::to_owned)];
    for FieldResult { name, differing, judged, wins, losses, gain, .. } in fields {
        let [differing, judged, wins, losses] = [differing, judged, wins, losses].map(ToString::to_string);
        rows.push([name.clone(), differing, judged, wins, losses, gain.to_string()]);
    }
    let mut out = String::new();
    let count = Column::Right(0);
    write_table(&mut out, &[Column::Left(0), count, count, count, count, Column::Left(0)], 2, &rows);
    out + "\n"
}
