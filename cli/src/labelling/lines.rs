//! What one line of a new labels' file holds.

use crate::answers::rows::Row;
use quorum_data::schema::{ColumnType, ItemShares, Schema, is_ambiguous};
use quorum_preflight::prepare::labels_file::{
    Cells, DISPUTED, MARKS, NO_ANSWER_FITS, field_columns, join_cells, name_runner_up_column, note_conflicts,
    runner_up_columns, show_runner_up,
};
use quorum_votes::ballot::Ballot;
use quorum_votes::fusion::Fusion;
use quorum_votes::inputs::RunInputs;
use quorum_votes::teacher_answer::TeacherAnswer;
use serde_json::{Map, Value};

/// The label of a row or, with a schema, of one of its fields.
#[derive(Default)]
pub(super) struct LabelledCell {
    pub cells: Cells,
    runner_up: Option<String>,
    ballots: Vec<Ballot>,
    is_disputed: bool,
    /// The winner of the vote, if it is a number or a date that can be read in two ways.
    ambiguous: Option<String>,
    pub item_shares: Option<ItemShares>,
    /// Whether it is a list with a cell that has no label.
    pub has_gap: bool,
}

impl LabelledCell {
    pub fn new(answer: TeacherAnswer, inputs: &RunInputs) -> Self {
        Self {
            cells: Cells::new(&answer, &inputs.config.data),
            runner_up: answer.runner_up().map(str::to_owned),
            ambiguous: answer.answer().filter(|label| is_ambiguous(label)).map(str::to_owned),
            item_shares: answer.find_standing_shares().cloned(),
            has_gap: answer.has_gap(),
            is_disputed: answer.is_disputed,
            ballots: answer.ballots,
        }
    }
}

pub(super) struct LineFormat<'a> {
    pub columns: Vec<(String, ColumnType)>,
    /// The `source` of the models' labels.
    pub credit: String,
    pub has_runner_ups: bool,
    voters: Vec<String>,
    schema: Option<&'a Schema>,
}

impl<'a> LineFormat<'a> {
    pub fn new(inputs: &'a RunInputs, fusion: &Fusion, wants_runner_ups: bool) -> Self {
        let schema = inputs.train().schema();
        let mut columns: Vec<_> = match schema {
            Some(schema) => {
                let mut columns = field_columns(schema);
                if wants_runner_ups {
                    columns.extend(runner_up_columns(schema));
                }
                let disputed = (!schema.has_field(DISPUTED)).then(|| (DISPUTED.to_owned(), ColumnType::Text));
                columns.into_iter().map(|column| (column.name, column.column_type)).chain(disputed).collect()
            }
            None => list_plain_columns(&fusion.voters, !inputs.config.data.choice_ids.is_empty()),
        };
        columns.extend(MARKS.map(|name| (name.to_owned(), ColumnType::Text)));
        let has_runner_ups = wants_runner_ups || schema.is_none();
        Self { columns, credit: fusion.credit(), has_runner_ups, voters: fusion.voters.clone(), schema }
    }

    /// A line's values, in the order of the columns. Those of [`MARKS`] are still blank.
    /// A row that cannot be read has no `cells`.
    pub fn make_line(&self, input: Row, image_hash: Option<String>, cells: &[LabelledCell]) -> Vec<Value> {
        let mut line = match self.schema {
            Some(schema) => self.fill_in_fields(schema, cells),
            None => cells.first().map(|cell| self.fill_in_label(cell)).unwrap_or_default(),
        };
        // A field may have taken one of these names.
        line.entry("id").or_insert(input.id.into());
        line.entry("question").or_insert(input.question.into());
        line.insert("row".into(), input.row.into());
        line.insert("image".into(), input.image.into());
        line.insert("image_hash".into(), image_hash.into());
        if let Some(error) = input.error {
            line.insert("error".into(), error.into());
        }
        let error = note_conflicts(line.get("error").and_then(Value::as_str), cells.iter().map(|cell| &cell.cells));
        line.insert("error".into(), error.into());
        self.columns.iter().map(|(name, _)| line.get_mut(name).map(Value::take).unwrap_or_default()).collect()
    }

    fn fill_in_label(&self, cell: &LabelledCell) -> Map<String, Value> {
        let mut line = Map::new();
        line.insert("label".into(), cell.cells.label.clone().into());
        line.insert("label_id".into(), cell.cells.label_id.clone().into());
        line.insert("confidence".into(), cell.cells.confidence.into());
        for (index, (ballot, voter)) in cell.ballots.iter().zip(&self.voters).enumerate() {
            line.insert(name_voter_column(index, voter), ballot.answer().into());
        }
        line.insert("source".into(), cell.cells.source(&self.credit).into());
        line.insert("error".into(), self.join_errors(cell).into());
        line.insert("runner_up".into(), cell.runner_up.clone().into());
        line.insert(DISPUTED.into(), cell.is_disputed.into());
        line
    }

    fn fill_in_fields(&self, schema: &Schema, cells: &[LabelledCell]) -> Map<String, Value> {
        let mut labels = Vec::from_iter(cells.iter().map(|cell| cell.cells.clone()));
        labels.resize(schema.questions.len(), Cells::default());
        let mut line = join_cells(schema, &labels, &self.credit);
        line.insert("error".into(), self.explain_gaps(schema, cells).into());
        let disputed = schema.by_field(cells).filter(|(_, cells)| cells.iter().any(|cell| cell.is_disputed));
        let disputed = Vec::from_iter(disputed.map(|(field, _)| field.name.as_str()));
        line.entry(DISPUTED).or_insert((!disputed.is_empty()).then(|| disputed.join(", ")).into());
        for (field, cells) in schema.by_field(cells).filter(|_| self.has_runner_ups) {
            let runner_up = cells.first().and_then(|cell| Some(show_runner_up(field, cell.runner_up.as_ref()?)));
            line.extend(name_runner_up_column(schema, field).map(|name| (name, runner_up.into())));
        }
        line
    }

    /// Why some of an image's fields have no label.
    fn explain_gaps(&self, schema: &Schema, cells: &[LabelledCell]) -> Option<String> {
        let mut reasons = Vec::new();
        for (field, cells) in schema.by_field(cells) {
            let Some(gap) = cells.iter().find(|cell| cell.cells.label.is_none() || cell.has_gap) else { continue };
            if let Some(reason) = gap.ambiguous.clone().or_else(|| self.join_errors(gap)) {
                reasons.push(format!("{}: {reason}", field.name));
            }
        }
        join_if_any(&reasons)
    }

    /// That no answer fits, and why any voter abstained.
    fn join_errors(&self, cell: &LabelledCell) -> Option<String> {
        let mut errors = Vec::new();
        if cell.cells.fits_nothing {
            errors.push(NO_ANSWER_FITS.to_owned());
        }
        for (ballot, voter) in cell.ballots.iter().zip(&self.voters) {
            if let Some(error) = &ballot.error {
                errors.push(format!("{voter}: {error}"));
            }
        }
        join_if_any(&errors)
    }
}

/// The columns of a file without a schema.
pub(super) fn list_plain_columns(voters: &[String], has_ids: bool) -> Vec<(String, ColumnType)> {
    let text = |name: &str| (name.to_owned(), ColumnType::Text);
    let mut columns = vec![("row".to_owned(), ColumnType::Whole)];
    columns.extend(["id", "image", "question", "label"].map(text));
    if has_ids {
        columns.push(text("label_id"));
    }
    columns.push(("confidence".to_owned(), ColumnType::Real));
    columns.extend(voters.iter().enumerate().map(|(index, voter)| text(&name_voter_column(index, voter))));
    columns.extend(["source", "error", "image_hash", "runner_up"].map(text));
    columns.push((DISPUTED.to_owned(), ColumnType::Truth));
    columns
}

/// Parquet needs plain column names; the number keeps them unique.
fn name_voter_column(index: usize, voter: &str) -> String {
    let plain_name = voter.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("voter{}_{plain_name}", index + 1)
}

fn join_if_any(messages: &[String]) -> Option<String> {
    if messages.is_empty() { None } else { Some(messages.join("; ")) }
}
