//! Reads the numbers and dates of one field by value, each voter's in the format of its own column.

use super::Row;
use crate::lists::ListReader;
use crate::teacher_answer::Ballot;
use quorum_cluster::foreign::printable;
use quorum_core::RunConfig;
use quorum_core::fusion::voter::Voter;
use quorum_data::schema::{ColumnFormat, ColumnNote, FieldQuestion, Reading, WrittenCell, is_ambiguous};
use std::borrow::Cow;
use std::sync::Arc;

type Labels<'a> = Cow<'a, [(String, f32)]>;

/// Reads the answers of a pool of numbers, dates or lists. It leaves those of any other pool as they are.
#[derive(Default)]
pub(crate) struct ValueReader {
    question: Option<Arc<FieldQuestion>>,
    /// One for each voter.
    formats: Vec<ColumnFormat>,
    pub lists: Option<ListReader>,
}

impl ValueReader {
    pub fn new(rows: &[Row], config: &RunConfig) -> Self {
        if let Some(schema) = rows[0].record.field.as_ref().and_then(|question| question.field.items()) {
            let ballots = Vec::from_iter(rows.iter().map(|row| &row.stored.ballots[..]));
            let fixed = Vec::from_iter(Voter::all(config).iter().flatten().map(|voter| voter.weight));
            return Self { lists: Some(ListReader::new(schema, &ballots, &fixed)), ..Self::default() };
        }
        let question = rows[0].record.field.clone().filter(|question| question.field.has_formats());
        let Some(question) = question else { return Self::default() };
        let columns = Vec::from_iter((0..rows[0].stored.ballots.len()).map(|voter| list_cells(rows, voter)));
        Self { formats: ColumnFormat::infer_each(&question.field, &columns), question: Some(question), lists: None }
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
        let Some(question) = self.question.as_ref() else {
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
        let question = self.question.as_ref()?;
        let text = ballot.answer()?;
        match question.interpret(text, self.format(voter)) {
            Reading::Failed(why) => Some(format!("`{}` {why}", printable(text, 80))),
            _ => None,
        }
    }

    /// What was assumed in reading these rows. Voters for which it is the same share a sentence.
    pub fn describe_assumptions(&self, rows: &[Row], voters: &[String]) -> Vec<String> {
        let Some(question) = rows[0].record.field.as_ref() else {
            return Vec::new();
        };
        if let Some(lists) = &self.lists {
            let name = |column: &FieldQuestion| format!("{}.{}", question.name(), column.name());
            let columns = lists.schema.columns().iter().zip(&lists.notes);
            return columns.flat_map(|(column, notes)| merge_notes(&name(column), voters, notes)).collect();
        }
        let describe = |voter: usize| {
            let ballots = rows.iter().filter_map(|row| row.stored.ballots.get(voter));
            let texts = ballots.filter_map(|ballot| ballot.denial.as_deref().or(ballot.answer()));
            question.field.describe_assumptions(texts, self.format(voter))
        };
        merge_notes(&question.name(), voters, &Vec::from_iter((0..voters.len()).map(describe)))
    }
}

fn merge_notes(field: &str, voters: &[String], by_voter: &[Vec<ColumnNote>]) -> Vec<String> {
    let mut merged: Vec<(&ColumnNote, Vec<&str>)> = Vec::new();
    for (name, notes) in voters.iter().zip(by_voter) {
        for note in notes {
            match merged.iter_mut().find(|(known, _)| *known == note) {
                Some((_, names)) => names.push(name),
                None => merged.push((note, vec![name])),
            }
        }
    }
    merged.iter().map(|(note, names)| note.to_line(&format!("`{field}` of {}", names.join(", ")))).collect()
}

/// A voter's likeliest answer to each row.
fn list_cells<'a>(rows: &[Row<'a>], voter: usize) -> Vec<Option<WrittenCell<'a>>> {
    let to_cell = |ballot: &'a Ballot| Some(WrittenCell { text: ballot.answer()?, is_typed: ballot.is_typed });
    rows.iter().map(|row| to_cell(row.stored.ballots.get(voter)?)).collect()
}
