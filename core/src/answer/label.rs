//! Labels: one accepted answer, or several. Every comparison of an answer with a label goes through [`Label`].

use super::{Answer, Grader, Notation};
use crate::list_text;
use crate::vote::Cluster;

/// Separates accepted answers. People and judge models see "or"; U+2063 INVISIBLE SEPARATOR distinguishes it from the
/// "or" in `x = 1 or x = 2`.
const OR: &str = " or\u{2063} ";

/// A label's accepted answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label(Vec<Answer>);

impl Label {
    /// Returns the stored form of a label that accepts any of these answers.
    /// A single answer is unchanged; `None` if there are none.
    pub fn join(accepted: &[String]) -> Option<String> {
        (!accepted.is_empty()).then(|| accepted.join(OR))
    }

    /// The accepted answers in a label's text, in order and without duplicates.
    pub fn answers(label: &str) -> Vec<String> {
        let mut seen = std::collections::HashSet::new();
        label.split(OR).filter(|answer| seen.insert(*answer)).map(str::to_owned).collect()
    }

    /// The accepted answers, including duplicates.
    ///
    /// [`Notation::Text`] also splits a list that was written out as text, as in a CSV cell.
    /// The other notations treat such a list as one answer.
    pub fn references(label: &str, notation: Notation) -> Vec<String> {
        let listed = if notation == Notation::Text { list_text::items(label) } else { None };
        listed.unwrap_or_else(|| label.split(OR).map(str::to_owned).collect())
    }

    /// Parses the label of a question without choices; `None` if it has no accepted answer.
    pub fn parse(label: &str, notation: Notation) -> Option<Self> {
        Grader::from(notation).label(label)
    }

    pub(super) fn new(accepted: Vec<Answer>) -> Option<Self> {
        (!accepted.is_empty()).then_some(Self(accepted))
    }

    /// Whether the answer with this canonical key is correct, ignoring units.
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
