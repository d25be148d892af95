//! Known labels: the few rows that a person has labelled. They replace those rows' pseudo-labels, spread to similar images and weigh the
//! voters. This stage follows the pool's, and is pure.

mod apply;
mod estimate;
mod review;
mod spread;
#[cfg(test)]
mod tests;

pub(crate) use apply::applied;
pub use estimate::Estimate;
pub use review::{Guess, Review};

use crate::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_core::text::count;
use quorum_data::Record;
use serde::{Deserialize, Serialize};

/// What a person writes for a row that no answer fits.
pub const NONE_OF_THESE: &str = "none of these";
/// What tables have in a cell that nobody has filled in.
const PLACEHOLDERS: [&str; 10] = ["", "?", "-", "-1", "nan", "null", "n/a", "todo", "unlabelled", "unlabeled"];

/// How a row came to be labelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// In a file, a column or a folder.
    Given,
    /// The review showed it because it was in doubt.
    Doubtful,
    /// The review drew it at random.
    Random,
    /// The person picked it.
    Picked,
}

/// A person's decision on one row. A later one replaces it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownLabel {
    /// The row's [`Record::content`], so that the label outlasts added and reordered rows.
    pub item: String,
    /// The row's number and id, for people who read the file.
    pub row: u64,
    pub id: Option<String>,
    /// `None` if no answer fits, or if the row was skipped.
    pub answer: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skipped: bool,
    pub origin: Origin,
    /// The pseudo-label that a review showed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown: Option<String>,
}

impl KnownLabel {
    pub fn new(record: &Record, answer: Option<String>, origin: Origin) -> Self {
        let (item, id) = (record.content(), record.id.clone());
        Self { item, row: record.row, id, answer, skipped: false, origin, shown: None }
    }
}

impl RunInputs {
    /// Reads what a person wrote for a row. A synonym or an id gives the listed name, and any other text is a new answer. `None` for a blank.
    ///
    /// # Errors
    /// The text is no answer, or the row has options of its own and it names none of them.
    pub fn known_label(&self, record: &Record, text: &str, origin: Origin) -> Result<Option<KnownLabel>, String> {
        let (text, data, grader) = (text.trim(), &self.config.data, self.grader(Some(record)));
        // A spreadsheet or pandas writes the ids of a column with gaps as 3.0.
        let id = data.choice_ids.iter().position(|id| id == text || text.strip_suffix(".0") == Some(id));
        let by_id = id.filter(|_| self.uses_list(record)).and_then(|at| data.choices.get(at)?.first().cloned());
        let shown = printable(text, 60);
        let answer = match by_id.or_else(|| grader.choice(text)) {
            Some(name) => Some(name),
            None if PLACEHOLDERS.contains(&text.to_lowercase().as_str()) => return Ok(None),
            None if text.eq_ignore_ascii_case(NONE_OF_THESE) => None,
            None if !self.choices(record).is_empty() && !self.uses_list(record) => {
                return Err(format!("`{shown}` is none of the question's options; give an option's letter or text"));
            }
            None if grader.read(text).is_none() => {
                return Err(format!("`{shown}` is no answer; use letters or digits"));
            }
            None => Some(text.to_owned()),
        };
        Ok(Some(KnownLabel::new(record, answer, origin)))
    }
}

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
    /// Known labels that cannot be trained on: the teacher was not asked about their row, or no whole response gives them.
    pub unused: usize,
    /// Whether images could be compared.
    pub spreads: bool,
    pub estimate: Option<Estimate>,
}

impl Summary {
    /// One sentence without a full stop.
    pub fn line(&self) -> String {
        let dropped = if self.dropped > 0 { format!(", {} fitting no answer", self.dropped) } else { String::new() };
        format!(
            "a person labelled {} of {} ({}{dropped}), which changed the label of {}",
            self.by_person.len(),
            count(self.rows as u64, "row"),
            count(self.corrected as u64, "correction"),
            count(self.changed as u64, "other row")
        )
    }

    /// Lines for a terminal.
    pub fn lines(&self) -> Vec<String> {
        let alone = "known labels do not spread to similar images: that needs image features, pool.neighbours above 0, and a question \
                     and answers that recur";
        let unused = format!(
            "warning: {} cannot be trained on: the run's steps do not reach the row, or no response of at most rollout.max_new_tokens \
             gives the label",
            count(self.unused as u64, "known label")
        );
        let notes = [(!self.spreads).then(|| alone.to_owned()), (self.unused > 0).then_some(unused)];
        std::iter::once(self.line()).chain(self.estimate.map(|e| e.line())).chain(notes.into_iter().flatten()).collect()
    }
}
