//! With a schema, both models write an object for each image, and they are compared cell by cell.

use super::accuracy::estimate_accuracies;
use super::cells::{FieldCells, ValidObjects, field_name};
use super::pairs::Comparison;
use super::sample::Sample;
use crate::answers::results::Mean;
use crate::answers::rows::Row;
use quorum_data::schema::{InputRow, Schema};
use quorum_data::{Dataset, Record};
use quorum_labels::comparison::{Tally, estimate_scored_gain};
use quorum_labels::evaluate::Gain;
use quorum_labels::inputs::RunInputs;
use serde::Serialize;
use std::collections::HashSet;
use std::fmt::Write;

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
        self.valid = Some(ValidObjects::count(schema, start_rows, candidate_rows));
        for field in &schema.fields {
            self.fields.push(FieldCells {
                name: field.name.clone(),
                is_list: field.items().is_some(),
                ..FieldCells::default()
            });
        }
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
pub(super) fn conclude(comparison: &Comparison, sample: &Sample) -> Vec<FieldResult> {
    comparison.fields.iter().map(|field| conclude_field(comparison, sample, field)).collect()
}

fn conclude_field(comparison: &Comparison, sample: &Sample, field: &FieldCells) -> FieldResult {
    let is_in_field = |record: &Record| field_name(record) == Some(&field.name);
    let differing = comparison.pairs.iter().filter(|pair| is_in_field(&pair.record)).count();
    let sampled = sample.pairs().iter().filter(|pair| is_in_field(&pair.record));
    let judgements = sampled.filter_map(|pair| sample.judgement(pair));
    let tally = Tally::from_sample(field.cells, differing, judgements);
    let [start_accuracy, candidate_accuracy] = estimate_accuracies(&field.labelled, &sample.judge);
    let scored = estimate_scored_gain(&field.labelled, 1).filter(|_| comparison.scores_lists(&sample.judge));
    FieldResult {
        name: field.name.clone(),
        rows: tally.rows,
        differing: tally.differing,
        judged: tally.judged,
        wins: tally.wins,
        losses: tally.losses,
        gain: scored.unwrap_or(tally.gain_at(1)),
        start_accuracy,
        candidate_accuracy,
    }
}

/// A table with a line for each field; empty without a schema.
pub(super) fn format_table(fields: &[FieldResult]) -> String {
    if fields.is_empty() {
        return String::new();
    }
    let width = fields.iter().map(|field| field.name.chars().count()).fold("field".len(), usize::max);
    let mut out = format!("{:width$}  differ  judged  wins  losses  change, points\n", "field");
    for FieldResult { name, differing, judged, wins, losses, gain, .. } in fields {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{name:width$}  {differing:>6}  {judged:>6}  {wins:>4}  {losses:>6}  {gain}");
    }
    out + "\n"
}
