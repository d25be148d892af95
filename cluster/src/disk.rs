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
    let name = std::ffi::CString::new(there.as_os_str().as_encoded_bytes()).ok()?;
    let mut stat = std::mem::MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: a valid C string and a buffer of the right type, which is read only if the call succeeds.
    let stat = unsafe {
        if libc::statvfs(name.as_ptr(), stat.as_mut_ptr()) != 0 {
            return None;
        }
        stat.assume_init()
    };
    #[allow(clippy::useless_conversion, reason = "32 bits on macOS")]
    let blocks = u64::from(stat.f_bavail);
    Some(blocks.saturating_mul(stat.f_frsize))
}
