//! Stores the rows that a run accepted, and holds the data against them when it resumes.

use super::data::list_viewing_options;
use crate::rundir::{ROWS, RunDirError, replace_with};
use quorum_core::config::DataSection;
use quorum_data::dataset::{AcceptedRows, AcceptedSplit, AcceptedWriter};
use quorum_data::{Dataset, ImageCheck};
use quorum_votes::inputs::{AcceptedInputs, RunInputs};
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

/// A split's name includes the run's id, so that the rows of a run that was replaced are never taken for another's.
fn name_split(run_id: &str, split: &str) -> String {
    format!("{run_id}/{split}")
}

/// Writes the rows of `inputs` into the run's directory.
///
/// # Errors
/// The file cannot be written.
pub fn store_accepted_rows(dir: &Path, run_id: &str, inputs: &RunInputs) -> Result<(), RunDirError> {
    replace_with(dir, ROWS, |file| {
        let mut writer = AcceptedWriter::new(file);
        writer.add_split(&name_split(run_id, "train"), inputs.train(), &inputs.audit_labels)?;
        if let Some(test) = inputs.test() {
            writer.add_split(&name_split(run_id, "test"), test, &HashMap::new())?;
        }
        writer.finish().map(drop)
    })
}

/// The splits that the run has stored. A run that was restored from its mirror has none.
pub fn open_accepted_rows(dir: &Path, run_id: &str, data: &DataSection) -> AcceptedInputs {
    let open = |split: &str, path: &str, section: &DataSection| {
        let options = list_viewing_options(section);
        AcceptedRows::open(&dir.join(ROWS), &name_split(run_id, split), Path::new(path), &options).ok()
    };
    AcceptedInputs { train: open("train", &data.train, data), test: open("test", &data.test, data) }
}

/// All rows that a run accepted when it began.
pub struct AcceptedData {
    pub train: AcceptedSplit,
    pub test: Option<AcceptedSplit>,
}

impl AcceptedData {
    /// `None` if the run has not stored them, or they are damaged.
    pub fn read(dir: &Path, run_id: &str, data: &DataSection) -> Option<Self> {
        let stored = open_accepted_rows(dir, run_id, data);
        let train = stored.train?.read_all().ok()?;
        let test = stored.test.map(|rows| rows.read_all()).transpose().ok()?;
        Some(Self { train, test })
    }

    /// A check that decodes only other images than these rows have.
    pub fn to_image_check(&self) -> ImageCheck {
        let splits = std::iter::once(&self.train).chain(&self.test);
        ImageCheck::Unless(Arc::new(splits.flat_map(AcceptedSplit::list_image_hashes).collect()))
    }

    /// The key of the data that has changed, and what has changed in it.
    pub fn find_changes(&self, train: &Dataset, test: Option<&Dataset>) -> Option<(&'static str, String)> {
        if let Some(changes) = self.train.describe_changes(train) {
            return Some(("data.train", changes));
        }
        let changes = match (&self.test, test) {
            (Some(accepted), Some(test)) => accepted.describe_changes(test)?,
            (Some(_), None) => "it is no longer given".to_owned(),
            (None, Some(_)) => "the run had none".to_owned(),
            (None, None) => return None,
        };
        Some(("data.test", changes))
    }
}
