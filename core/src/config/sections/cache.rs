//! `[cache]`: where a machine keeps a frozen vision tower's outputs, drawn pages and fetched models.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// `[cache]`: the disk cache of a frozen vision tower's outputs, shared by all processes and commands on a machine.
/// It never affects results, so it is not part of the digest and may be changed on resume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CacheSection {
    /// Cache directory on each machine, which also holds drawn pages and the models that learners fetch.
    /// Empty = `$QUORUM_CACHE_DIR`, `$XDG_CACHE_HOME/quorum` or `~/.cache/quorum`.
    pub dir: String,
    /// Size limit of the cache in megabytes; 0 turns it off.
    pub max_mb: u64,
}

impl CacheSection {
    /// The directory on this machine: `dir`, `$QUORUM_CACHE_DIR`, or the user's cache.
    /// `None` if it needs a home directory and there is none.
    pub fn root(&self) -> Option<PathBuf> {
        let variable = |name| std::env::var_os(name).filter(|dir| !dir.is_empty()).map(PathBuf::from);
        let of_user = || {
            let shared = variable("XDG_CACHE_HOME").filter(|dir| dir.is_absolute());
            Some(shared.or_else(|| Some(std::env::home_dir()?.join(".cache")))?.join("quorum"))
        };
        match (self.dir.as_str(), self.dir.strip_prefix("~/")) {
            ("", _) => variable("QUORUM_CACHE_DIR").or_else(of_user),
            (_, Some(inside)) => Some(std::env::home_dir()?.join(inside)),
            (dir, None) => Some(dir.into()),
        }
    }
}

impl Default for CacheSection {
    fn default() -> Self {
        Self { dir: String::new(), max_mb: 4096 }
    }
}
