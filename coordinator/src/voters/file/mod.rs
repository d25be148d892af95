//! A voter that is a file of answers from any tool.

mod fields;
mod strays;
mod table;

use anyhow::{Context, bail};
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::shell;
use quorum_core::text::count;
use quorum_data::Record;
use quorum_labels::ballot::{Ballot, Ballots};
use quorum_labels::inputs::RunInputs;
use quorum_preflight::prepare::file_of;
use quorum_preflight::prepare::matching::{match_lines, read_keys};
use std::collections::BTreeMap;
use std::path::Path;
use strays::describe_strays;
use table::{Table, VoteLine};

/// The answers of `FILE` or `FILE#COLUMN`.
pub(super) fn read_ballots(source: &str, inputs: &RunInputs) -> anyhow::Result<Ballots> {
    if let Some(schema) = inputs.train().schema() {
        return fields::read_ballots(source, schema, inputs);
    }
    let file = file_of(source);
    let path = Path::new(file);
    let table = Table::read(path, source.strip_prefix(file).and_then(|rest| rest.strip_prefix('#')))?;
    let keys = read_keys(path).map_err(anyhow::Error::msg)?;
    anyhow::ensure!(keys.len() == table.lines.len(), "it changed while it was read; repeat the command");
    let matches = match_lines(&keys, inputs.train(), Some(path)).require_any().map_err(anyhow::Error::msg)?;
    let mut reader = Reader { inputs, column: &table.column, oddities: BTreeMap::new() };
    let mut ballots = Ballots::new();
    for (record, own) in &matches.rows {
        let lines = Vec::from_iter(own.iter().map(|&at| &table.lines[at]));
        let ballot = reader.read_lines(record, &lines).with_context(|| printable(&keys[own[0]].name(), 200))?;
        ballots.insert(record.row, ballot);
    }
    let mut notes = vec![format!("the column `{}` votes, {}", table.column, matches.describe_keys())];
    notes.extend(describe_strays(&matches));
    notes.extend(matches.warnings());
    for (oddity, lines) in &reader.oddities {
        notes.push(format!("in {}, such as line {}, {oddity}", count(lines.len() as u64, "line"), lines[0]));
    }
    for note in notes.iter().chain(&table.notes) {
        notify(&format!("{}: {note}", shell::path(path)));
    }
    Ok(ballots)
}

struct Reader<'a> {
    inputs: &'a RunInputs,
    column: &'a str,
    /// What the user should know, with the lines that it is true of.
    oddities: BTreeMap<&'static str, Vec<usize>>,
}

impl Reader<'_> {
    fn note(&mut self, line: &VoteLine, oddity: &'static str) {
        self.oddities.entry(oddity).or_default().push(line.number);
    }

    /// Several lines about one row are its likeliest answers, if each has a confidence.
    fn read_lines(&mut self, record: &Record, lines: &[&VoteLine]) -> anyhow::Result<Ballot> {
        let mut ballots = Vec::from_iter(lines.iter().map(|line| (*line, self.read_line(record, line))));
        let confidence = |ballot: &Ballot| ballot.answers.first().map_or(-1.0, |(_, p)| *p);
        ballots.sort_by(|(_, a), (_, b)| confidence(b).total_cmp(&confidence(a)));
        let (first_line, mut merged) = ballots.remove(0);
        let grader = self.inputs.grader(Some(record));
        for (line, ballot) in ballots {
            let Some((answer, p)) = ballot.answers.into_iter().next() else { continue };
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
            merged.answers.push((answer, p));
        }
        // A detector's or a tagger's confidences need not add up to 1.
        let total: f32 = merged.answers.iter().map(|(_, p)| p).sum();
        if lines.len() > 1 && total > 1.001 {
            merged.answers.iter_mut().for_each(|(_, p)| *p /= total);
        }
        Ok(merged)
    }

    fn read_line(&mut self, record: &Record, line: &VoteLine) -> Ballot {
        if line.is_cut_off {
            return Ballot::cut_off();
        }
        if let Some(text) = line.answer.text.as_ref().filter(|_| self.column.eq_ignore_ascii_case("response")) {
            return Ballot::from_response(self.inputs, record, text);
        }
        let mut scored = self.build_ballot(record, &line.scores);
        let Some(text) = self.single_answer(record, line) else { return scored };
        let confidence = line.confidence.filter(|_| line.scores.is_empty()).unwrap_or(1.0);
        let single = self.build_ballot(record, &[(text.to_owned(), confidence)]);
        let Some(best) = line.scores.iter().map(|(_, p)| *p).reduce(f32::max) else { return single };
        let grader = self.inputs.grader(Some(record));
        let Some(answer) = single.answer() else {
            // The list may be shorter than the file's, or lack its ids.
            let is_likeliest = line.scores.iter().any(|(name, p)| *p == best && grader.same(name, text));
            return if is_likeliest || text.parse::<u32>().is_ok() { scored } else { single };
        };
        match scored.answers.iter().position(|(name, p)| *p == scored.answers[0].1 && grader.same(name, answer)) {
            Some(at) => {
                scored.answers.swap(0, at);
                scored
            }
            None => {
                self.note(line, "the answer is not the likeliest of its probabilities, so it votes without them");
                single
            }
        }
    }

    /// The answer in a line's cell, unless that holds scores.
    fn single_answer<'l>(&mut self, record: &Record, line: &'l VoteLine) -> Option<&'l str> {
        let text = line.answer.text.as_deref();
        let Some(first) = line.answer.items.first() else { return text };
        if first.score.is_some() {
            return None;
        }
        // Free text may well look like a list.
        let is_whole = |text: &&str| self.inputs.choices(record).is_empty() || self.inputs.listed_name(text).is_some();
        if let Some(text) = text.filter(|text| *text != first.text).filter(is_whole) {
            return Some(text);
        }
        if line.answer.items.len() > 1 {
            self.note(line, "a cell has several labels, of which only the first votes");
        }
        Some(&first.text)
    }

    fn build_ballot(&self, record: &Record, answers: &[(String, f32)]) -> Ballot {
        let uses_list = self.inputs.uses_list(record);
        let named = answers.iter().map(|(text, p)| {
            // transformers calls the classes `LABEL_0` and so on, if a model has no names for them.
            let by_id = || self.inputs.listed_name_in("id", text.strip_prefix("LABEL_")?);
            let name = self.inputs.listed_name_in(self.column, text).or_else(by_id).filter(|_| uses_list);
            (name.unwrap_or(text).to_owned(), *p)
        });
        Ballot::from_answers(self.inputs, record, named)
    }
}
