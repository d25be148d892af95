//! The rows and columns of a new labels' file.

use crate::answers::rows::{Row, input_columns, list_input_rows};
use anyhow::Context;
use quorum_data::schema::{CellNumber, Schema, is_ambiguous};
use quorum_labels::ballot::Ballot;
use quorum_labels::inputs::RunInputs;
use quorum_labels::pool::Labelled;
use quorum_labels::teacher_answer::TeacherAnswer;
use quorum_output::table::{Column, TableFile, to_object};
use quorum_preflight::prepare::labels_file::{Cells, NO_ANSWER_FITS, Revisions, field_columns, join_cells};
use quorum_preflight::prepare::stored_run::RowKey;
use serde_json::Value;
use std::collections::HashMap;

/// A row of the input. One that cannot be read has no key, label or ballots.
struct LabelRow {
    input: Row,
    key: Option<RowKey>,
    cells: Cells,
    runner_up: Option<String>,
    ballots: Vec<Ballot>,
    /// The winner of the vote, if it is a number or a date that can be read in two ways.
    ambiguous: Option<String>,
}

impl LabelRow {
    fn from_answer(input: Row, key: Option<RowKey>, answer: &TeacherAnswer, inputs: &RunInputs) -> Self {
        Self {
            input,
            key,
            cells: Cells::new(answer, &inputs.config.data),
            runner_up: answer.runner_up().map(str::to_owned),
            ballots: answer.ballots.clone(),
            ambiguous: answer.answer().filter(|label| is_ambiguous(label)).map(str::to_owned),
        }
    }

    fn without_answer(mut input: Row, key: Option<RowKey>) -> Self {
        if input.error.is_none() {
            input.error = Some("the voters were not asked about it".into());
        }
        Self { input, key, cells: Cells::default(), runner_up: None, ballots: Vec::new(), ambiguous: None }
    }

    fn voter_answer(&self, voter_index: usize) -> Option<String> {
        self.ballots.get(voter_index)?.answer().map(str::to_owned)
    }

    /// With a schema, each of these is a cell.
    fn cell(&self) -> CellNumber {
        CellNumber(self.input.row)
    }

    fn image_hash(&self) -> Option<String> {
        self.key.as_ref()?.image_hash.clone()
    }
}

impl AsRef<Row> for LabelRow {
    fn as_ref(&self) -> &Row {
        &self.input
    }
}

pub(crate) struct LabelTable {
    lines: Vec<LabelRow>,
    voters: Vec<String>,
    /// The name of each voter's column.
    voter_columns: Vec<String>,
    has_ids: bool,
    /// With a schema, each of `lines` is a cell, and the file has a line for each image.
    schema: Option<Schema>,
    /// The `source` of the models' labels.
    pub credit: String,
}

impl LabelTable {
    pub fn new(inputs: &RunInputs, labelled: &Labelled) -> anyhow::Result<Self> {
        let fusion = labelled.fusion.as_ref().context("there are no voters")?;
        let answers: HashMap<_, _> = labelled.lessons.iter().map(|(row, answer)| (*row, answer)).collect();
        let mut keys: HashMap<_, _> = RowKey::list(inputs.train()).into_iter().map(|key| (key.row, key)).collect();

        let mut lines = Vec::new();
        for input in list_input_rows(inputs.train()).into_values() {
            let key = keys.remove(&input.row);
            let line = match answers.get(&input.row) {
                Some(answer) => LabelRow::from_answer(input, key, answer, inputs),
                None => LabelRow::without_answer(input, key),
            };
            lines.push(line);
        }

        let voter_columns = fusion.voters.iter().enumerate().map(|(index, name)| name_voter_column(index, name));
        Ok(Self {
            lines,
            voter_columns: voter_columns.collect(),
            voters: fusion.voters.clone(),
            has_ids: !inputs.config.data.choice_ids.is_empty(),
            schema: inputs.train().schema().cloned(),
            credit: fusion.credit(),
        })
    }

    /// The number of lines in the file.
    pub fn count(&self) -> u64 {
        match &self.schema {
            Some(schema) => self.group_by_image(schema).count() as u64,
            None => self.lines.len() as u64,
        }
    }

    /// What `count_unlabelled` counts.
    pub fn noun(&self) -> &'static str {
        if self.schema.is_some() { "cell" } else { "row" }
    }

    pub fn count_unlabelled(&self) -> u64 {
        self.lines.iter().filter(|line| line.cells.label.is_none()).count() as u64
    }

    /// Adds these labels to the revisions of their file.
    pub fn record_in(&self, revisions: &mut Revisions) {
        let cells = self.lines.iter().filter_map(|line| Some((line.key.clone()?, line.cells.clone())));
        revisions.push(self.credit.clone(), cells.collect());
        revisions.has_runner_up = self.schema.is_none();
    }

    /// The number and the label of each row that has one.
    pub fn labels(&self) -> impl Iterator<Item = (u64, &str)> {
        self.lines.iter().filter_map(|line| Some((line.input.row, line.cells.label.as_deref()?)))
    }

    pub fn write(&self, output: &TableFile) -> anyhow::Result<()> {
        match &self.schema {
            Some(schema) => self.write_fields(schema, output),
            None => output.write(&self.lines, &self.build_columns()),
        }
    }

    /// The lines of the file as JSON objects.
    pub fn to_objects(&self) -> Vec<Value> {
        if let Some(schema) = &self.schema {
            return self.join_fields(schema);
        }
        let columns = self.build_columns();
        self.lines.iter().map(|line| to_object(line, &columns)).collect()
    }

    fn build_columns(&self) -> Vec<(&str, Column<'_, LabelRow>)> {
        let mut columns = input_columns();
        columns.push(("label", Column::text(|line: &LabelRow| line.cells.label.clone())));
        if self.has_ids {
            columns.push(("label_id", Column::text(|line: &LabelRow| line.cells.label_id.clone())));
        }
        columns.push(("confidence", Column::Real(|line| line.cells.confidence)));
        for (index, name) in self.voter_columns.iter().enumerate() {
            columns.push((name, Column::text(move |line: &LabelRow| line.voter_answer(index))));
        }
        columns.push(("source", Column::text(|line: &LabelRow| line.cells.source(&self.credit).map(str::to_owned))));
        columns.push(("error", Column::text(|line: &LabelRow| self.join_errors(line))));
        columns.push(("image_hash", Column::text(LabelRow::image_hash)));
        columns.push(("runner_up", Column::text(|line: &LabelRow| line.runner_up.clone())));
        columns
    }

    /// The cells of each image. One that cannot be read has a single line.
    fn group_by_image(&self, schema: &Schema) -> impl Iterator<Item = &[LabelRow]> {
        self.lines.chunk_by(|a, b| schema.row_with(a.cell()) == schema.row_with(b.cell()))
    }

    /// One object for each image, with its columns in order.
    fn join_fields(&self, schema: &Schema) -> Vec<Value> {
        let columns = field_columns(schema);
        let mut images = Vec::new();
        for lines in self.group_by_image(schema) {
            let first = &lines[0];
            let mut cells: Vec<_> = lines.iter().map(|line| line.cells.clone()).collect();
            cells.resize(schema.questions.len(), Cells::default());

            let mut image = join_cells(schema, &cells, &self.credit);
            image.insert("row".into(), schema.row_with(first.cell()).0.into());
            image.entry("id").or_insert_with(|| first.input.id.clone().into());
            image.insert("image".into(), first.input.image.clone().into());
            let error = first.input.error.clone().or_else(|| self.explain_gaps(schema, lines));
            image.insert("error".into(), error.into());
            image.insert("image_hash".into(), first.image_hash().into());

            let in_column_order = columns.iter().map(|column| (&column.name, image.remove(&column.name)));
            images.push(Value::from_iter(in_column_order));
        }
        images
    }

    fn write_fields(&self, schema: &Schema, output: &TableFile) -> anyhow::Result<()> {
        let names = field_columns(schema);
        let columns = names.iter().map(|column| {
            let value = move |image: &Value| image[&column.name].clone();
            (column.name.as_str(), Column::Typed(column.column_type, Box::new(value)))
        });
        output.write(&self.join_fields(schema), &Vec::from_iter(columns))
    }

    /// Why some of an image's fields have no label.
    fn explain_gaps(&self, schema: &Schema, lines: &[LabelRow]) -> Option<String> {
        let mut reasons = Vec::new();
        for (field, cells) in schema.by_field(lines) {
            let Some(gap) = cells.iter().find(|line| line.cells.label.is_none()) else { continue };
            if let Some(reason) = gap.ambiguous.clone().or_else(|| self.join_errors(gap)) {
                reasons.push(format!("{}: {reason}", field.name));
            }
        }
        join_if_any(&reasons)
    }

    /// The cell `error`: what is wrong with the row, and why any voter abstained.
    fn join_errors(&self, line: &LabelRow) -> Option<String> {
        let mut errors = Vec::new();
        if let Some(error) = &line.input.error {
            errors.push(error.clone());
        }
        if line.cells.fits_nothing {
            errors.push(NO_ANSWER_FITS.to_owned());
        }
        for (ballot, voter) in line.ballots.iter().zip(&self.voters) {
            if let Some(error) = &ballot.error {
                errors.push(format!("{voter}: {error}"));
            }
        }
        join_if_any(&errors)
    }
}

/// Parquet needs plain column names; the number keeps them unique.
fn name_voter_column(index: usize, voter: &str) -> String {
    let plain_name = voter.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("voter{}_{plain_name}", index + 1)
}

fn join_if_any(messages: &[String]) -> Option<String> {
    if messages.is_empty() { None } else { Some(messages.join("; ")) }
}
