//! How a model card writes strings and paths.

use std::path::Path;

/// A string literal of YAML, Python, Jinja or Go.
pub(crate) fn quote(text: &str) -> String {
    quorum_cluster::foreign::inert(&serde_json::Value::from(text).to_string())
}

/// A path's display name: the repository name if it is in the hub cache, else its last component.
pub(super) fn display_name(path: &str) -> String {
    let name = || Path::new(path).file_name().map_or_else(|| path.to_owned(), |n| n.to_string_lossy().into_owned());
    quorum_hub::named(path).unwrap_or_else(name)
}
