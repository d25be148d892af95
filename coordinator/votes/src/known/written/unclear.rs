//! Why a person's text was not taken as a label.

use super::NEW;
use quorum_cluster::foreign::printable;
use std::fmt;

/// Displays as a message about a cell of a file.
#[derive(Debug)]
pub struct UnclearLabel {
    /// What is wrong or in doubt, without the advice for files.
    pub reason: String,
    /// The answer that was probably meant.
    pub meant: Option<String>,
    /// The text, if it may become an answer on request.
    new_answer: Option<String>,
}

impl UnclearLabel {
    pub(super) fn refuse(text: &str, why: &str) -> Self {
        Self { reason: format!("`{}` {why}", printable(text, 60)), meant: None, new_answer: None }
    }

    pub(super) fn ask(text: &str, question: &str) -> Self {
        Self { new_answer: Some(printable(text, 60)), ..Self::refuse(text, question) }
    }

    pub(super) fn suggest(text: &str, why: &str, name: &str) -> Self {
        let question = format!("{why}; did you mean `{}`?", printable(name, 60));
        Self { meant: Some(name.into()), ..Self::ask(text, &question) }
    }
}

impl fmt::Display for UnclearLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.new_answer {
            Some(text) => write!(f, "{} If it is an answer of its own, write `{NEW} {text}`", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl std::error::Error for UnclearLabel {}
