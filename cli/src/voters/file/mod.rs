//! A voter that is a file of answers from any tool.
//!
//! The confidence comes from the column `confidence`, `probability` or `score`, written as `0.91` or `91%`. A blank
//! counts as certain, and `NaN` counts as the file's mean. To give several likely answers for an image, write a line
//! for each, or use a transformers pipeline's `[{"label", "score"}]`. A line whose `finish_reason` is `length` does not
//! vote.

mod fields;
mod replies;
mod restored;
mod strays;
mod table;

use anyhow::{Context, bail};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_data::dataset::Field;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::matching::{FoundKeys, find_keys, match_lines};
use quorum_votes::ballot::{Ballot, Ballots};
use quorum_votes::inputs::RunInputs;
use replies::StoredReplies;
use restored::RestoredCells;
use std::collections::BTreeMap;
use std::path::Path;
use strays::describe_strays;
use table::{VoteLine, VoteTable};

/// The numbers whose exponent is written out. Spreadsheets give larger ones an exponent in place of their last digits.
const WRITTEN_OUT: std::ops::Range<f64> = 1e-15..1e11;

/// The answers of `FILE` or `FILE#COLUMN`.
pub(super) fn read_ballots(source: &str, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    let file = file_of(source);
    let path = Path::new(file);
    let named_column = source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#'));
    let schema = inputs.train().schema();
    if let Some(replies) = StoredReplies::read(path, named_column, inputs)? {
        return replies.to_ballots(inputs);
    }
    if let Some(schema) = schema {
        return fields::read_ballots(source, schema, inputs);
    }

    let mut table = VoteTable::read(path, named_column)?;
    let found = find_keys(path, inputs.train(), std::slice::from_ref(&table.column));
    let FoundKeys { keys, note } = found.map_err(anyhow::Error::msg)?;
    table.notes.extend(note);
    anyhow::ensure!(keys.len() == table.lines.len(), "it changed while it was read; repeat the command");
    let matches = match_lines(&keys, inputs.train(), Some(path)).require_any().map_err(anyhow::Error::msg)?;

    let restored = if table.column == "label" { RestoredCells::read(path, inputs) } else { RestoredCells::default() };
    for (record, indices) in &matches.rows {
        let Some(label) = restored.find_label(record) else { continue };
        for &index in indices {
            table.lines[index].answer = Field { text: Some(label.to_owned()), ..Field::default() };
        }
    }

    let mut reader = BallotReader { inputs, column: &table.column, remarks: BTreeMap::new() };
    let mut ballots = Ballots::new();
    for (record, indices) in &matches.rows {
        let lines: Vec<_> = indices.iter().map(|&index| &table.lines[index]).collect();
        let first_key = &keys[indices[0]];
        let ballot = reader.read_lines(record, &lines).with_context(|| printable(&first_key.name(), 200))?;
        ballots.insert(record.row, ballot);
    }
    if let Some(reason) = table.explain_empty_column() {
        for ballot in ballots.values_mut() {
            ballot.error = Some(reason.clone());
        }
    }

    let mut notes = vec![format!("the column `{}` votes, {}", table.column, matches.describe_keys())];
    notes.extend(describe_strays(&matches));
    notes.extend(matches.warnings());
    for (remark, lines) in &reader.remarks {
        notes.push(format!("in {}, such as line {}, {remark}", count(lines.len() as u64, "line"), lines[0]));
    }
    for note in notes.iter().chain(&table.notes) {
        notify(&format!("{}: {note}", shell::path(path)));
    }
    Ok(ballots)
}

/// Turns the lines of a voter's file into ballots.
struct BallotReader<'a> {
    inputs: &'a RunInputs,
    column: &'a str,
    /// What the user should know, with the lines that it is true of.
    remarks: BTreeMap<&'static str, Vec<usize>>,
}

impl BallotReader<'_> {
    fn note(&mut self, line: &VoteLine, remark: &'static str) {
        self.remarks.entry(remark).or_default().push(line.number);
    }

    /// Several lines about one row are its likeliest answers, if each has a confidence.
    fn read_lines(&mut self, record: &Record, lines: &[&VoteLine]) -> anyhow::Result<Ballot> {
        let mut ballots: Vec<_> = lines.iter().map(|line| (*line, self.read_line(record, line))).collect();
        // The most confident line comes first, and lines without an answer last.
        let confidence = |ballot: &Ballot| ballot.answers.first().map_or(-1.0, |(_, p)| *p);
        ballots.sort_by(|(_, a), (_, b)| confidence(b).total_cmp(&confidence(a)));

        let (first_line, mut merged) = ballots.remove(0);
        let grader = self.inputs.grader(Some(record));
        for (line, ballot) in ballots {
            let Some((answer, probability)) = ballot.answers.into_iter().next() else { continue };
            if merged.answers.iter().any(|(known, _)| grader.same(known, &answer)) {
                continue;
            }
            if first_line.confidence.is_none() || line.confidence.is_none() {
                bail!(
                    "its answer is ambiguous: line {} has `{}` and line {} has `{}`; keep one, or give each a \
                     `confidence`",
                    first_line.number,
                    printable(merged.answer().unwrap_or_default(), 60),
                    line.number,
                    printable(&answer, 60)
                );
            }
            self.note(line, "an image has a further answer, which votes with its confidence");
            merged.answers.push((answer, probability));
        }

        // A detector's or a tagger's confidences need not add up to 1.
        let total: f32 = merged.answers.iter().map(|(_, p)| p).sum();
        if lines.len() > 1 && total > 1.001 {
            for (_, probability) in &mut merged.answers {
                *probability /= total;
            }
        }
        Ok(merged)
    }

    fn read_line(&mut self, record: &Record, line: &VoteLine) -> Ballot {
        if line.is_cut_off {
            return Ballot::cut_off();
        }
        if self.column.eq_ignore_ascii_case("response")
            && let Some(text) = &line.answer.text
        {
            return self.read_response(record, text);
        }

        let Some(text) = self.read_single_answer(record, line) else { return self.build_ballot(record, &line.scores) };
        if line.scores.is_empty() {
            let confidence = line.confidence.unwrap_or(1.0);
            let answer = self.expand_exponent(record, text).unwrap_or_else(|| text.to_owned());
            return self.build_ballot(record, &[(answer, confidence)]);
        }
        self.reconcile_with_scores(record, line, text)
    }

    fn read_response(&self, record: &Record, text: &str) -> Ballot {
        replies::read_answer(self.inputs, record, text)
    }

    /// Writes out a number that a spreadsheet or Python gave an exponent, such as `1.2345E+03`.
    fn expand_exponent(&self, record: &Record, text: &str) -> Option<String> {
        let is_free = self.inputs.choices(record).is_empty();
        let (mantissa, exponent) = text.split_once(['E', 'e']).filter(|_| is_free)?;
        let whole_digits = mantissa.trim_start_matches('-').split('.').next()?.len();
        let number: f64 = text.parse().ok().filter(|_| whole_digits == 1 && exponent.starts_with(['+', '-']))?;
        WRITTEN_OUT.contains(&number.abs()).then(|| number.to_string())
    }

    /// Reads a line that has both an answer, `text`, and scores. The scores vote unless they contradict the answer.
    fn reconcile_with_scores(&mut self, record: &Record, line: &VoteLine, text: &str) -> Ballot {
        let mut from_scores = self.build_ballot(record, &line.scores);
        let from_answer = self.build_ballot(record, &[(text.to_owned(), 1.0)]);
        let grader = self.inputs.grader(Some(record));

        let Some(answer) = from_answer.answer() else {
            // The run's list may be shorter than the file's, or lack its ids.
            let best_score = line.scores.iter().map(|(_, score)| *score).fold(f32::MIN, f32::max);
            let is_likeliest = line.scores.iter().any(|(name, score)| *score == best_score && grader.same(name, text));
            let is_id = text.parse::<u32>().is_ok();
            return if is_likeliest || is_id { from_scores } else { from_answer };
        };

        let ranked = &mut from_scores.answers;
        let best_score = ranked.first().map(|(_, score)| *score);
        let position = ranked.iter().position(|(name, score)| Some(*score) == best_score && grader.same(name, answer));
        let Some(position) = position else {
            self.note(line, "the answer is not the likeliest of its probabilities, so it votes without them");
            return from_answer;
        };
        // The answer breaks a tie for the best score.
        ranked.swap(0, position);
        from_scores
    }

    /// The answer in a line's cell, unless that holds scores.
    fn read_single_answer<'l>(&mut self, record: &Record, line: &'l VoteLine) -> Option<&'l str> {
        let text = line.answer.text.as_deref();
        let Some(first) = line.answer.items.first() else { return text };
        if first.score.is_some() {
            return None;
        }

        // Free text may well look like a list.
        let is_one_answer = |text| self.inputs.choices(record).is_empty() || self.inputs.listed_name(text).is_some();
        if let Some(text) = text
            && text != first.text
            && is_one_answer(text)
        {
            return Some(text);
        }
        if line.answer.items.len() > 1 {
            self.note(line, "a cell has several labels, of which only the first votes");
        }
        Some(&first.text)
    }

    fn build_ballot(&self, record: &Record, answers: &[(String, f32)]) -> Ballot {
        let uses_list = self.inputs.uses_list(record);
        let named = answers.iter().map(|(text, probability)| {
            let listed_name = if uses_list { self.find_listed_name(text) } else { None };
            (listed_name.unwrap_or(text).to_owned(), *probability)
        });
        Ballot::from_answers(self.inputs, record, named)
    }

    fn find_listed_name(&self, text: &str) -> Option<&str> {
        if let Some(name) = self.inputs.listed_name_in(self.column, text) {
            return Some(name);
        }
        // transformers calls the classes `LABEL_0` and so on, if a model has no names for them.
        let id = text.strip_prefix("LABEL_")?;
        self.inputs.listed_name_in("id", id)
    }
}
