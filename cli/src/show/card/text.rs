//! How a model card writes strings and paths.

use quorum_store::record::shared::shorten_path;

/// A string literal of YAML, Python, Jinja or Go.
pub(crate) fn quote(text: &str) -> String {
    quorum_cluster::foreign::inert(&serde_json::Value::from(text).to_string())
}

/// A path's display name: the repository name if it is in the hub cache, else its last component.
pub(crate) fn display_name(path: &str) -> String {
    let mut names = path.to_owned();
    quorum_core::config::sources::edit(&mut names, |place| *place = shorten_path(place));
    names
}
