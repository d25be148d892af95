//! What a comparison with a schema counts: the cells of each field, and the valid objects.

use crate::answers::rows::Row;
use quorum_data::Record;
use quorum_data::schema::Schema;
use quorum_labels::outcome::ONLY_FORMAT;
use serde::Serialize;
use std::collections::HashSet;

/// The compared cells of one field.
#[derive(Debug, Default)]
pub(super) struct FieldCells {
    pub name: String,
    pub cells: usize,
    /// Both models' scores on those that have a label.
    pub labelled: Vec<[f64; 2]>,
    pub is_list: bool,
}

/// How many responses are a JSON object with a fitting value for every field.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct ValidObjects {
    images: usize,
    start: usize,
    candidate: usize,
    both: usize,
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
        Self {
            images: candidate.iter().filter(|row| row.response.is_some()).count(),
            start: valid_in_start.len(),
            candidate: valid_in_candidate.len(),
            both: valid_in_start.intersection(&valid_in_candidate).count(),
        }
    }

    /// Describes the counts, for the outcome's evidence.
    pub fn describe(&self) -> String {
        let Self { images, start, candidate, both } = *self;
        let caveat = if both == 0 { format!(", and {ONLY_FORMAT}") } else { String::new() };
        format!(
            "each field of an image counts as an independent question; of {images} responses, {start} of the start \
             model's and {candidate} of the trained model's are valid JSON{caveat}"
        )
    }
}

/// The name of the field that a cell belongs to.
pub(super) fn field_name(record: &Record) -> Option<&str> {
    record.field.as_ref().map(|question| question.field.name.as_str())
}
