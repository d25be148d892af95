//! Labels: one accepted answer, or several. Every comparison of an answer with a label goes through [`Label`].

use super::{Answer, Grader, Notation};
use crate::list_text;
use crate::vote::Cluster;

/// Joins accepted answers. People and judge models read "or"; U+2063 INVISIBLE SEPARATOR tells it from the "or" inside one answer (`x = 1 or x = 2`).
const OR: &str = " or\u{2063} ";

/// A label's accepted answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label(Vec<Answer>);

impl Label {
    /// The text of a label that accepts any of these answers, as records store it. One answer is stored unchanged; `None` if there are none.
    pub fn join(accepted: &[String]) -> Option<String> {
        (!accepted.is_empty()).then(|| accepted.join(OR))
    }

    /// The accepted answers in a label's text, in order and each once.
    pub fn answers(label: &str) -> Vec<String> {
        let mut seen = std::collections::HashSet::new();
        label.split(OR).filter(|answer| seen.insert(*answer)).map(str::to_owned).collect()
    }

    /// The accepted answers with their repeats.
    ///
    /// [`Notation::Text`] also reads a list that was written out as text, as in a CSV cell. In mathematics such a list is one answer.
    pub fn references(label: &str, notation: Notation) -> Vec<String> {
        let listed = if notation == Notation::Text { list_text::items(label) } else { None };
        listed.unwrap_or_else(|| label.split(OR).map(str::to_owned).collect())
    }

    /// Reads a label's text by the newest rules; `None` if it accepts nothing. A run's labels are read by [`Grader::label`].
    pub fn parse(label: &str, notation: Notation) -> Option<Self> {
        Grader::from(notation).label(label)
    }

    pub(super) fn of(accepted: Vec<Answer>) -> Option<Self> {
        (!accepted.is_empty()).then_some(Self(accepted))
    }

    /// Whether the answer with this canonical key is correct, units aside.
    pub fn accepts(&self, key: &str) -> bool {
        self.0.iter().any(|accepted| accepted.key == key)
    }

    /// Whether this answer is correct.
    pub fn accepts_answer(&self, answer: &Answer) -> bool {
        self.0.iter().any(|accepted| accepted.matches(answer))
    }

    /// Whether the answer of this cluster is correct.
    pub fn accepts_cluster(&self, cluster: &Cluster) -> bool {
        self.accepts_answer(&cluster.answer())
    }
}
