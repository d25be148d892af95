//! The cell contents on which writing and reading a sheet must agree.

use crate::commands::labelling::review::state::ReviewState;
use quorum_data::Record;
use quorum_store::rundir::reviewed::REVIEW;
use quorum_votes::known::NONE_OF_THESE;
use std::path::PathBuf;

/// The words that confirm a row's pseudo-label. A word that is also an answer counts as that answer instead.
pub(super) const CONFIRMATIONS: [&str; 3] = ["ok", "confirm", "as shown"];

/// The cell `chosen` of a row that was drawn at random.
pub(super) const AT_RANDOM: &str = "at random";

pub(super) fn images_dir(state: &ReviewState) -> PathBuf {
    state.dir.join(REVIEW).join("images")
}

pub(super) fn format_label_cell(state: &ReviewState, record: &Record, answer: Option<&str>) -> String {
    answer.map_or(NONE_OF_THESE.into(), |answer| state.display_answer(record, answer))
}

/// Whether a text is one of the row's choices, or an answer that rows have.
pub(super) fn is_answer(state: &ReviewState, record: &Record, text: &str) -> bool {
    state.inputs.grader(Some(record)).choice(text).is_some() || state.inputs.answers_in_use().has(text)
}
