//! Display names for a row's images.

use quorum_data::Record;
use std::path::Path;

/// An image's name within the data at `root`.
pub fn relative(name: &str, root: &Path) -> String {
    Path::new(name).strip_prefix(root).unwrap_or(name.as_ref()).display().to_string()
}

/// The name of each image; an embedded one may have none.
pub fn names(record: &Record, root: &Path) -> Vec<Option<String>> {
    record.images.iter().map(|image| image.path.as_deref().map(|name| relative(name, root))).collect()
}

/// Names in one cell of a table.
pub fn joined(names: impl IntoIterator<Item = String>) -> Option<String> {
    names.into_iter().reduce(|all, name| all + "; " + &name)
}
