//! Reads the JSON files that runs and commands write.

use anyhow::Context;
use std::path::Path;

/// Reads a JSON file, naming its path in errors.
pub(crate) fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| path.display().to_string())
}
