//! What the cells of one line say: a confirmation, an answer or nothing.

use super::cells::{AT_RANDOM, CONFIRMATIONS, is_answer, label_cell};
use super::history::Entry;
use crate::commands::review::desk::Desk;
use crate::forms::sheet::normalize_keyword;
use anyhow::{anyhow, bail, ensure};
use quorum_cluster::foreign::printable;
use quorum_data::Record;
use quorum_labels::known::{AnswersInUse, KnownLabel, Origin, is_same_spelling};
use quorum_preflight::prepare::labels_file::may_become;

/// A line of a filled-in sheet.
pub(super) struct SheetLine {
    pub number: usize,
    pub pseudo_label: String,
    pub answer: String,
    pub chosen: String,
    pub entry: Entry,
}

/// A cell without the apostrophe that keeps a spreadsheet from computing it.
pub(super) fn unguard(cell: &str) -> String {
    cell.trim().trim_start_matches('\'').to_owned()
}

/// A line together with its row.
pub(super) struct Filled<'a> {
    pub desk: &'a Desk,
    pub record: &'a Record,
    pub line: &'a SheetLine,
}

impl Filled<'_> {
    /// The word that the person was told to confirm with.
    pub fn confirmation(&self) -> &str {
        self.line.entry.written.as_ref().map_or(CONFIRMATIONS[0], |written| &written.confirmation)
    }

    /// Whether a person seems to have changed the cell `pseudo_label`.
    pub fn is_typed_over(&self) -> bool {
        let label = self
            .line
            .entry
            .written
            .as_ref()
            .map_or_else(|| self.desk.answer(self.record), |written| written.label.answer.clone());
        let written = unguard(&label_cell(self.desk, self.record, label.as_deref()));
        let now = &self.line.pseudo_label;
        !now.is_empty() && !is_same_spelling(&written, now) && !may_become(&written, now)
    }

    /// Whether it was changed to another answer of the run, which no spreadsheet does.
    fn has_other_answer(&self) -> bool {
        self.line.entry.written.is_some()
            && self.is_typed_over()
            && is_answer(self.desk, self.record, &self.line.pseudo_label)
    }

    /// The cell that the person filled in.
    pub fn cell(&self) -> &str {
        if self.line.answer.is_empty() && self.has_other_answer() { &self.line.pseudo_label } else { &self.line.answer }
    }

    /// The label that the line was written with. Without a record of that, the cell must still be one of the run's.
    fn shown(&self) -> Option<KnownLabel> {
        if let Some(written) = &self.line.entry.written {
            return Some(KnownLabel::new(self.record, written.label.answer.clone(), written.label.origin));
        }
        let cell = &self.line.pseudo_label;
        let present = self.desk.answer(self.record);
        let listed = self.desk.inputs.choices(self.record).synonyms();
        let likeliest = self.desk.review.likeliest(self.record.row).into_iter().map(|(answer, _)| answer);
        let others = likeliest.chain(listed.iter().map(|names| names[0].as_str())).map(Some);
        let candidates = Vec::from_iter([present.as_deref(), None].into_iter().chain(others));
        let written = |answer: &Option<&str>| unguard(&label_cell(self.desk, self.record, *answer));
        let exact = candidates.iter().find(|answer| written(answer) == *cell);
        let answer = exact.or_else(|| candidates.iter().find(|answer| is_same_spelling(&written(answer), cell)));
        let answer = answer.copied().or_else(|| self.desk.inputs.answers_in_use().has(cell).then_some(Some(cell)))?;
        Some(KnownLabel::new(self.record, answer.map(str::to_owned), self.origin()))
    }

    fn origin(&self) -> Origin {
        match &self.line.entry.written {
            Some(written) => written.label.origin,
            None if normalize_keyword(&self.line.chosen) == AT_RANDOM => Origin::Random,
            None => Origin::Doubtful,
        }
    }

    /// The decision that a cell of this line stands for; `None` if it is blank.
    pub fn read(&self, cell: &str, in_use: &AnswersInUse) -> anyhow::Result<Option<KnownLabel>> {
        if cell.is_empty() {
            return Ok(None);
        }
        let shown = self.shown();
        let shown_answer = shown.as_ref().and_then(|label| label.answer.clone());
        let word = normalize_keyword(cell);
        let label = if CONFIRMATIONS.contains(&word.as_str()) && !is_answer(self.desk, self.record, &word) {
            Some(self.confirm(shown)?)
        } else if shown_answer.as_deref() == Some(cell) {
            shown
        } else {
            let is_shown =
                shown_answer.as_ref().is_some_and(|shown| self.desk.inputs.grader(Some(self.record)).same(shown, cell));
            ensure!(
                word != self.confirmation() || is_shown,
                "`{word}` is also an answer; write `as shown` if the pseudo-label is right, or `new: {word}` to \
                 change it"
            );
            self.read_answer(cell, in_use)?
        };
        Ok(label.map(|label| KnownLabel { shown: shown_answer, origin: self.origin(), ..label }))
    }

    fn confirm(&self, shown: Option<KnownLabel>) -> anyhow::Result<KnownLabel> {
        match shown {
            Some(label) if !self.has_other_answer() => Ok(label),
            _ => bail!(
                "`pseudo_label` was changed to `{}`, by hand or by a spreadsheet, so it is unclear what is confirmed; \
                 write the answer itself in `answer`",
                printable(&self.line.pseudo_label, 60)
            ),
        }
    }

    fn read_answer(&self, cell: &str, in_use: &AnswersInUse) -> anyhow::Result<Option<KnownLabel>> {
        ensure!(!cell.contains(char::REPLACEMENT_CHARACTER), "its letters cannot be read; save the file as CSV UTF-8");
        let word = self.confirmation();
        let read = self.desk.inputs.known_label_among(in_use, self.record, cell, Origin::Given);
        let label = read.map_err(|why| anyhow!("{why}. To confirm the pseudo-label, write `{word}`"))?;
        let is_new = label.as_ref().is_some_and(|label| label.answer.as_deref() == Some(cell))
            && !in_use.has(cell)
            && !is_answer(self.desk, self.record, cell);
        let is_tick = matches!(cell, "0" | "1") && !self.line.pseudo_label.contains(char::is_numeric);
        let is_mistyped = matches!(&*normalize_keyword(cell), "ko" | "okk" | "ook" | "oki" | "0k" | "oj" | "ol" | "pk");
        ensure!(
            !(is_new && (is_tick || is_mistyped)),
            "`{cell}` looks like a mark, not an answer; did you mean `{word}`? If it is an answer of its own, write \
             `new: {cell}`"
        );
        Ok(label)
    }
}
