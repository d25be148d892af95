//! What a run reports about its known labels.

use super::{Estimate, Guess};
use quorum_core::text::count;
use serde::{Deserialize, Serialize};

/// What the known labels did to a generation's pseudo-labels.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// Rows that the teacher answered.
    pub rows: usize,
    /// The rows that a person labelled.
    pub by_person: Vec<u64>,
    /// How many of those had another pseudo-label, and how many fit no answer.
    pub corrected: usize,
    pub dropped: usize,
    /// Other rows whose label changed.
    pub changed: usize,
    /// Known labels that cannot be trained on: the teacher was not asked about their row, or no whole response
    /// gives them.
    pub unused: usize,
    /// Whether images could be compared.
    pub spreads: bool,
    pub estimate: Option<Estimate>,
    #[serde(default)]
    pub earlier: EarlierLabels,
    /// Whether the rows are the cells of a schema.
    #[serde(default)]
    pub has_schema: bool,
}

/// The known labels of images that an earlier run had, and this one lacks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierLabels {
    pub labels: usize,
    /// Those whose images can be compared with this run's.
    pub spreading: usize,
}

impl Summary {
    pub(crate) fn add(&mut self, guess: &Guess) {
        self.rows += 1;
        if guess.by_person {
            self.by_person.push(guess.row);
            if guess.changed {
                self.corrected += 1;
            }
            if guess.answer.is_none() {
                self.dropped += 1;
            }
        } else if guess.changed {
            self.changed += 1;
        }
    }

    /// One sentence without a full stop.
    pub fn line(&self) -> String {
        let dropped = if self.dropped > 0 { format!(", {} fitting no answer", self.dropped) } else { String::new() };
        let earlier = match self.earlier.labels {
            0 => String::new(),
            labels => format!(" and {}", count(labels as u64, "earlier row")),
        };
        let noun = if self.has_schema { "cell" } else { "row" };
        format!(
            "a person labelled {} of {} ({}{dropped}){earlier}, which changed the label of {}",
            self.by_person.len(),
            count(self.rows as u64, noun),
            count(self.corrected as u64, "correction"),
            count(self.changed as u64, &format!("other {noun}"))
        )
    }

    /// Lines for a terminal.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![self.line()];
        lines.extend(self.estimate.map(|estimate| estimate.line()));
        // Most fields are read from their own image, so nobody expects their labels to spread.
        if !self.spreads && !self.has_schema {
            let needs = "image features, pool.neighbours above 0, and a question and answers that recur";
            lines.push(format!("known labels do not spread to similar images: that needs {needs}"));
        } else if self.spreads && self.earlier.spreading < self.earlier.labels {
            lines.push(format!(
                "warning: the labels of {} do not spread, as this run's most trusted model did not see them",
                count((self.earlier.labels - self.earlier.spreading) as u64, "earlier row")
            ));
        } else if self.spreads && self.changed > 0 {
            lines.push("to keep known labels from spreading to similar images: --set pool.neighbours=0".into());
        }
        if self.unused > 0 {
            lines.push(format!(
                "warning: {} cannot be trained on: the run's steps do not reach the row, or no response of at most \
                 rollout.max_new_tokens gives the label",
                count(self.unused as u64, "known label")
            ));
        }
        lines
    }
}
