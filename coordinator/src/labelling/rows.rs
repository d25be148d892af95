//! The rows and columns of a new labels' file.

use crate::answers::rows::{Row, input_columns, list_input_rows};
use anyhow::Context;
use quorum_data::schema::{Schema, SchemaField, is_ambiguous};
use quorum_labels::ballot::Ballot;
use quorum_labels::inputs::RunInputs;
use quorum_labels::pool::Labelled;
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
        let line = |mut input: Row| {
            let answer = answers.get(&input.row);
            if answer.is_none() {
                input.error.get_or_insert_with(|| "the voters were not asked about it".into());
            }
            LabelRow {
                key: keys.remove(&input.row),
                cells: answer.map(|answer| Cells::new(answer, &inputs.config.data)).unwrap_or_default(),
                runner_up: answer.and_then(|answer| answer.runner_up()).map(str::to_owned),
                ballots: answer.map(|answer| answer.ballots.clone()).unwrap_or_default(),
                ambiguous: answer.and_then(|a| a.answer()).filter(|label| is_ambiguous(label)).map(str::to_owned),
                input,
            }
        };
        // Parquet needs plain column names; the number keeps them unique.
        let plain = |(index, name): (usize, &String)| {
            format!("voter{}_{}", index + 1, name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
        };
        Ok(Self {
            voter_columns: fusion.voters.iter().enumerate().map(plain).collect(),
            lines: list_input_rows(inputs.train()).into_values().map(line).collect(),
            voters: fusion.voters.clone(),
            has_ids: !inputs.config.data.choice_ids.is_empty(),
            schema: inputs.train().schema().cloned(),
            credit: fusion.credit(),
        })
    }

    /// The number of lines in the file.
    pub fn count(&self) -> u64 {
        self.schema.as_ref().map_or(self.lines.len(), |schema| self.images(schema).count()) as u64
    }

    /// What `count_unlabelled` counts.
    pub fn noun(&self) -> &'static str {
        if self.schema.is_some() { "cell" } else { "row" }
    }

    pub fn count_unlabelled(&self) -> u64 {
        self.lines.iter().filter(|line| line.cells.label.is_none()).count() as u64
    }

    /// Adds them to the revisions of their file.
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
            None => output.write(&self.lines, &self.columns()),
        }
    }

    /// The lines of the file as JSON objects.
    pub fn to_objects(&self) -> Vec<Value> {
        if let Some(schema) = &self.schema {
            return self.join_fields(schema);
        }
        let columns = self.columns();
        self.lines.iter().map(|line| to_object(line, &columns)).collect()
    }

    fn columns(&self) -> Vec<(&str, Column<'_, LabelRow>)> {
        let mut columns = input_columns();
        columns.push(("label", Column::text(|line: &LabelRow| line.cells.label.clone())));
        if self.has_ids {
            columns.push(("label_id", Column::text(|line: &LabelRow| line.cells.label_id.clone())));
        }
        columns.push(("confidence", Column::Real(|line| line.cells.confidence)));
        for (index, name) in self.voter_columns.iter().enumerate() {
            columns
                .push((name, Column::text(move |line: &LabelRow| Some(line.ballots.get(index)?.answer()?.to_owned()))));
        }
        columns.push(("source", Column::text(|line: &LabelRow| line.cells.source(&self.credit).map(str::to_owned))));
        columns.push(("error", Column::text(|line: &LabelRow| self.errors(line))));
        columns.push(("image_hash", Column::text(|line: &LabelRow| line.key.as_ref()?.image_hash.clone())));
        columns.push(("runner_up", Column::text(|line: &LabelRow| line.runner_up.clone())));
        columns
    }

    /// The cells of each image. One that cannot be read has a single line.
    fn images(&self, schema: &Schema) -> impl Iterator<Item = &[LabelRow]> {
        self.lines.chunk_by(|a, b| schema.image_row(a.input.row) == schema.image_row(b.input.row))
    }

    /// One object for each image, with its columns in order.
    fn join_fields(&self, schema: &Schema) -> Vec<Value> {
        let columns = field_columns(schema);
        let mut images = Vec::new();
        for lines in self.images(schema) {
            let first = &lines[0];
            let mut cells = Vec::from_iter(lines.iter().map(|line| line.cells.clone()));
            cells.resize(schema.questions.len(), Cells::default());
            let mut image = join_cells(schema, &cells, &self.credit);
            image.insert("row".into(), schema.image_row(first.input.row).into());
            image.insert("id".into(), first.input.id.clone().into());
            image.insert("image".into(), first.input.image.clone().into());
            image.insert("error".into(), first.input.error.clone().or_else(|| self.explain_gaps(schema, lines)).into());
            image.insert("image_hash".into(), first.key.as_ref().and_then(|key| key.image_hash.clone()).into());
            images.push(Value::from_iter(columns.iter().map(|column| (&column.name, image.remove(&column.name)))));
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
        let explain = |(field, lines): (&SchemaField, &[LabelRow])| {
            let line = lines.iter().find(|line| line.cells.label.is_none())?;
            Some(format!("{}: {}", field.name, line.ambiguous.clone().or_else(|| self.errors(line))?))
        };
        schema.by_field(lines).filter_map(explain).reduce(|all, one| all + "; " + &one)
    }

    fn errors(&self, line: &LabelRow) -> Option<String> {
        let ballots = line.ballots.iter().zip(&self.voters);
        let of_voters = ballots.filter_map(|(ballot, name)| Some(format!("{name}: {}", ballot.error.as_ref()?)));
        let unfit = line.cells.fits_nothing.then(|| NO_ANSWER_FITS.to_owned());
        line.input.error.clone().into_iter().chain(unfit).chain(of_voters).reduce(|all, error| all + "; " + &error)
    }
}
