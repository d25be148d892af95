//! The cell contents on which writing and reading a sheet must agree.

use crate::commands::review::desk::Desk;
use quorum_data::Record;
use quorum_labels::known::NONE_OF_THESE;
use quorum_store::rundir::reviewed::REVIEW;
use std::path::PathBuf;

/// Each confirms a row's pseudo-label, unless it is an answer. A sheet asks for the first that is none.
pub(super) const CONFIRMATIONS: [&str; 3] = ["ok", "confirm", "as shown"];

pub(super) const AT_RANDOM: &str = "at random";

pub(super) fn images_dir(desk: &Desk) -> PathBuf {
    desk.dir.join(REVIEW).join("images")
}

pub(super) fn label_cell(desk: &Desk, record: &Record, answer: Option<&str>) -> String {
    answer.map_or(NONE_OF_THESE.into(), |answer| desk.spelled_out(record, answer))
}

/// Whether a text is one of the row's choices, or an answer that rows have.
pub(super) fn is_answer(desk: &Desk, record: &Record, text: &str) -> bool {
    desk.inputs.grader(Some(record)).choice(text).is_some() || desk.inputs.answers_in_use().has(text)
}
