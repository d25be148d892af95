//! Reads what a person wrote for a field of a schema. Its type tells a typo from an answer.

use super::{NONE_OF_THESE, UnclearLabel, is_same_spelling, strip_new_marker};
use crate::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_data::schema::{ABSENT, ColumnFormat, ColumnType, FieldQuestion, Reading};

/// The cell's canonical label, or `None` for a blank.
pub(super) fn read_label(
    inputs: &RunInputs,
    record: &Record,
    question: &FieldQuestion,
    text: &str,
) -> Result<Option<String>, UnclearLabel> {
    read_value(question, text, |text| inputs.find_listed_value(record, question, text))
}

/// The label of a cell of a list's item, or of the review's form. A blank there is absent.
///
/// # Errors
/// The text is no value of the column.
pub fn read_item_cell(column: &FieldQuestion, text: &str) -> Result<String, String> {
    match read_value(column, text, |_| None).map_err(|unclear| unclear.to_string())? {
        Some(label) => Ok(label),
        None if column.interpret(text, ColumnFormat::default()) == Reading::Blank => Ok(column.absent_label().into()),
        None => Err(UnclearLabel::refuse(text, "is no value; clear the cell, or put `new:` before a text").to_string()),
    }
}

fn read_value(
    question: &FieldQuestion,
    text: &str,
    find_listed: impl Fn(&str) -> Option<String>,
) -> Result<Option<String>, UnclearLabel> {
    let after_marker = strip_new_marker(text);
    let text = after_marker.unwrap_or(text).trim();
    if after_marker.is_some() && text == ABSENT && question.field.is_free_text() {
        let why = "cannot be a text, as it is the label of an absent field; write `new: Null`, or `absent`";
        return Err(UnclearLabel::refuse(text, why));
    }
    if (after_marker.is_some() || question.is_enumeration() || question.field.items().is_some())
        && let Some(label) = question.take_as_written(text)
    {
        return Ok(Some(label));
    }
    if text == ABSENT || is_same_spelling(text, NONE_OF_THESE) {
        return Ok(Some(question.absent_label().to_owned()));
    }
    match question.interpret(text, ColumnFormat::default()) {
        Reading::Value(_) if has_stray_letter(question, text) => {
            Err(UnclearLabel::refuse(text, "has a letter among its digits; write the number alone"))
        }
        Reading::Value(label) => Ok(Some(label)),
        Reading::Absent => Ok(Some(question.absent_label().to_owned())),
        Reading::Blank | Reading::Unknown => Ok(None),
        Reading::Doubtful(_) => Err(refuse_as_ambiguous(question, text)),
        Reading::Failed(reason) => {
            if let Some(name) = find_listed(text) {
                return Ok(Some(name));
            }
            let why = format!(
                "does not fit `{}`, as it {}; correct it, or write `absent`",
                question.name(),
                printable(&reason, 400)
            );
            Err(UnclearLabel::refuse(text, &why))
        }
    }
}

/// Whether a letter touches a number's digits, as in `19x` or `19O`. From a voter that is a unit, but from a person
/// it is more likely a slip of the finger. An exponent and a currency such as `19EUR` are neither.
pub fn has_stray_letter(question: &FieldQuestion, text: &str) -> bool {
    if !question.field.is_number() || text.trim().replace(',', ".").parse::<f64>().is_ok() {
        return false;
    }
    let runs = Vec::from_iter(text.as_bytes().chunk_by(|a, b| a.is_ascii_alphabetic() == b.is_ascii_alphabetic()));
    let is_stray = |run: &[u8]| {
        let is_currency = run.len() > 1 && run.iter().all(u8::is_ascii_uppercase) && run.iter().any(|c| *c != b'O');
        run[0].is_ascii_alphabetic() && !is_currency
    };
    runs.windows(2).any(|pair| {
        let follows_digit = pair[0].last().is_some_and(u8::is_ascii_digit) && is_stray(pair[1]);
        follows_digit || is_stray(pair[0]) && pair[1][0].is_ascii_digit()
    })
}

/// The refusal of a number or a date that can be read in two ways.
pub fn refuse_as_ambiguous(question: &FieldQuestion, text: &str) -> UnclearLabel {
    // As labels, even numbers with three decimals have one meaning.
    let meanings = question.field.list_meanings(text).join(" or ");
    let form = if question.field.column_type() == ColumnType::Text { "YYYY-MM-DD, so as " } else { "" };
    UnclearLabel::refuse(text, &format!("can be read in two ways; write it as {form}{meanings}"))
}
