//! Reads what a person wrote as a row's label.

use super::{KnownLabel, NONE_OF_THESE, Origin};
use crate::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_data::Record;

/// What tables have in a cell that nobody has filled in.
const PLACEHOLDERS: [&str; 10] = ["", "?", "-", "-1", "nan", "null", "n/a", "todo", "unlabelled", "unlabeled"];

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
