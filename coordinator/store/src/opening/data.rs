//! Opens the data set that a run's settings describe.

use quorum_core::config::DataSection;
use quorum_data::{DataError, Dataset, ImageCheck, OpenOptions};
use std::path::Path;

/// Opens a data set for a model, and leaves its images on disk. All pages are drawn at once.
pub fn open(path: &str, section: &DataSection) -> Result<Dataset, DataError> {
    open_checked(path, section, &ImageCheck::Full)
}

/// The same with another check of the images.
pub fn open_checked(path: &str, section: &DataSection, check: &ImageCheck) -> Result<Dataset, DataError> {
    open_lazily(path, OpenOptions { render_on_demand: false, check: check.clone(), ..OpenOptions::from(section) })
}

/// The same with the responses that SFT learns.
pub fn open_with_responses(path: &str, section: &DataSection, check: &ImageCheck) -> Result<Dataset, DataError> {
    let options = OpenOptions { render_on_demand: false, check: check.clone(), ..OpenOptions::from(section) };
    open_lazily(path, OpenOptions { all_turns: section.all_turns, ..options })
}

/// Opens a data set for a command that needs this many bytes for each cell of a schema.
pub fn open_within_memory(path: &str, section: &DataSection, cell_bytes: u64) -> Result<Dataset, DataError> {
    open_lazily(path, OpenOptions { cell_bytes, ..OpenOptions::from(section) })
}

fn open_lazily(path: &str, options: OpenOptions) -> Result<Dataset, DataError> {
    quorum_data::progress::report_to(quorum_cluster::logging::notify);
    let has_cells = !options.schema.is_empty();
    let memory = has_cells.then(quorum_cluster::os::memory_ceiling);
    Dataset::open(Path::new(path), &OpenOptions { memory, ..options.lazy() })
}

/// Opens the training data for a person to look at, with any labels of `data.train_labels`.
pub fn open_to_look(section: &DataSection) -> Result<Dataset, DataError> {
    let mut data = Dataset::open(Path::new(&section.train), &list_viewing_options(section))?;
    attach_labels(&mut data, section);
    Ok(data)
}

/// Responses are not shown, and the browser decodes the images.
pub(crate) fn list_viewing_options(section: &DataSection) -> OpenOptions {
    let questions = DataSection { response_column: "none".to_owned(), ..section.clone() };
    OpenOptions { check: ImageCheck::Header, ..OpenOptions::from(&questions).lazy() }
}

/// Unreadable labels do not prevent viewing.
pub(crate) fn attach_labels(data: &mut Dataset, section: &DataSection) {
    if !section.train_labels.is_empty() {
        _ = data.attach_labels(Path::new(&section.train_labels));
    }
}
