//! Reads the numbers and dates of one field by value, each voter's in the format of its own column.

use super::Row;
use crate::teacher_answer::Ballot;
use quorum_cluster::foreign::printable;
use quorum_data::schema::{ColumnFormat, ColumnNote, FieldQuestion, Reading, WrittenCell, is_ambiguous};
use std::borrow::Cow;
use std::sync::Arc;

type Labels<'a> = Cow<'a, [(String, f32)]>;

/// Reads the answers of a pool of numbers or dates. It leaves those of any other pool as they are.
#[derive(Default)]
pub(crate) struct ValueReader {
    question: Option<Arc<FieldQuestion>>,
    /// One for each voter.
    formats: Vec<ColumnFormat>,
}

impl ValueReader {
    pub fn new(rows: &[Row]) -> Self {
        let question = rows[0].record.field.clone().filter(|question| question.field.has_formats());
        let Some(question) = question else { return Self::default() };
        let columns = Vec::from_iter((0..rows[0].stored.ballots.len()).map(|voter| list_cells(rows, voter)));
        Self { formats: ColumnFormat::infer_each(&question.field, &columns), question: Some(question) }
    }

    fn format(&self, voter: usize) -> ColumnFormat {
        self.formats.get(voter).copied().unwrap_or_default()
    }

    /// A voter's answers as canonical labels.
    pub fn read<'a>(&self, voter: usize, ballot: &'a Ballot) -> Labels<'a> {
        let Some(question) = &self.question else { return Cow::Borrowed(&ballot.answers) };
        let format = self.format(voter);
        ballot.answers.iter().filter_map(|(text, p)| Some((question.read(text, format)?, *p))).collect()
    }

    /// Each voter's answers to one cell. One that can be read in two ways steps aside for a value that it may mean,
    /// without confirming it, so that the cell has a label and stays doubtful.
    pub fn read_all<'a>(&self, ballots: &'a [Ballot]) -> Vec<Labels<'a>> {
        let mut all = Vec::from_iter(ballots.iter().enumerate().map(|(voter, ballot)| self.read(voter, ballot)));
        let Some(question) = self.question.as_ref().filter(|question| question.field.reads_whole_values()) else {
            return all;
        };
        let labels = Vec::from_iter(all.iter().flat_map(|answers| answers.iter()).map(|(label, _)| label.clone()));
        let has_value = |text: &str| labels.iter().any(|label| question.field.may_mean(text, label));
        for answers in &mut all {
            answers.to_mut().retain(|(label, _)| !is_ambiguous(label) || !has_value(label));
        }
        all
    }

    /// Why a voter's answer is no value in the format of its column, although it would be one in another.
    pub fn explain_misfit(&self, voter: usize, ballot: &Ballot) -> Option<String> {
        let question = self.question.as_ref().filter(|question| question.field.reads_whole_values())?;
        let text = ballot.answer()?;
        match question.interpret(text, self.format(voter)) {
            Reading::Failed(why) => Some(format!("`{}` {why}", printable(text, 80))),
            _ => None,
        }
    }

    /// What was assumed in reading these rows. Voters for which it is the same share a sentence.
    pub fn describe_assumptions(&self, rows: &[Row], voters: &[String]) -> Vec<String> {
        let Some(question) = self.question.as_ref().filter(|question| question.field.reads_whole_values()) else {
            return Vec::new();
        };
        let mut notes: Vec<(ColumnNote, Vec<&str>)> = Vec::new();
        for (voter, name) in voters.iter().enumerate() {
            let texts = list_cells(rows, voter).into_iter().flatten().map(|cell| cell.text);
            for note in question.field.describe_assumptions(texts, self.format(voter)) {
                match notes.iter_mut().find(|(known, _)| *known == note) {
                    Some((_, names)) => names.push(name),
                    None => notes.push((note, vec![name])),
                }
            }
        }
        let subject = |names: &[&str]| format!("`{}` of {}", question.name(), names.join(", "));
        notes.iter().map(|(note, names)| note.to_line(&subject(names))).collect()
    }
}

/// A voter's likeliest answer to each row.
fn list_cells<'a>(rows: &[Row<'a>], voter: usize) -> Vec<Option<WrittenCell<'a>>> {
    let to_cell = |ballot: &'a Ballot| Some(WrittenCell { text: ballot.answer()?, is_typed: ballot.is_typed });
    rows.iter().map(|row| to_cell(row.stored.ballots.get(voter)?)).collect()
}
