//! The columns of a voter's file: which one votes, and which says how sure it is.

use anyhow::{Context, bail};
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::dataset::{Field, read_fields};
use std::path::Path;

/// Candidate answer columns, with the one most likely to hold a model's output first.
const ANSWER: [&str; 4] = ["prediction", "label", "answer", "response"];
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

pub(super) struct Table {
    /// The column that votes.
    pub column: String,
    pub lines: Vec<VoteLine>,
    pub notes: Vec<String>,
}

impl Table {
    pub fn read(path: &Path, named: Option<&str>) -> anyhow::Result<Self> {
        let answer = named.as_ref().map_or(&ANSWER[..], std::slice::from_ref);
        let shared_names = [&CONFIDENCE[..], &SCORE].concat();
        let own_names = Vec::from_iter(shared_names.iter().map(|name| format!("{}_{name}", answer[0])));
        let own_names = Vec::from_iter(own_names.iter().map(String::as_str));
        let fields =
            read_fields(path, [answer, &ANSWER, &own_names, &shared_names, &["probabilities"], &["finish_reason"]])?;
        let [Some(column), usual, own, shared, ..] = &fields.found else {
            let has = printable(&fields.columns.join(", "), 400);
            bail!("it has no column {}, only {has}; name the one with the answers as FILE#COLUMN", answer.join(" or "));
        };
        // Beside another column of answers, `confidence` and the like describe that one.
        let is_main = usual.as_ref().is_none_or(|usual| usual == column);
        let mut table = Self { column: column.clone(), lines: Vec::new(), notes: Vec::new() };
        let mut confidences = Vec::new();
        for ([answer, _, own_cell, shared_cell, probabilities, finish], &number) in
            fields.rows.into_iter().zip(&fields.lines)
        {
            let scores =
                read_scores(&answer, is_main.then_some(&probabilities)).with_context(|| format!("line {number}"))?;
            let reached_limit =
                finish.text.is_some_and(|reason| matches!(&*reason.to_lowercase(), "length" | "max_tokens"));
            let is_cut_off = reached_limit && scores.is_empty() && (is_main || column.eq_ignore_ascii_case("response"));
            table.lines.push(VoteLine { number, answer, confidence: None, scores, is_cut_off });
            confidences.push(if own.is_some() { own_cell } else { shared_cell });
        }
        match own.as_ref().or(shared.as_ref().filter(|shared| is_main && *shared != column)) {
            Some(name) => {
                let is_required = named.is_none() && CONFIDENCE.contains(&name.to_lowercase().as_str());
                table.add_confidences(name, &confidences, is_required)?;
            }
            None => table.note_unused(&fields.columns, is_main),
        }
        Ok(table)
    }

    fn note_unused(&mut self, columns: &[String], is_main: bool) {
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

    /// Unless the column `is_required` to hold probabilities, one that does not is left out.
    fn add_confidences(&mut self, name: &str, cells: &[Field], is_required: bool) -> anyhow::Result<()> {
        let read = |(cell, line): (&Field, &VoteLine)| {
            let text =
                cell.items.first().map(|item| &item.text).or(cell.text.as_ref()).filter(|text| !is_no_number(text));
            text.map(|text| parse_probability(text)).transpose().with_context(|| format!("line {}", line.number))
        };
        let are_marks =
            |values: &[Option<f32>]| values.contains(&Some(0.0)) && values.iter().flatten().all(|p| p.fract() == 0.0);
        let values = match cells.iter().zip(&self.lines).map(read).collect::<anyhow::Result<Vec<_>>>() {
            Ok(values) if is_required || !are_marks(&values) => values,
            Err(error) if is_required => return Err(error),
            _ => {
                self.notes
                    .push(format!("the column `{name}` is not used, as it does not hold probabilities from 0 to 1"));
                return Ok(());
            }
        };
        let known = Vec::from_iter(values.iter().flatten().copied());
        let mean = (!known.is_empty()).then(|| known.iter().sum::<f32>() / known.len() as f32);
        let mut failed = Vec::new();
        let mut blank = Vec::new();
        for ((line, cell), value) in self.lines.iter_mut().zip(cells).zip(values) {
            line.confidence = value;
            if value.is_some() || line.answer.text.is_none() || !line.scores.is_empty() {
                continue;
            }
            if cell.is_opaque || cell.text.is_some() {
                line.confidence = mean;
                failed.push(line.number);
            } else {
                blank.push(line.number);
            }
        }
        for (lines, what, outcome) in
            [(failed, "no number", "get the mean of the others"), (blank, "blank", "count as certain")]
        {
            let Some(first) = lines.first() else { continue };
            let lines = count(lines.len() as u64, "line");
            self.notes.push(format!(
                "warning: `{name}` is {what} in {lines}, first on line {first}; those answers {outcome}"
            ));
        }
        Ok(())
    }
}

/// The scores in the answer's own cell, or else those of the column `probabilities`.
fn read_scores(answer: &Field, probabilities: Option<&Field>) -> anyhow::Result<Vec<(String, f32)>> {
    fn scored_items(field: &Field) -> Vec<(String, String)> {
        field.items.iter().filter_map(|item| Some((item.text.clone(), item.score.clone()?))).collect()
    }
    let mut sources = vec![scored_items(answer)];
    sources.extend(probabilities.into_iter().flat_map(|field| [scored_items(field), field.entries.clone()]));
    let scores = sources.into_iter().find(|scores| !scores.is_empty()).unwrap_or_default();
    scores.into_iter().map(|(name, score)| Ok((name, parse_probability(&score)?))).collect()
}

/// Whether it is what tools write for a number that is missing or could not be computed.
pub(super) fn is_no_number(text: &str) -> bool {
    const WORDS: [&str; 12] =
        ["nan", "n/a", "na", "n.a.", "<na>", "null", "none", "\\n", "inf", "-inf", "infinity", "-infinity"];
    text.starts_with('#') || !text.contains(char::is_alphanumeric) || WORDS.contains(&text.to_lowercase().as_str())
}

pub(super) fn parse_probability(text: &str) -> anyhow::Result<f32> {
    let scale = if text.ends_with('%') { 100.0 } else { 1.0 };
    let number = text.trim_start_matches('\'').trim_end_matches('%').trim().replace(',', ".").parse::<f32>();
    let share = number.ok().map(|number| number / scale).filter(|share| (0.0..=1.0).contains(share));
    share.with_context(|| {
        format!("it has the probability `{}`; give 0 to 1, or a percentage with its %", printable(text, 40))
    })
}
