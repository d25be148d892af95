//! Which held-out rows also occur in a run's training data.

use quorum_core::RunConfig;
use quorum_core::config::DataSection;
use quorum_data::{DataError, Dataset, ImageCheck, OpenOptions, Record};
use quorum_votes::overlap::find_shared_rows;
use std::collections::HashSet;

/// The rows of `records` that share an image with a training row or, for text-only rows, the question.
pub(super) fn find_trained_rows(run: &RunConfig, records: &[Record]) -> Result<HashSet<u64>, DataError> {
    let questions = DataSection { answer_column: "none".into(), response_column: "none".into(), ..run.data.clone() };
    let options = OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() };
    let train = Dataset::open(run.data.train.as_ref(), &options)?;
    Ok(find_shared_rows(train.records(), records))
}
