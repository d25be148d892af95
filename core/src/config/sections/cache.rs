//! `[cache]`: the disk cache of a frozen vision tower's outputs.

use serde::{Deserialize, Serialize};

/// `[cache]`: the disk cache of a frozen vision tower's outputs, shared by all processes and commands on a machine. It never affects results, so it is
/// not part of the digest and may be changed on resume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CacheSection {
    /// Directory of the cache. Empty = `$XDG_CACHE_HOME/quorum`, or else `~/.cache/quorum`, on each machine.
    pub dir: String,
    /// Size limit of the cache in megabytes; 0 turns it off.
    pub max_mb: u64,
}

impl Default for CacheSection {
    fn default() -> Self {
        Self { dir: String::new(), max_mb: 4096 }
    }
}
