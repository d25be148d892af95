//! Tells a gain in format from a gain in reading: counts the valid objects, and fills in the start model's others.

use crate::answers::rows::Row;
use quorum_cluster::foreign::printable;
use quorum_data::schema::{InputRow, Schema};
use quorum_votes::outcome::{ONLY_FORMAT, is_gain_in_format};
use serde::Serialize;
use std::collections::{HashMap, HashSet};

/// Fewer images may well have the same value.
const MIN_FOR_CONSTANT: usize = 6;

/// How many responses are a JSON object with a fitting value for every field.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct ValidObjects {
    images: usize,
    start: usize,
    candidate: usize,
    both: usize,
    /// Whether the start model was asked field by field where its object is not valid.
    pub start_asked_by_field: bool,
}

impl ValidObjects {
    pub fn count(schema: &Schema, start: &[Row], candidate: &[Row]) -> Self {
        let is_valid = |row: &&Row| {
            let labels = schema.read_labels(row.answer.as_deref().unwrap_or_default());
            labels.iter().all(Option::is_some)
        };
        let valid_rows = |rows: &[Row]| HashSet::<u64>::from_iter(rows.iter().filter(is_valid).map(|row| row.row));
        let valid_in_start = valid_rows(start);
        let valid_in_candidate = valid_rows(candidate);
        let images = candidate.iter().filter(|row| row.response.is_some()).count();
        let both = valid_in_start.intersection(&valid_in_candidate).count();
        let gain = (valid_in_candidate.len() as f64 - valid_in_start.len() as f64) / images as f64;
        Self {
            images,
            start: valid_in_start.len(),
            candidate: valid_in_candidate.len(),
            both,
            start_asked_by_field: is_gain_in_format(gain, both > 0),
        }
    }

    /// Describes the counts, for the outcome's evidence.
    pub fn describe(&self) -> String {
        let Self { images, start, candidate, both, start_asked_by_field } = *self;
        let fall = if candidate < start { "valid JSON has fallen: " } else { "" };
        let caveat = if start_asked_by_field {
            ", so the start model was asked field by field".to_owned()
        } else if both == 0 {
            format!(", and {ONLY_FORMAT}")
        } else {
            String::new()
        };
        format!(
            "{fall}of {images} responses, {start} of the start model's and {candidate} of the trained model's are \
             valid JSON{caveat}"
        )
    }
}

/// Adds the values that each object lacks. Its own stay, since a model may be worse at single questions.
pub(super) fn fill_in_objects(schema: &Schema, mut rows: Vec<Row>, by_cell: &HashMap<u64, String>) -> Vec<Row> {
    for row in &mut rows {
        let mut labels = schema.read_labels(row.answer.as_deref().unwrap_or_default());
        for (question, label) in schema.questions.iter().zip(&mut labels) {
            let alone = by_cell.get(&question.cell_in(InputRow(row.row)).0);
            *label = label.take().or(alone.filter(|alone| question.field.allows(alone)).cloned());
        }
        row.answer = schema.to_object(&labels);
    }
    rows
}

/// Names the fields on which a gain may be none in reading: those to which the start model mostly gives no value, and
/// those to which the trained one always gives the same.
pub(super) fn list_caveats(schema: &Schema, start: &[Row], candidate: &[Row]) -> Vec<String> {
    let read = |row: &Row| schema.to_values(&schema.read_labels(row.answer.as_deref().unwrap_or_default()));
    let [start, candidate] =
        [start, candidate].map(|rows| Vec::from_iter(rows.iter().filter(|row| row.response.is_some()).map(read)));
    let mut unread = Vec::new();
    let mut constant = Vec::new();
    for (at, field) in schema.fields.iter().enumerate() {
        if 2 * start.iter().filter(|values| values[at].is_none()).count() > start.len() {
            unread.push(format!("`{}`", field.name));
        }
        let is_constant = candidate.iter().all(|values| values[at].is_some() && values[at] == candidate[0][at]);
        if is_constant && candidate.len() >= MIN_FOR_CONSTANT {
            constant.push(format!("`{}`", field.name));
        }
    }
    let findings = [
        ("the start model mostly gives no usable value for", unread),
        ("the trained model gives every image the same value for", constant),
    ];
    let found = findings.into_iter().filter(|(_, names)| !names.is_empty());
    found.map(|(finding, names)| format!("{finding} {}", printable(&names.join(", "), 200))).collect()
}
