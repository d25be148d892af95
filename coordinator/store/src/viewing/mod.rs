//! Opens a run's questions for commands that only show them.

use crate::ledger::History;
use crate::opening::{PrepareError, attach_labels, open_accepted_rows, open_to_look};
use crate::rundir::ROWS;
use crate::upgrade;
use quorum_core::config::{self, RunConfig};
use quorum_data::Dataset;
use quorum_votes::inputs::{Model, RunInputs};
use std::path::Path;

/// A run's rows, without its model.
pub struct ViewedRun {
    pub inputs: RunInputs,
    /// What cannot be shown as the run had it, and why.
    pub note: Option<String>,
}

const REMEDY: &str = "give its new path with --data PATH";

/// Opens the rows that the run in `dir` stored, or else its training data. With `reads_labels`, they get the labels
/// that `data.train_labels` has now.
///
/// # Errors
/// The configuration cannot be written as TOML.
pub fn open_for_viewing(
    dir: &Path,
    history: &History,
    config: RunConfig,
    reads_labels: bool,
) -> Result<ViewedRun, PrepareError> {
    let toml = config::to_toml(&config)?;
    let to_inputs = |train| RunInputs::new(config.clone(), toml.clone(), train, None, Model::default());
    let no_rows = || Dataset::absent(Path::new(&config.data.train));
    let accepted = open_accepted_rows(dir, history.run_id(), &config.data);

    if let Some(rows) = &accepted.train {
        let mut train = no_rows();
        if reads_labels || has_newer_labels(dir, history, &config.data.train_labels) {
            train = rows.to_dataset();
            attach_labels(&mut train, &config.data);
        }
        let mut inputs = to_inputs(train);
        inputs.accepted = accepted;
        let missing = config::sources::find_missing(&config.data.train);
        let note = missing.map(|path| format!("images are not shown, because {path} was not found; {REMEDY}"));
        return Ok(ViewedRun { inputs, note });
    }

    let why = match open_to_look(&config.data) {
        Ok(train) if may_have_the_same_rows(history, &train) => {
            return Ok(ViewedRun { inputs: to_inputs(train), note: None });
        }
        Ok(train) => match upgrade::match_trained_rows(dir, history, &to_inputs(train)) {
            Some(matched) => return Ok(ViewedRun { inputs: to_inputs(matched.data), note: Some(matched.note) }),
            None => format!("{} holds other questions or images than the run had", config.data.train),
        },
        Err(error) => error.to_string(),
    };
    let note = format!("questions and images are not shown, because the run's data was not found ({why}); {REMEDY}");
    Ok(ViewedRun { inputs: to_inputs(no_rows()), note: Some(note) })
}

/// Whether `labels` is another file than the run began with, or has been saved since the run stored its rows.
fn has_newer_labels(dir: &Path, history: &History, labels: &str) -> bool {
    let read_time = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    let Some(saved) = read_time(Path::new(labels)) else { return false };
    let is_its_own = history.meta.get("config").is_some_and(|settings| settings.contains(labels));
    !is_its_own || Some(saved) > read_time(&dir.join(ROWS))
}

/// Whether `data` has the digest of the run's training data. That is comparable only if the run skipped no rows,
/// because those are not known here.
pub fn may_have_the_same_rows(history: &History, data: &Dataset) -> bool {
    let is_comparable = history.meta.get("set_aside").is_some_and(|rows| rows == "0");
    !is_comparable || history.meta.get("data_shown").is_none_or(|digest| *digest == data.shown_digest())
}
