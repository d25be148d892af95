//! How the answers to one question are compared: the notation and the question's choices.

use super::prose::{self, Form, unit};
use super::{Choices, Label, MAX_BYTES, Notation, key_as_written, plain_integer};

/// An answer in the form used for comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The canonical key.
    pub key: String,
    /// Detail that another answer may omit but not contradict: a unit, a counted noun, or the text after an option
    /// letter. Empty if there is none.
    pub unit: String,
}

impl Answer {
    /// Whether both are the same answer. Not transitive: `5` matches `5 cm` and `5 km`, which do not match.
    pub fn matches(&self, other: &Self) -> bool {
        self.key == other.key && (unit::covers(&self.unit, &other.unit) || unit::covers(&other.unit, &self.unit))
    }
}

/// Parses and compares the answers to one question.
#[derive(Debug, Clone)]
pub struct Grader {
    notation: Notation,
    choices: Choices,
}

impl From<Notation> for Grader {
    fn from(notation: Notation) -> Self {
        Self { notation, choices: Choices::default() }
    }
}

impl Grader {
    /// For a question with these choices.
    pub fn with_choices(self, choices: Choices) -> Self {
        Self { choices, ..self }
    }

    /// Parses an answer; `None` if it is empty.
    pub fn read(&self, answer: &str) -> Option<Answer> {
        self.read_alone(self.choices.resolve(answer, self).as_deref().unwrap_or(answer)).0
    }

    /// The name of the choice that an answer matches; `None` unless it matches exactly one.
    pub fn choice(&self, answer: &str) -> Option<String> {
        self.choices.resolve(answer, self)
    }

    /// Whether both are the same answer. An empty answer equals nothing.
    pub fn same(&self, a: &str, b: &str) -> bool {
        self.read(a).zip(self.read(b)).is_some_and(|(a, b)| a.matches(&b))
    }

    /// Parses a label's text; `None` if it has no accepted answer.
    pub fn label(&self, label: &str) -> Option<Label> {
        let accepted = Label::references(&self.resolve_label(label), self.notation);
        Label::new(accepted.iter().filter_map(|answer| self.read_alone(answer).0).collect())
    }

    /// Replaces each choice in the label with its name, so that the label can be parsed without the choices.
    pub fn resolve_label(&self, label: &str) -> String {
        if self.choices.is_empty() {
            return label.to_owned();
        }
        let name =
            |answer: String| self.choices.resolve(&answer, self).or_else(|| self.choices.at(&answer)).unwrap_or(answer);
        Label::join(&Label::references(label, self.notation).into_iter().map(name).collect::<Vec<_>>())
            .unwrap_or_default()
    }

    /// Parses an answer, ignoring the choices. Also returns the number of steps used.
    pub(super) fn read_alone(&self, answer: &str) -> (Option<Answer>, u64) {
        let answer = answer.trim();
        let form = match answer.len() > MAX_BYTES || plain_integer(answer).is_some() {
            true => Form::Spelling(answer.to_owned(), String::new()),
            false => prose::form(answer, self.notation),
        };
        match form {
            Form::Key(key) => (Some(Answer { key, unit: String::new() }), answer.len() as u64),
            Form::Spelling(text, unit) => {
                let (key, steps) = key_as_written(&text, self.notation, answer.len());
                (key.map(|key| Answer { key, unit }), steps)
            }
        }
    }
}
