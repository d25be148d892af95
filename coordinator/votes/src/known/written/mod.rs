//! Reads what a person wrote as a row's label.

mod field;
mod forms;
mod in_use;
mod listed;
#[cfg(test)]
mod tests;
mod typos;
mod unclear;

pub use field::{has_stray_letter, read_item_cell, refuse_as_ambiguous};
pub use forms::Respellings;
pub(crate) use forms::find_listed_form;
pub use in_use::AnswersInUse;
pub(crate) use listed::ListedNames;
pub use listed::is_same_spelling;
pub use typos::is_remark;
pub use unclear::UnclearLabel;

use super::{KnownLabel, NONE_OF_THESE, Origin};
use crate::inputs::RunInputs;
use quorum_data::Record;

/// What tables have in a cell that nobody has filled in.
const PLACEHOLDERS: [&str; 14] =
    ["", "?", "??", "???", "-", "-1", "nan", "null", "n/a", "#n/a", "<na>", "todo", "unlabelled", "unlabeled"];
/// Before an answer that is meant just as it is written.
const NEW: &str = "new:";

/// The answer in `new: ANSWER`.
pub fn strip_new_marker(text: &str) -> Option<&str> {
    let (marker, answer) = text.trim().split_at_checked(NEW.len())?;
    marker.eq_ignore_ascii_case(NEW).then(|| answer.trim())
}

fn is_placeholder(text: &str) -> bool {
    PLACEHOLDERS.contains(&text.to_lowercase().as_str())
}

impl RunInputs {
    /// Reads what a person wrote for a row. A name, its plural, a synonym or an id gives the listed name, and any
    /// other text is a new answer. `None` for a blank.
    ///
    /// # Errors
    /// The text is no answer, names none of the row's own options, or may be a remark such as "ok", or a typo and is
    /// not written as `new: ANSWER`.
    pub fn known_label(&self, record: &Record, text: &str, origin: Origin) -> Result<Option<KnownLabel>, String> {
        self.known_label_among(self.answers_in_use(), record, text, origin).map_err(|unclear| unclear.to_string())
    }

    /// As [`Self::known_label`], with other answers in use than the run's.
    ///
    /// # Errors
    /// As [`Self::known_label`].
    pub fn known_label_among(
        &self,
        in_use: &AnswersInUse,
        record: &Record,
        text: &str,
        origin: Origin,
    ) -> Result<Option<KnownLabel>, UnclearLabel> {
        if let Some(question) = &record.field {
            let answer = field::read_label(self, record, question, text)?;
            return Ok(answer.map(|answer| KnownLabel::new(record, Some(answer), origin)));
        }

        let accept = |answer: Option<String>| Ok(Some(KnownLabel::new(record, answer, origin)));
        // A listed name may itself begin like the marker.
        let mut after_marker = strip_new_marker(text);
        if after_marker.is_some() && self.listed_by_name(text).is_some() {
            after_marker = None;
        }
        let is_marked_new = after_marker.is_some();
        let text = after_marker.unwrap_or(text).trim();

        let grader = self.grader(Some(record));
        let has_options = !self.choices(record).is_empty() && !self.uses_list(record);
        let listed = if has_options {
            grader.choice(text)
        } else if is_marked_new {
            self.listed_by_name(text).map(str::to_owned)
        } else {
            self.listed_name(text).map(str::to_owned)
        };
        if listed.is_some() {
            return accept(listed);
        }

        if !is_marked_new && is_placeholder(text) {
            return Ok(None);
        }
        if is_same_spelling(text, NONE_OF_THESE) {
            return accept(None);
        }
        if has_options {
            return Err(UnclearLabel::refuse(
                text,
                "is none of the question's options; give an option's letter or text",
            ));
        }

        if !is_marked_new && !in_use.has_spelling(text) {
            if let Some(name) = forms::find_listed_form(self, record, text) {
                return accept(Some(name));
            }
            if let Some(unclear) = typos::find_doubt(self, in_use, record, text, origin) {
                return Err(unclear);
            }
        }
        if grader.read(text).is_none() {
            return Err(UnclearLabel::refuse(text, "is no answer; use letters or digits"));
        }
        accept(Some(text.to_owned()))
    }

    /// The answer of `data.choices` that has this name, synonym or id. Case and spacing do not count, but plurals and
    /// signs do.
    pub fn listed_name(&self, text: &str) -> Option<&str> {
        self.listed_names().find(text)
    }

    /// As [`Self::listed_name`] for a table's cell. In a column such as `label_id`, an id wins over a name.
    pub fn listed_name_in(&self, column: &str, text: &str) -> Option<&str> {
        let column = column.to_lowercase();
        let holds_ids = matches!(column.rsplit(['_', ' ', '-', '.']).next(), Some("id" | "idx" | "index"));
        if holds_ids && let Some(name) = self.listed_names().find_id(text) {
            return Some(name);
        }
        self.listed_name(text)
    }

    /// As [`Self::listed_name`] for what a person has chosen, which is never an id.
    pub fn listed_by_name(&self, text: &str) -> Option<&str> {
        self.listed_names().find_name(text)
    }

    fn listed_names(&self) -> &ListedNames {
        self.listed_names.get_or_init(|| ListedNames::new(&self.config.data))
    }

    /// Records the models' answers, one for each row that has it. Without a list, only they show what is a typo.
    /// The first call counts.
    pub fn set_answers_in_use<'a>(&self, answers: impl IntoIterator<Item = &'a str>) {
        self.answers_in_use.get_or_init(|| AnswersInUse::count(answers));
    }

    /// Empty until [`Self::set_answers_in_use`].
    pub fn answers_in_use(&self) -> &AnswersInUse {
        static NONE: AnswersInUse = AnswersInUse::none();
        self.answers_in_use.get().unwrap_or(&NONE)
    }
}
