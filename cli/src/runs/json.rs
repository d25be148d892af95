//! Reads the JSON files that runs and commands write.

use anyhow::Context;
use quorum_store::upgrade::rename_fields;
use std::path::Path;

/// Reads a JSON file, naming its path in errors.
pub(crate) fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_str(&rename_fields(&text)).with_context(|| path.display().to_string())
}
