//! What the instruction of a run's prompt gains on the run's test, without any training.

use super::error::RunDirError;
use super::journal::{read_lines, write_lines};
use quorum_votes::evaluate::PromptEffect;
use std::path::Path;

const FILE: &str = "prompt.json";

pub fn save(run_dir: &Path, effect: PromptEffect) -> Result<(), RunDirError> {
    write_lines(&run_dir.join(FILE), [effect])
}

/// A damaged file counts as none, because `resume` measures it again.
pub fn find(run_dir: &Path) -> Option<PromptEffect> {
    read_lines(&run_dir.join(FILE), "an accuracy").ok()?.pop()
}
