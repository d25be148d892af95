//! Opens the data set that a run's settings describe.

use quorum_core::config::DataSection;
use quorum_data::{DataError, Dataset, OpenOptions};
use std::path::Path;

/// Opens a data set and leaves its images on disk.
pub fn open(path: &str, section: &DataSection) -> Result<Dataset, DataError> {
    quorum_data::progress::report_to(quorum_cluster::logging::notify);
    Dataset::open(Path::new(path), &OpenOptions::from(section).lazy())
}
