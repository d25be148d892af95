//! Opens a run's questions for commands that only show them.

use super::error::PrepareError;
use quorum_core::config::{self, DataSection, RunConfig};
use quorum_data::{Dataset, ImageCheck, OpenOptions};
use quorum_hub::bundled;
use quorum_votes::inputs::{Model, RunInputs};
use std::path::Path;

/// Opens a run's training questions for viewing, without the model or test data. If the data is missing or its digest
/// differs from `seen`, returns no questions and the reason.
pub fn looked_at(config: RunConfig, seen: Option<&str>) -> Result<(RunInputs, Option<String>), PrepareError> {
    let config = bundled::located(config);
    let toml = config::to_toml(&config)?;
    // Responses are not shown.
    let questions = DataSection { response_column: "none".to_owned(), ..config.data.clone() };
    let path = Path::new(&config.data.train);
    // The browser decodes what it shows.
    let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() };

    let (train, why_absent) = match Dataset::open(path, &options) {
        Ok(train) if seen.is_some_and(|seen| train.shown_digest() != seen) => {
            let why = format!("{} holds other questions or images than the run had", path.display());
            (Dataset::absent(path), Some(why))
        }
        Ok(mut train) => {
            // Missing labels should not prevent viewing.
            if !config.data.train_labels.is_empty() {
                let _ = train.attach_labels(Path::new(&config.data.train_labels));
            }
            (train, None)
        }
        Err(e) => (Dataset::absent(path), Some(e.to_string())),
    };
    Ok((RunInputs::new(config, toml, train, None, Model::default()), why_absent))
}
