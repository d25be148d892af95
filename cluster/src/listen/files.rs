//! The process's file descriptor limit, and how much of it connections may use.

use super::ListenerKind;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Quorum never needs more, and some child programs close every descriptor number up to the limit.
const ENOUGH: u64 = 65_536;
/// Some versions of macOS refuse more than this, even though the hard limit is higher.
const OPEN_MAX: u64 = 10_240;
/// Maximum descriptors for connections. Even an idle connection costs memory.
const SHARED: usize = 16_384;
/// A quarter of the descriptors, up to this many, is reserved for files, the ledger, child processes and outgoing
/// connections.
const RESERVED: usize = 1024;

/// Raises the open file limit as far as the system allows.
/// The usual default is 1,024, and each connection takes a descriptor.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    for target in [OPEN_MAX, ENOUGH].map(|target| target.min(limit.maximum.unwrap_or(u64::MAX))) {
        if limit.current.is_some_and(|current| current < target) {
            // If it fails, the old limit holds.
            _ = setrlimit(Resource::Nofile, Rlimit { current: Some(target), ..limit });
        }
    }
}

/// Returns the maximum number of connections for a listener of this kind.
pub(super) fn permits(kind: ListenerKind) -> usize {
    let files = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok()).unwrap_or(SHARED);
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
        let limit = getrlimit(Resource::Nofile);
        assert!(limit.current.is_none_or(|files| files >= limit.maximum.unwrap_or(ENOUGH).min(ENOUGH)));
    }
}
