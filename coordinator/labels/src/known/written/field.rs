//! Reads what a person wrote for a field of a schema. Its type tells a slip from an answer.

use super::{NONE_OF_THESE, UnclearLabel, is_placeholder, is_same_spelling, strip_new_marker};
use crate::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, ColumnFormat, FieldKind, FieldQuestion, is_ambiguous};

/// The cell's canonical label, or `None` for a blank.
pub(super) fn read_label(
    inputs: &RunInputs,
    record: &Record,
    question: &FieldQuestion,
    text: &str,
) -> Result<Option<String>, UnclearLabel> {
    let text = strip_new_marker(text).unwrap_or(text).trim();
    let text = if is_same_spelling(text, NONE_OF_THESE) { ABSENT } else { text };
    let is_value = text == ABSENT || question.choices().iter().any(|name| name == text) || text.parse::<i64>().is_ok();
    if !is_value && is_placeholder(text) {
        return Ok(None);
    }

    let field = &question.field;
    let Some(label) = inputs.read_cell(record, text, ColumnFormat::default()) else {
        let expected = if question.tag.is_some() { "yes or no".to_owned() } else { field.describe_type() };
        let why = format!("does not fit `{}`; give {}, or `absent`", question.name(), printable(&expected, 300));
        return Err(UnclearLabel::refuse(text, &why));
    };
    if is_ambiguous(&label) && field.kind != FieldKind::Text {
        let form = match field.kind {
            FieldKind::Date => "YYYY-MM-DD",
            _ => "1234 without a mark for thousands, or as 1.2340 with a fourth decimal",
        };
        return Err(UnclearLabel::refuse(text, &format!("can be read in two ways; write it as {form}")));
    }
    Ok(Some(label))
}
