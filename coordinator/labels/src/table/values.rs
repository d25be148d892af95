//! Reads the numbers and dates of one field by value, each voter's as its own column writes them.

use super::Row;
use crate::teacher_answer::Ballot;
use quorum_data::schema::{ColumnFormat, FieldQuestion};
use std::borrow::Cow;
use std::sync::Arc;

/// Reads the answers of a pool of numbers or dates. It leaves those of any other pool as they are.
#[derive(Default)]
pub(crate) struct ValueReader {
    question: Option<Arc<FieldQuestion>>,
    /// One for each voter.
    formats: Vec<ColumnFormat>,
}

impl ValueReader {
    /// A voter whose own answers show no format is taken to write as the others do.
    pub fn new(rows: &[Row]) -> Self {
        let Some(question) = rows[0].record.field.clone() else { return Self::default() };
        if !question.field.is_open() || question.field.is_free_text() {
            return Self::default();
        }

        let column = |voter: usize| rows.iter().filter_map(move |row| row.stored.ballots.get(voter)?.answer());
        let voters = 0..rows[0].stored.ballots.len();
        let shared = ColumnFormat::infer(&question.field, voters.clone().flat_map(column));
        let formats = voters.map(|voter| ColumnFormat::infer(&question.field, column(voter)).or(shared)).collect();
        Self { question: Some(question), formats }
    }

    /// A voter's answers as canonical labels.
    pub fn read<'a>(&self, voter: usize, ballot: &'a Ballot) -> Cow<'a, [(String, f32)]> {
        let Some(question) = &self.question else { return Cow::Borrowed(&ballot.answers) };
        let format = self.formats.get(voter).copied().unwrap_or_default();
        ballot.answers.iter().filter_map(|(text, p)| Some((question.read(text, format)?, *p))).collect()
    }
}
