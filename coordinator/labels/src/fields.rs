//! Reads a voter's text for one cell of a schema. Pure.

use super::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, ColumnFormat, FieldQuestion};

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
    if label == ABSENT {
        return field.is_nullable.then(|| Reading { key: label.clone(), spelling: label });
    }
    if field.is_free_text() {
        return Some(Reading { key: question.key(&label), spelling: label });
    }
    let spelling = if field.is_open() { text.to_owned() } else { label.clone() };
    Some(Reading { key: label, spelling })
}

/// Why a text is no vote on a cell.
pub(super) fn describe_misfit(question: &FieldQuestion, text: &str) -> String {
    match question.read(text, ColumnFormat::default()) {
        Some(_) => "it found no value, and the schema does not allow null".to_owned(),
        None => format!("`{}` is not {}", printable(text, 80), printable(&question.field.describe_type(), 200)),
    }
}
