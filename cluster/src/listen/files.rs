//! File descriptors: the limit of the process, and how many of them may be connections.

use super::Purpose;

/// More are never used, and some programs that a process starts close every number up to the limit.
const ENOUGH: libc::rlim_t = 65_536;
/// Some versions of macOS refuse more than this, even though the hard limit is higher.
const OPEN_MAX: libc::rlim_t = 10_240;
/// Descriptors that are shared out among connections, at most: a silent one costs memory, too.
const SHARED: usize = 16_384;
/// Kept for files, the ledger, children and connections to others: a quarter, at most this many.
const KEPT: usize = 1024;

/// The limit of open files of this process: what holds, and how far it can be raised.
fn limit() -> Option<libc::rlimit> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointer is valid for the call.
    (unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) } == 0).then_some(limit)
}

/// Raises the limit of open files as far as the system allows; 1,024 is the usual default, and a connection is a descriptor.
pub fn raise_file_limit() {
    let Some(limit) = limit() else { return };
    for rlim_cur in [OPEN_MAX, ENOUGH].map(|wanted| wanted.min(limit.rlim_max)) {
        if limit.rlim_cur < rlim_cur {
            // SAFETY: the pointer is valid for the call. If it fails, the old limit holds.
            unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..limit }) };
        }
    }
}

/// Connections that a listener may have.
pub(super) fn permits(purpose: Purpose) -> usize {
    let files = limit().and_then(|l| usize::try_from(l.rlim_cur).ok()).unwrap_or(SHARED);
    share(files, purpose)
}

fn share(files: usize, purpose: Purpose) -> usize {
    let left = (files - (files / 4).min(KEPT)).min(SHARED);
    let pages = (left / 4).max(1);
    match purpose {
        Purpose::Calls => left.saturating_sub(pages).max(1),
        Purpose::Pages => pages,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_descriptors_are_always_left_for_files() {
        let shares = |files| (share(files, Purpose::Calls), share(files, Purpose::Pages));
        assert_eq!(shares(1024), (576, 192));
        assert_eq!(shares(20_000), (12_288, 4096));
        assert_eq!(shares(usize::MAX), (12_288, 4096));
        for files in [64, 256, 1000, 4096, 20_000] {
            let (calls, pages) = shares(files);
            assert!(calls + pages <= files - (files / 4).min(KEPT), "{files}");
        }
    }

    #[test]
    fn the_limit_is_raised() {
        raise_file_limit();
        let limit = limit().unwrap();
        assert!(limit.rlim_cur >= limit.rlim_max.min(ENOUGH));
    }
}
