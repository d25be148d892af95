//! The columns of a voter's file: which one votes, and which says how sure it is.

use anyhow::{Context, bail};
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::dataset::{Field, Fields, read_fields};
use std::path::Path;

/// Candidate answer columns, with the one most likely to hold a model's output first.
pub(super) const ANSWER: [&str; 4] = ["prediction", "label", "answer", "response"];
/// Columns that must hold probabilities.
const CONFIDENCE: [&str; 2] = ["confidence", "probability"];
/// Columns that may as well hold logits or marks.
const SCORE: [&str; 8] = ["score", "prob", "conf", "proba", "scores", "confidence_score", "max_prob", "certainty"];

pub(super) struct VoteLine {
    pub number: usize,
    pub answer: Field,
    pub confidence: Option<f32>,
    /// Several answers, each with its probability.
    pub scores: Vec<(String, f32)>,
    pub is_cut_off: bool,
}

pub(super) struct VoteTable {
    /// The column that votes.
    pub column: String,
    /// Another of the usual columns of answers, if the file has one.
    other_column: Option<String>,
    pub lines: Vec<VoteLine>,
    pub notes: Vec<String>,
}

impl VoteTable {
    /// Reads a file whose answers are in the `named_column`, or else in the first of the usual columns.
    pub fn read(path: &Path, named_column: Option<&str>) -> anyhow::Result<Self> {
        let answer_names = match named_column {
            Some(name) => vec![name],
            None => ANSWER.to_vec(),
        };
        let fields = read_columns(path, &answer_names)?;
        let [Some(column), usual_column, own_confidence, shared_confidence, ..] = &fields.found else {
            let wanted = answer_names.join(" or ");
            let present = printable(&fields.columns.join(", "), 400);
            bail!("it has no column {wanted}, only {present}; name the one with the answers as FILE#COLUMN");
        };
        // Beside another column of answers, `confidence` and the like describe that one.
        let is_main = usual_column.as_ref().is_none_or(|usual| usual == column);
        let finish_reason_applies = is_main || column.eq_ignore_ascii_case("response");

        let is_other = |name: &&String| *name != column && ANSWER.contains(&name.to_lowercase().as_str());
        let other_column = fields.columns.iter().find(is_other).cloned();

        let mut table = Self { column: column.clone(), other_column, lines: Vec::new(), notes: fields.notes };
        let mut confidences = Vec::new();
        for (cells, &number) in fields.rows.into_iter().zip(&fields.lines) {
            let [answer, _, own_cell, shared_cell, probabilities, finish_reason] = cells;
            let probabilities = is_main.then_some(&probabilities);
            let scores = read_scores(&answer, probabilities).with_context(|| format!("line {number}"))?;
            let is_cut_off = finish_reason_applies && is_token_limit(&finish_reason) && scores.is_empty();
            table.lines.push(VoteLine { number, answer, confidence: None, scores, is_cut_off });
            confidences.push(if own_confidence.is_some() { own_cell } else { shared_cell });
        }

        let confidence_column = match (own_confidence, shared_confidence) {
            (Some(own), _) => Some(own),
            (None, Some(shared)) if is_main && shared != column => Some(shared),
            _ => None,
        };
        if let Some(name) = confidence_column {
            let is_required = named_column.is_none() && CONFIDENCE.contains(&name.to_lowercase().as_str());
            table.add_confidences(name, &confidences, is_required)?;
        } else {
            table.note_unused_scores(&fields.columns, is_main);
        }
        Ok(table)
    }

    /// Why no line votes, if the column that votes is empty and hides another.
    pub fn explain_empty_column(&self) -> Option<String> {
        let other = self.other_column.as_ref()?;
        let is_empty =
            |line: &VoteLine| line.answer.text.is_none() && line.answer.items.is_empty() && line.scores.is_empty();
        let column = &self.column;
        let reason =
            format!("its column `{column}` is empty; to use `{other}`, remove `{column}` or give FILE#{other}");
        self.lines.iter().all(is_empty).then_some(reason)
    }

    /// Tells the user of a column whose name suggests confidences, but which is not read.
    fn note_unused_scores(&mut self, columns: &[String], is_main: bool) {
        let is_score =
            |name: &&String| **name != self.column && SCORE.iter().any(|word| name.to_lowercase().contains(word));
        let Some(unused) = columns.iter().find(is_score) else { return };
        if self.lines.iter().all(|line| line.scores.is_empty()) {
            let name = if is_main { "confidence".to_owned() } else { format!("{}_confidence", self.column) };
            self.notes.push(format!(
                "the column `{}` is not used, so every answer counts as certain; to use it, name it `{name}`",
                printable(unused, 60)
            ));
        }
    }

    /// Gives each line its confidence from the column `name`. A column that does not hold probabilities is an error if
    /// it `is_required`, and is otherwise left out.
    fn add_confidences(&mut self, name: &str, cells: &[Field], is_required: bool) -> anyhow::Result<()> {
        match self.parse_confidences(cells) {
            Ok(values) if is_required || !are_marks(&values) => self.set_confidences(name, cells, &values),
            Err(error) if is_required => return Err(error),
            _ => {
                let note = format!("the column `{name}` is not used, as it does not hold probabilities from 0 to 1");
                self.notes.push(note);
            }
        }
        Ok(())
    }

    fn parse_confidences(&self, cells: &[Field]) -> anyhow::Result<Vec<Option<f32>>> {
        let mut values = Vec::new();
        for (cell, line) in cells.iter().zip(&self.lines) {
            values.push(parse_confidence(cell).with_context(|| format!("line {}", line.number))?);
        }
        Ok(values)
    }

    /// Stores the `values` that were parsed from `cells`, and warns of answers that have none.
    fn set_confidences(&mut self, name: &str, cells: &[Field], values: &[Option<f32>]) {
        let known: Vec<f32> = values.iter().flatten().copied().collect();
        let mean = if known.is_empty() { None } else { Some(known.iter().sum::<f32>() / known.len() as f32) };

        let mut unreadable = Vec::new();
        let mut blank = Vec::new();
        for (index, line) in self.lines.iter_mut().enumerate() {
            line.confidence = values[index];
            let needs_confidence = line.answer.text.is_some() && line.scores.is_empty();
            if line.confidence.is_some() || !needs_confidence {
                continue;
            }
            let cell = &cells[index];
            if cell.is_opaque || cell.text.is_some() {
                line.confidence = mean;
                unreadable.push(line.number);
            } else {
                blank.push(line.number);
            }
        }

        self.warn_of_gaps(name, &unreadable, "no number", "get the mean of the others");
        self.warn_of_gaps(name, &blank, "blank", "count as certain");
    }

    fn warn_of_gaps(&mut self, name: &str, line_numbers: &[usize], fault: &str, outcome: &str) {
        let Some(first) = line_numbers.first() else { return };
        let lines = count(line_numbers.len() as u64, "line");
        let note = format!("warning: `{name}` is {fault} in {lines}, first on line {first}; those answers {outcome}");
        self.notes.push(note);
    }
}

/// Reads, in this order: the column that votes, the usual column of answers, the voting column's own confidence (such
/// as `label_score`), a confidence with a plain name, `probabilities` and `finish_reason`.
fn read_columns(path: &Path, answer_names: &[&str]) -> anyhow::Result<Fields<6>> {
    let shared_names = [&CONFIDENCE[..], &SCORE].concat();
    let own_names: Vec<String> = shared_names.iter().map(|name| format!("{}_{name}", answer_names[0])).collect();
    let own_names: Vec<&str> = own_names.iter().map(String::as_str).collect();
    Ok(read_fields(path, [answer_names, &ANSWER, &own_names, &shared_names, &["probabilities"], &["finish_reason"]])?)
}

/// Whether any of these columns says how sure an answer is.
pub(super) fn has_confidences(columns: &[String]) -> bool {
    let is_confidence = |name: String| CONFIDENCE.iter().chain(&SCORE).any(|word| name.ends_with(word));
    columns.iter().map(|name| name.to_lowercase()).any(is_confidence)
}

fn is_token_limit(finish_reason: &Field) -> bool {
    let Some(reason) = &finish_reason.text else { return false };
    matches!(reason.to_lowercase().as_str(), "length" | "max_tokens")
}

/// Whether the values are zeros and ones, which mark answers as wrong or right.
fn are_marks(values: &[Option<f32>]) -> bool {
    values.contains(&Some(0.0)) && values.iter().flatten().all(|value| value.fract() == 0.0)
}

fn parse_confidence(cell: &Field) -> anyhow::Result<Option<f32>> {
    let first_item = cell.items.first().map(|item| &item.text);
    match first_item.or(cell.text.as_ref()) {
        Some(text) if !is_missing_number(text) => parse_probability(text).map(Some),
        _ => Ok(None),
    }
}

/// The scores in the answer's own cell, or else those of the column `probabilities`.
fn read_scores(answer: &Field, probabilities: Option<&Field>) -> anyhow::Result<Vec<(String, f32)>> {
    let mut scores = list_scored_items(answer);
    if scores.is_empty()
        && let Some(probabilities) = probabilities
    {
        scores = list_scored_items(probabilities);
        if scores.is_empty() {
            scores.clone_from(&probabilities.entries);
        }
    }
    scores.into_iter().map(|(name, score)| Ok((name, parse_probability(&score)?))).collect()
}

fn list_scored_items(field: &Field) -> Vec<(String, String)> {
    field.items.iter().filter_map(|item| Some((item.text.clone(), item.score.clone()?))).collect()
}

/// Whether it is what tools write for a number that is missing or could not be computed.
pub(super) fn is_missing_number(text: &str) -> bool {
    const WORDS: [&str; 12] =
        ["nan", "n/a", "na", "n.a.", "<na>", "null", "none", "\\n", "inf", "-inf", "infinity", "-infinity"];
    text.starts_with('#') || !text.contains(char::is_alphanumeric) || WORDS.contains(&text.to_lowercase().as_str())
}

/// Accepts a percentage, a decimal comma, and the apostrophe with which spreadsheets mark text.
pub(super) fn parse_probability(text: &str) -> anyhow::Result<f32> {
    let scale = if text.ends_with('%') { 100.0 } else { 1.0 };
    let digits = text.trim_start_matches('\'').trim_end_matches('%').trim().replace(',', ".");
    match digits.parse::<f32>().map(|number| number / scale) {
        Ok(probability) if (0.0..=1.0).contains(&probability) => Ok(probability),
        _ => bail!("it has the probability `{}`; give 0 to 1, or a percentage with its %", printable(text, 40)),
    }
}
