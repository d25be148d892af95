//! What the cells of one line say: a confirmation, an answer or nothing.

use super::cells::{AT_RANDOM, CONFIRMATIONS, format_label_cell, is_answer};
use crate::commands::labelling::review::state::ReviewState;
use crate::forms::sheet::normalize_keyword;
use anyhow::{anyhow, bail, ensure};
use quorum_cluster::foreign::printable;
use quorum_corrections::history::LineHistory;
use quorum_data::Record;
use quorum_preflight::prepare::labels_file::may_become;
use quorum_votes::known::{AnswersInUse, KnownLabel, Origin, is_remark, is_same_spelling};

const MISTYPED_OK: [&str; 8] = ["ko", "okk", "ook", "oki", "0k", "oj", "ol", "pk"];

/// A line of a filled-in sheet.
pub(super) struct SheetLine {
    pub number: usize,
    pub pseudo_label: String,
    pub answer: String,
    pub chosen: String,
    pub entry: LineHistory,
}

/// A cell without the apostrophe that keeps a spreadsheet from computing it.
pub(super) fn strip_text_marker(cell: &str) -> String {
    cell.trim().trim_start_matches('\'').to_owned()
}

/// As `strip_text_marker`, for what a person typed. The apostrophe of `'s-Hertogenbosch` or `'90s` is part of the text.
pub(super) fn strip_typed_marker(cell: &str) -> String {
    let rest = strip_text_marker(cell);
    // Spreadsheets rewrite `MAR-24`, `007A` and `10 AM`, but no longer text.
    let lower = rest.to_lowercase();
    let word = lower.trim_end_matches(" am").trim_end_matches(" pm");
    let is_code_or_date = word.contains(char::is_numeric) && !word.contains([' ', '\'']) && !word.ends_with("0s");
    let needs_marker = rest.starts_with(['=', '+', '-', '@'])
        || !rest.contains(char::is_alphabetic)
        || is_code_or_date
        || lower.parse::<bool>().is_ok();
    if needs_marker { rest } else { cell.trim().to_owned() }
}

/// A line together with its row.
pub(super) struct MatchedLine<'a> {
    pub state: &'a ReviewState,
    pub record: &'a Record,
    pub line: &'a SheetLine,
}

impl MatchedLine<'_> {
    /// The word that the person was told to confirm with.
    pub fn confirmation(&self) -> &str {
        self.line.entry.written.as_ref().map_or(CONFIRMATIONS[0], |written| &written.confirmation)
    }

    /// Whether a person seems to have changed the cell `pseudo_label`.
    pub fn is_typed_over(&self) -> bool {
        let answer = match &self.line.entry.written {
            Some(written) => written.label.answer.clone(),
            None => self.state.current_answer(self.record),
        };
        let original = self.format_cell(answer.as_deref());
        let present = &self.line.pseudo_label;
        !present.is_empty() && !is_same_spelling(&original, present) && !may_become(&original, present)
    }

    /// How the cell `pseudo_label` reads if it was written with this answer and not touched.
    fn format_cell(&self, answer: Option<&str>) -> String {
        strip_text_marker(&format_label_cell(self.state, self.record, answer))
    }

    /// Whether `pseudo_label` was changed to another answer of the run, which no spreadsheet does.
    fn has_other_answer(&self) -> bool {
        self.line.entry.written.is_some()
            && self.is_typed_over()
            && is_answer(self.state, self.record, &self.line.pseudo_label)
    }

    /// The cell that the person filled in.
    pub fn cell(&self) -> &str {
        if self.line.answer.is_empty() && self.has_other_answer() { &self.line.pseudo_label } else { &self.line.answer }
    }

    /// The label that the line was written with. Without a record of that, the cell must still be one of the run's.
    fn find_shown_label(&self) -> Option<KnownLabel> {
        if let Some(written) = &self.line.entry.written {
            return Some(KnownLabel::new(self.record, written.label.answer.clone(), written.label.origin));
        }

        let current = self.state.current_answer(self.record);
        let likeliest = self.state.review.likeliest(self.record.row);
        let listed = self.state.inputs.choices(self.record).synonyms();
        // `None` stands for "none of these".
        let mut candidates = vec![current.as_deref(), None];
        candidates.extend(likeliest.iter().map(|&(answer, _)| Some(answer)));
        candidates.extend(listed.iter().map(|names| Some(names[0].as_str())));

        let cell = self.line.pseudo_label.as_str();
        let exact = candidates.iter().find(|&&answer| self.format_cell(answer) == cell);
        let find_respelled = || candidates.iter().find(|&&answer| is_same_spelling(&self.format_cell(answer), cell));
        let answer = match exact.or_else(find_respelled) {
            Some(&answer) => answer,
            None if self.state.inputs.answers_in_use().has(cell) => Some(cell),
            None => return None,
        };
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
        let shown = self.find_shown_label();
        let shown_answer = shown.as_ref().and_then(|label| label.answer.clone());
        let word = normalize_keyword(cell);
        let is_confirmation = CONFIRMATIONS.contains(&word.as_str()) && !is_answer(self.state, self.record, &word);

        let label = if is_confirmation {
            Some(self.confirm(shown)?)
        } else if shown_answer.as_deref() == Some(cell) {
            shown
        } else {
            let grader = self.state.inputs.grader(Some(self.record));
            let is_shown = shown_answer.as_ref().is_some_and(|shown| grader.same(shown, cell));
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
        let read = self.state.inputs.known_label_among(in_use, self.record, cell, Origin::Given);
        let label = read.map_err(|why| anyhow!("{why}. To confirm the pseudo-label, write `{word}`"))?;

        let is_new = label.as_ref().is_some_and(|label| label.answer.as_deref() == Some(cell))
            && !in_use.has(cell)
            && !is_answer(self.state, self.record, cell);
        let is_tick = matches!(cell, "0" | "1") && !self.line.pseudo_label.contains(char::is_numeric);
        let is_mistyped = MISTYPED_OK.contains(&normalize_keyword(cell).as_str());
        let is_text = self.record.field.as_ref().is_some_and(|question| question.field.is_free_text());
        ensure!(
            !(is_new && (is_tick || is_mistyped || is_text && is_remark(cell))),
            "`{cell}` looks like a remark, not an answer; did you mean `{word}`? If it is an answer of its own, write \
             `new: {cell}`"
        );
        Ok(label)
    }
}
