//! Free disk space and disk-full errors.

use std::io::{Error, ErrorKind};
use std::path::Path;

/// Whether a write failed because the disk is full or the user's quota is exceeded.
pub fn is_full(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Returns the bytes available to this user at `path`, which need not exist yet. `None` if unknown.
pub fn free(path: &Path) -> Option<u64> {
    let path = std::path::absolute(path).ok()?;
    let there = path.ancestors().find(|p| p.exists())?;
    let stat = rustix::fs::statvfs(there).ok()?;
    Some(stat.f_bavail.saturating_mul(stat.f_frsize))
}
