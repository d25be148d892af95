//! Ballots on the fields of a schema: from a voter's text for one cell, and from a value for a whole field. Pure.

use super::ballot::Ballot;
use super::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, ColumnFormat, FieldKind, FieldQuestion, SchemaField, text_key};
use serde_json::Value;

/// How a ballot records one answer.
pub(super) struct Reading {
    /// The same for all spellings of the answer.
    pub key: String,
    pub spelling: String,
}

impl RunInputs {
    /// The canonical label that a text gives a cell, also by the plural of a listed name.
    pub(super) fn read_cell(&self, record: &Record, text: &str, format: ColumnFormat) -> Option<String> {
        let question = record.field.as_ref()?;
        question.read(text, format).or_else(|| self.grader(Some(record)).choice(text))
    }
}

/// Reads a voter's answer to a cell. A number or a date stays as it was written, because only its whole column shows
/// what it means. A field that may not be null cannot be voted absent.
pub(super) fn read_answer(
    inputs: &RunInputs,
    record: &Record,
    question: &FieldQuestion,
    text: &str,
) -> Option<Reading> {
    let label = inputs.read_cell(record, text, ColumnFormat::default())?;
    let field = &question.field;
    match &field.kind {
        _ if label == ABSENT => field.is_nullable.then(|| Reading { key: label.clone(), spelling: label }),
        FieldKind::Text => Some(Reading { key: text_key(&label), spelling: label }),
        _ if field.is_open() => Some(Reading { key: label, spelling: text.to_owned() }),
        _ => Some(Reading { key: label.clone(), spelling: label }),
    }
}

/// Why a text is no vote on a cell.
pub(super) fn describe_misfit(question: &FieldQuestion, text: &str) -> String {
    match question.read(text, ColumnFormat::default()) {
        Some(_) => "it found no value, and the schema does not allow null".to_owned(),
        None => format!("`{}` is not {}", printable(text, 80), printable(&question.field.describe_type(), 200)),
    }
}

impl Ballot {
    /// The ballots on a field's `cells`, from a voter that gave it this value with this probability.
    pub fn from_value(inputs: &RunInputs, field: &SchemaField, cells: &[Record], value: &Value, p: f32) -> Vec<Self> {
        let texts = match field.split(value) {
            Ok(_) if value.is_null() && !field.is_nullable => Err("it gave no answer".to_owned()),
            texts => texts,
        };
        match texts {
            Ok(texts) => cells.iter().zip(texts).map(|(cell, text)| Self::of(inputs, cell, [(text, p)])).collect(),
            Err(why) => vec![Self::abstention(printable(&why, 300)); cells.len()],
        }
    }
}
