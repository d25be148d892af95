//! Labels: one accepted answer, or several. Every comparison of an answer with a label goes through [`Label`].

use super::{Canonical, Notation, canonical_in};
use crate::list_text;

/// Joins accepted answers. People and judge models read "or"; U+2063 INVISIBLE SEPARATOR tells it from the "or" inside one answer (`x = 1 or x = 2`).
const OR: &str = " or\u{2063} ";

/// The canonical keys of a label's accepted answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label(Vec<Canonical>);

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

    /// Reads a label's text; `None` if it accepts nothing.
    ///
    /// [`Notation::Text`] also reads a list that was written out as text, as in a CSV cell. In mathematics such a list is one answer.
    pub fn parse(label: &str, notation: Notation) -> Option<Self> {
        let listed = if notation == Notation::Text { list_text::items(label) } else { None };
        let accepted = listed.unwrap_or_else(|| label.split(OR).map(str::to_owned).collect());
        let keys: Vec<_> = accepted.iter().filter_map(|answer| canonical_in(answer, notation)).collect();
        (!keys.is_empty()).then_some(Self(keys))
    }

    /// Whether the answer with this canonical key is correct.
    pub fn accepts(&self, key: &str) -> bool {
        self.0.iter().any(|accepted| accepted.as_str() == key)
    }
}
