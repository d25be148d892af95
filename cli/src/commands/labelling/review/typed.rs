//! Reads the answer that the page sends. What a person chose or typed is saved as it is.

use super::state::ReviewState;
use anyhow::{Context, ensure};
use quorum_data::Record;
use quorum_votes::known::{Origin, UnclearLabel, strip_new_marker};
use serde_json::{Value, json};

impl ReviewState {
    /// The `question` to ask before a new answer is saved, if any, and the answer that may be `meant`.
    pub(super) fn check_answer(&self, record: &Record, text: &str) -> Value {
        let answer = match self.read_answer(record, text, false) {
            Ok(answer) => answer,
            Err(error) => return self.explain_refusal(record, error),
        };
        if let Some(name) = &answer
            && name != text
            && self.inputs.listed_by_name(text).is_some()
        {
            let question = format!("the list has `{text}` as `{name}`");
            return json!({"question": question, "meant": name, "is_listed": true});
        }

        let meant = self.read_as_cell(record, text).filter(|name| Some(name) != answer.as_ref());
        let question = meant.as_ref().map(|name| format!("`{text}` is not listed; did you mean `{name}`?"));
        json!({"question": question, "meant": meant})
    }

    /// Says why a text was refused, and suggests another answer only if that would be accepted.
    fn explain_refusal(&self, record: &Record, error: anyhow::Error) -> Value {
        match error.downcast::<UnclearLabel>() {
            Ok(unclear) => {
                let meant = unclear.meant.filter(|meant| self.read_answer(record, meant, false).is_ok());
                json!({"question": unclear.reason, "meant": meant})
            }
            Err(error) => json!({"question": error.to_string(), "meant": null}),
        }
    }

    /// The answer that a file would give by this text, where plurals and ids stand for listed names.
    fn read_as_cell(&self, record: &Record, text: &str) -> Option<String> {
        let label = self.inputs.known_label(record, text, Origin::Given).ok().flatten()?;
        label.answer
    }

    /// The label for `text`; `None` if it says that no answer fits.
    ///
    /// # Errors
    /// It is no answer, or it may be a typo and the person has not `confirmed` it.
    pub(super) fn read_answer(&self, record: &Record, text: &str, confirmed: bool) -> anyhow::Result<Option<String>> {
        if self.list_versions(record.row).iter().any(|(version, _)| version.answer.as_deref() == Some(text)) {
            return Ok(Some(text.into()));
        }
        if let Some(question) = &record.field {
            let is_offered = self.review.likeliest(record.row).iter().any(|(offered, _)| *offered == text);
            if is_offered && let Some(label) = question.take_as_written(text) {
                return Ok(Some(label));
            }
            let label = self.inputs.known_label_among(self.inputs.answers_in_use(), record, text, Origin::Picked)?;
            let advice = if question.field.is_free_text() { format!(", or type `new: {text}`") } else { String::new() };
            return Ok(label.with_context(|| format!("`{text}` is no value; skip the field instead{advice}"))?.answer);
        }

        let listed = self.inputs.choices(record).synonyms();
        let is_button = listed.iter().any(|names| names[0] == text)
            || self.review.likeliest(record.row).iter().any(|(offered, _)| *offered == text);
        if is_button {
            return Ok(Some(text.into()));
        }

        let text = text.trim();
        ensure!(!text.is_empty(), "the answer is empty; skip the row instead");
        let uses_list = self.inputs.uses_list(record);
        if uses_list && let Some(name) = self.inputs.listed_by_name(text) {
            return Ok(Some(name.into()));
        }

        let takes_new_answers = listed.is_empty() || uses_list;
        let is_in_use = || self.review.guesses().any(|guess| guess.answer == Some(text));
        if takes_new_answers && (confirmed || is_in_use()) {
            return Ok(Some(text.into()));
        }
        let label = self.inputs.known_label_among(self.inputs.answers_in_use(), record, text, Origin::Picked)?;
        let label = label.with_context(|| format!("`{text}` stands for a missing label; skip the row instead"))?;
        if takes_new_answers && label.answer.is_some() {
            let as_typed = strip_new_marker(text).unwrap_or(text);
            return Ok(Some(as_typed.into()));
        }
        Ok(label.answer)
    }
}
