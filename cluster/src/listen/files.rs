//! The process's file descriptor limit, and how much of it connections may use.

use super::ListenerKind;

/// Quorum never needs more, and some child programs close every descriptor number up to the limit.
const ENOUGH: libc::rlim_t = 65_536;
/// Some versions of macOS refuse more than this, even though the hard limit is higher.
const OPEN_MAX: libc::rlim_t = 10_240;
/// Maximum descriptors for connections. Even an idle connection costs memory.
const SHARED: usize = 16_384;
/// A quarter of the descriptors, up to this many, is reserved for files, the ledger, child processes and outgoing
/// connections.
const RESERVED: usize = 1024;

/// Returns the process's soft and hard limits on open files.
fn limit() -> Option<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is valid for the call.
    (unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } == 0).then_some(limit)
}

/// Raises the open file limit as far as the system allows.
/// The usual default is 1,024, and each connection takes a descriptor.
pub fn raise_file_limit() {
    let Some(limit) = limit() else { return };
    for rlim_cur in [OPEN_MAX, ENOUGH].map(|target| target.min(limit.rlim_max)) {
        if limit.rlim_cur < rlim_cur {
            // SAFETY: the pointer is valid for the call. If it fails, the old limit holds.
            unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..limit }) };
        }
    }
}

/// Returns the maximum number of connections for a listener of this kind.
pub(super) fn permits(kind: ListenerKind) -> usize {
    let files = limit().and_then(|l| usize::try_from(l.rlim_cur).ok()).unwrap_or(SHARED);
    share(files, kind)
}

fn share(files: usize, kind: ListenerKind) -> usize {
    let left = (files - (files / 4).min(RESERVED)).min(SHARED);
    let pages = (left / 4).max(1);
    match kind {
        ListenerKind::Calls => left.saturating_sub(pages).max(1),
        ListenerKind::Pages => pages,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_descriptors_are_always_left_for_files() {
        let shares = |files| (share(files, ListenerKind::Calls), share(files, ListenerKind::Pages));
        assert_eq!(shares(1024), (576, 192));
        assert_eq!(shares(20_000), (12_288, 4096));
        assert_eq!(shares(usize::MAX), (12_288, 4096));
        for files in [64, 256, 1000, 4096, 20_000] {
            let (calls, pages) = shares(files);
            assert!(calls + pages <= files - (files / 4).min(RESERVED), "{files}");
        }
    }

    #[test]
    fn the_limit_is_raised() {
        raise_file_limit();
        let limit = limit().unwrap();
        assert!(limit.rlim_cur >= limit.rlim_max.min(ENOUGH));
    }
}
