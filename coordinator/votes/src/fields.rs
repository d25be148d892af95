//! Reads a voter's text for one cell of a schema. Pure.

use super::inputs::RunInputs;
use crate::known::find_listed_form;
use crate::reply::{is_refusal_for_value, pattern};
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{self, ABSENT, ColumnFormat, FieldQuestion, text_key};

/// How a ballot records one answer.
pub(super) struct Reading {
    /// The same for all spellings of the answer.
    pub key: String,
    pub spelling: String,
}

impl RunInputs {
    /// The listed value that a text gives in another form, such as its plural. A sign or a bound makes another value.
    pub(super) fn find_listed_value(&self, record: &Record, question: &FieldQuestion, text: &str) -> Option<String> {
        if question.field.is_open() {
            return None;
        }
        let name = find_listed_form(self, record, text)?;
        if is_unticked(text, &name) {
            return None;
        }
        let signs = |text: &str| text_key(text).replace(|c: char| c.is_alphanumeric() || "%*".contains(c), "");
        // The record may be of an earlier schema.
        (signs(text) == signs(&name) && question.choices().contains(&name)).then_some(name)
    }
}

/// Whether a text names a box of a form, and says that the box is empty.
fn is_unticked(text: &str, name: &str) -> bool {
    let empty_box = pattern!(r"(?i)\[\s*\]|\(\s*\)|:\s*(false|0)\b");
    let denial = pattern!(r"(?i)\b(un|not[ _])(checked|ticked|selected|marked)\b");
    // `No, it is not ticked` answers the question.
    let is_denial = name.eq_ignore_ascii_case("no") || denial.is_match(name);
    empty_box.is_match(text) || denial.is_match(text) && !is_denial
}

/// Reads a voter's answer to a cell. A number or a date stays as it was written, because only its whole column shows
/// what it means. A field that may not be null cannot be voted absent. The error says why it is no vote.
pub(super) fn read_answer(
    inputs: &RunInputs,
    record: &Record,
    question: &FieldQuestion,
    text: &str,
) -> Result<Reading, String> {
    let field = &question.field;
    if field.items().is_some() {
        return read_list(question, text);
    }
    let label = read_label(inputs, record, question, text)?;
    if label == ABSENT && !field.is_nullable {
        return Err("it found no value, and the schema does not allow null".to_owned());
    }
    let spelling = if field.has_formats() && label != ABSENT { text.to_owned() } else { label.clone() };
    let key = if label == ABSENT { label } else { question.key(&label) };
    Ok(Reading { key, spelling })
}

/// A list stays as it was written too.
fn read_list(question: &FieldQuestion, text: &str) -> Result<Reading, String> {
    let spelling = if text == ABSENT && question.field.is_nullable { question.absent_label() } else { text };
    let explain = |why: String| format!("`{}` does not vote: {}", printable(text, 40), printable(&why, 300));
    question.field.check_list(spelling).map_err(explain)?;
    Ok(Reading { key: spelling.to_owned(), spelling: spelling.to_owned() })
}

fn read_label(inputs: &RunInputs, record: &Record, question: &FieldQuestion, text: &str) -> Result<String, String> {
    let field = &question.field;
    let quoted = || printable(text, 80);
    match question.interpret(text, ColumnFormat::default()) {
        schema::Reading::Value(_) if field.is_free_text() && is_refusal_for_value(text) => {
            Err(format!("it refused: {}", quoted()))
        }
        schema::Reading::Value(label) | schema::Reading::Doubtful(label) => Ok(label),
        schema::Reading::Absent | schema::Reading::Blank => Ok(question.absent_label().to_owned()),
        schema::Reading::Unknown => Err(format!("it could not tell: {}", quoted())),
        schema::Reading::Failed(why) => inputs
            .find_listed_value(record, question, text)
            .ok_or_else(|| format!("`{}` {}", quoted(), printable(&why, 400))),
    }
}
