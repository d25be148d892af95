//! The rows on which two sets of answers differ, and how each is presented for blind judging.

use super::cells::ValidObjects;
use crate::answers::rows::Row;
use crate::forms::sheet::LETTERS;
use anyhow::ensure;
use quorum_cluster::logging::notify;
use quorum_core::answer::Grader;
use quorum_core::text::count;
use quorum_data::schema::SchemaField;
use quorum_data::{Record, without_images};
use quorum_store::rundir::compared::Weights;
use quorum_store::upgrade::identify_pair_by_position;
use quorum_votes::changes::RowAnswer;
use quorum_votes::comparison::{Judgement, differ};
use quorum_votes::inputs::RunInputs;
use quorum_votes::lists::measure_f1;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

const ITEM_LETTERS: usize = 12;

/// Which of the shown answers are right.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Choice {
    Left,
    Right,
    Both,
    Neither,
}

/// A row with two different answers.
#[derive(Debug, Clone)]
pub(super) struct Pair {
    /// Id of this image and question with these answers, the same in every comparison.
    pub item: String,
    pub record: Record,
    /// The start model's, then the candidate's.
    pub answers: [Option<String>; 2],
    /// The judgement according to the row's label, if it has one.
    pub labelled: Option<Judgement>,
    start_is_left: bool,
}

impl Pair {
    pub fn new(record: Record, answers: [Option<String>; 2], labelled: Option<Judgement>) -> Self {
        Self::from_identity(&json!([record.content(), answers]), record, answers, labelled)
    }

    /// The same pair under the id, and with the sides, that its position gives it in the comparison in `folder`.
    pub fn with_positional_id(&self, folder: &str) -> Self {
        let Self { record, answers, labelled, .. } = self.clone();
        Self::from_identity(&identify_pair_by_position(folder, record.row, &answers), record, answers, labelled)
    }

    /// Derives the id, and the side of each model, from a hash of `identity`.
    fn from_identity(
        identity: &Value,
        record: Record,
        answers: [Option<String>; 2],
        labelled: Option<Judgement>,
    ) -> Self {
        let hash = blake3::hash(identity.to_string().as_bytes());
        let [side, rest @ ..] = hash.as_bytes();
        let item = rest.iter().take(ITEM_LETTERS).map(|byte| char::from(LETTERS[usize::from(byte % 16)])).collect();
        Self { item, record, answers, labelled, start_is_left: side.is_multiple_of(2) }
    }

    pub fn question(&self) -> String {
        without_images(&self.record.question)
    }

    /// The left and right answers.
    pub fn shown_answers(&self) -> [&str; 2] {
        let [start, candidate] = self.answers.each_ref().map(|answer| present_answer(answer.as_deref()));
        if self.start_is_left { [start, candidate] } else { [candidate, start] }
    }

    /// A missing answer is wrong, whatever is chosen.
    pub fn judgement(&self, choice: Choice) -> Judgement {
        let left = matches!(choice, Choice::Left | Choice::Both);
        let right = matches!(choice, Choice::Right | Choice::Both);
        let (start, candidate) = if self.start_is_left { (left, right) } else { (right, left) };
        let [has_start, has_candidate] = self.answers.each_ref().map(Option::is_some);
        Judgement { start_right: start && has_start, candidate_right: candidate && has_candidate }
    }
}

/// An answer as the judge sees it. A final full stop is dropped, because it could reveal the model.
fn present_answer(answer: Option<&str>) -> &str {
    let Some(text) = answer.map(str::trim) else { return "(no answer)" };
    match text.strip_suffix('.') {
        Some(rest) if !rest.is_empty() && !rest.ends_with('.') => rest,
        _ => text,
    }
}

/// A row that both sides responded to. With a schema, it is one cell of an image.
#[derive(Debug)]
pub(super) struct ComparedRow {
    pub row: u64,
    pub image: u64,
    pub field: Option<Arc<SchemaField>>,
    pub differs: bool,
    /// The start model's and the candidate's, if it has a label: 0 or 1, or the F1 of a list.
    pub scores: Option<[f64; 2]>,
}

/// Two sets of answers to the same rows.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The comparison's directory; `folder` is the same path relative to the run's comparisons folder.
    pub dir: PathBuf,
    pub folder: String,
    pub data: String,
    /// The files of the start model's answers and of the candidate's.
    pub start_file: PathBuf,
    pub candidate_file: PathBuf,
    /// None for pseudo-labels.
    pub checkpoint: Option<Weights>,
    pub rows: Vec<ComparedRow>,
    /// How many of them are also in the training data.
    pub trained_on: usize,
    /// Number of rows for which either side has no response.
    pub skipped: usize,
    /// Number of rows that are left out because they repeat an earlier one.
    pub repeated: usize,
    /// The rows that differ, in order.
    pub pairs: Vec<Pair>,
    /// The names of the schema's fields.
    pub fields: Vec<String>,
    /// The start model's and the candidate's answers to all `rows`.
    pub answers: [Vec<RowAnswer>; 2],
    pub valid: Option<ValidObjects>,
    pub field_caveats: Vec<String>,
}

impl Comparison {
    /// Pairs the start model's and the candidate's answers to `records`.
    pub fn pair_rows(
        mut self,
        inputs: &RunInputs,
        records: Vec<Record>,
        start_rows: &[Row],
        candidate_rows: &[Row],
        trained_on: &HashSet<u64>,
    ) -> anyhow::Result<Self> {
        let start_answers = index_answers(start_rows);
        let candidate_answers = index_answers(candidate_rows);
        let mut unanswered = 0;
        let mut seen = HashSet::new();
        for record in records {
            let Some(&start) = start_answers.get(&record.row) else { continue };
            let Some(&candidate) = candidate_answers.get(&record.row) else { continue };
            if !seen.insert(record.content()) {
                self.repeated += 1;
                continue;
            }
            if trained_on.contains(&record.row) {
                self.trained_on += 1;
            }
            if start.is_none() || candidate.is_none() {
                unanswered += 1;
            }
            let grader = inputs.grader(Some(&record));
            self.add_row(&grader, record, [start.clone(), candidate.clone()]);
        }

        ensure!(!self.rows.is_empty(), "no row was answered by both; see `error` in {}", self.start_file.display());
        self.skipped = candidate_rows.len().saturating_sub(self.rows.len() + self.repeated);
        self.warn_of_missing_answers(unanswered);
        Ok(self)
    }

    /// Counts a row that both sides responded to, and keeps it as a pair if their answers differ.
    fn add_row(&mut self, grader: &Grader, record: Record, answers: [Option<String>; 2]) {
        let labelled = score_by_label(grader, &record, &answers);
        let [start, candidate] = answers.each_ref().map(Option::as_deref);
        let differs = match &record.field {
            Some(question) => start.map(|answer| question.key(answer)) != candidate.map(|answer| question.key(answer)),
            None => differ(grader, start, candidate),
        };
        for (side, listed) in self.answers.iter_mut().enumerate() {
            listed.push(RowAnswer {
                row: record.input_row().0,
                field: record.field.as_ref().map(|question| question.name()),
                answer: answers[side].clone(),
                score: labelled.map(|scores| scores[side]),
                ..RowAnswer::default()
            });
        }
        let field = record.field.as_ref().map(|question| question.field.clone());
        self.rows.push(ComparedRow { row: record.row, image: record.input_row().0, field, differs, scores: labelled });
        if differs {
            self.pairs.push(Pair::new(record, answers, labelled.map(judge_by_scores)));
        }
    }

    /// `unanswered` is the number of rows in which either side's response has no answer.
    fn warn_of_missing_answers(&self, unanswered: usize) {
        if self.skipped > 0 {
            let rows = count(self.skipped as u64, "row");
            notify(&format!(
                "warning: leaving out {rows} that could not be asked; see `error` in the files of answers"
            ));
        }
        // With a schema, the outcome says how many responses are valid.
        if 2 * unanswered > self.rows.len() && self.valid.is_none() {
            notify(&format!(
                "warning: in {unanswered} of {} rows a response has no answer, which counts as wrong; see {}",
                self.rows.len(),
                self.candidate_file.display()
            ));
        }
    }
}

/// The answers of the rows that have a response, by row.
fn index_answers(rows: &[Row]) -> HashMap<u64, &Option<String>> {
    rows.iter().filter(|row| row.response.is_some()).map(|row| (row.row, &row.answer)).collect()
}

/// Returns `None` if the row has no label.
fn score_by_label(grader: &Grader, record: &Record, answers: &[Option<String>; 2]) -> Option<[f64; 2]> {
    let written = record.answer.as_deref()?;
    if let Some(items) = record.field.as_ref().and_then(|question| question.field.items()) {
        return Some(answers.each_ref().map(|answer| measure_f1(items, answer.as_deref(), written)));
    }
    let label = grader.label(written);
    let is_right = |answer: &str| {
        if let Some(question) = &record.field {
            return question.key(answer) == question.key(written);
        }
        let Some(label) = &label else { return false };
        grader.read(answer).is_some_and(|answer| label.accepts_answer(&answer))
    };
    Some(answers.each_ref().map(|answer| answer.as_deref().is_some_and(is_right).into()))
}

/// Of two lists that are partly right, the better one wins.
fn judge_by_scores([start, candidate]: [f64; 2]) -> Judgement {
    Judgement { start_right: start == 1.0 || start > candidate, candidate_right: candidate == 1.0 || candidate > start }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(question: &str, row: u64, start: Option<&str>) -> Pair {
        let record = Record { row, question: question.into(), ..Record::default() };
        Pair::new(record, [start.map(String::from), Some("new".into())], None)
    }

    #[test]
    fn sides_are_random_and_a_choice_goes_to_the_model_behind_it() {
        let pairs = Vec::from_iter((0..400).map(|row| pair(&row.to_string(), row, Some(" old."))));
        let left = pairs.iter().filter(|pair| pair.shown_answers() == ["old", "new"]).count();
        assert!((160..240).contains(&left), "{left}");
        for pair in &pairs {
            let choice = if pair.shown_answers()[0] == "new" { Choice::Left } else { Choice::Right };
            assert_eq!(pair.judgement(choice), Judgement { start_right: false, candidate_right: true });
        }
        assert!(!pair("a", 0, None).judgement(Choice::Both).start_right, "a missing answer is never right");
    }

    #[test]
    fn an_item_belongs_to_one_comparison_row_and_answer() {
        let item = |(folder, row, a)| pair("q", row, Some(a)).with_positional_id(folder).item;
        assert_eq!(HashSet::from([("a", 0, "x"), ("b", 0, "x"), ("a", 1, "x"), ("a", 0, "y")].map(item)).len(), 4);
    }

    #[test]
    fn a_new_item_depends_on_the_question_and_answers_but_not_on_the_row() {
        let items =
            [("a", 0, "x"), ("a", 1, "x"), ("b", 0, "x"), ("a", 0, "y")].map(|(q, row, a)| pair(q, row, Some(a)).item);
        assert!(items[0] == items[1]);
        assert!(HashSet::from(items).len() == 3);
    }
}
