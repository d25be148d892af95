//! Lists the files of a comparison.

use std::fs;
use std::path::{Path, PathBuf};

/// The entries of a folder, the most recently changed last.
pub(super) fn list_oldest_first(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort_by_cached_key(|path| {
        let modified = path.metadata().and_then(|metadata| metadata.modified());
        (modified.ok(), path.clone())
    });
    paths
}
