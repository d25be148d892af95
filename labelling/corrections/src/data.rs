//! Opens the data set that a run's settings describe.

use quorum_core::config::DataSection;
use quorum_data::{DataError, Dataset, OpenOptions};
use std::path::Path;

/// Opens a data set for a model, and leaves its images on disk. All pages are drawn at once.
pub fn open(path: &str, section: &DataSection) -> Result<Dataset, DataError> {
    let section = DataSection { render_on_demand: false, ..section.clone() };
    open_within_memory(path, &section, OpenOptions::default().cell_bytes)
}

/// The same for a command that needs this many bytes for each cell of a schema.
pub fn open_within_memory(path: &str, section: &DataSection, cell_bytes: u64) -> Result<Dataset, DataError> {
    quorum_data::progress::report_to(quorum_cluster::logging::notify);
    let has_cells = !section.schema.is_empty();
    let memory = has_cells.then(quorum_cluster::os::memory_ceiling);
    Dataset::open(Path::new(path), &OpenOptions { memory, cell_bytes, ..OpenOptions::from(section).lazy() })
}
