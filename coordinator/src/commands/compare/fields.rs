//! With a schema, both models write an object for each image, and they are compared cell by cell.

use super::cells::{FieldCells, ValidObjects, field_name};
use super::pairs::Comparison;
use super::sample::{Judged, Sample};
use crate::answers::results::Mean;
use crate::answers::rows::Row;
use quorum_data::schema::Schema;
use quorum_data::{Dataset, Record};
use quorum_labels::comparison::Tally;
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
    /// Like [`Self::paired`], for the `cells` of the images that `answers` and `trained_on` are about.
    pub fn pair_cells(
        mut self,
        inputs: &RunInputs,
        schema: &Schema,
        cells: &Dataset,
        answers: [&[Row]; 2],
        trained_on: &HashSet<u64>,
    ) -> anyhow::Result<Self> {
        self.valid = Some(ValidObjects::count(schema, answers[0], answers[1]));
        for field in &schema.fields {
            self.fields.push(FieldCells { name: field.name.clone(), ..FieldCells::default() });
        }
        let [start, candidate] = answers.map(|images| {
            let mut rows = split_into_cells(schema, images);
            // A cell without a label is not compared by labels, and was not skipped for that.
            rows.retain(|row| row.response.is_none() || cells.by_row(row.row).is_some());
            rows
        });
        let rows = cells.records().iter().map(|cell| cell.row);
        let trained_on = rows.filter(|&cell| trained_on.contains(&schema.image_row(cell))).collect();
        self.paired(inputs, cells.records().to_vec(), [&start, &candidate], &trained_on)
    }
}

/// A row for each cell of these images. Its answer is the label that the image's object gives.
fn split_into_cells(schema: &Schema, images: &[Row]) -> Vec<Row> {
    let mut cells = Vec::new();
    for image in images {
        let labels = schema.read_labels(image.answer.as_deref().unwrap_or_default());
        for (row, answer) in (schema.first_cell(image.row)..).zip(labels) {
            // Only whether there is a response matters.
            let response = image.response.as_ref().map(|_| String::new());
            cells.push(Row { row, answer, response, ..Row::default() });
        }
    }
    cells
}

/// The result on each field, from a finished sample.
pub(super) fn conclude(of: &Comparison, sample: &Sample) -> Vec<FieldResult> {
    let conclude_field = |field: &FieldCells| {
        let is_own = |record: &Record| field_name(record) == Some(&field.name);
        let differing = of.pairs.iter().filter(|pair| is_own(&pair.record)).count();
        let judged =
            sample.pairs().iter().filter(|pair| is_own(&pair.record)).filter_map(|pair| sample.judgement(pair));
        let tally = Tally::from_sample(field.cells, differing, judged);
        let [start_accuracy, candidate_accuracy] =
            super::accuracy::accuracies(&field.labelled).map(|mean| (sample.judged == Judged::Labels).then_some(mean));
        FieldResult {
            name: field.name.clone(),
            rows: tally.rows,
            differing: tally.differing,
            judged: tally.judged,
            wins: tally.wins,
            losses: tally.losses,
            gain: tally.gain_at(1),
            start_accuracy,
            candidate_accuracy,
        }
    };
    of.fields.iter().map(conclude_field).collect()
}

/// A table with a line for each field; empty without a schema.
pub(super) fn table(fields: &[FieldResult]) -> String {
    let Some(width) = fields.iter().map(|field| field.name.chars().count().max("field".len())).max() else {
        return String::new();
    };
    let mut out = format!("{:width$}  differ  judged  wins  losses  change, points\n", "field");
    for FieldResult { name, differing, judged, wins, losses, gain, .. } in fields {
        // Writing to a String cannot fail.
        let _ = writeln!(out, "{name:width$}  {differing:>6}  {judged:>6}  {wins:>4}  {losses:>6}  {gain}");
    }
    out + "\n"
}
