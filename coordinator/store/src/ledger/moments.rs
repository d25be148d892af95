//! Points in a run's start-up at which something new is on disk.
//! Tests copy the directory there to see what a kill would leave.

use std::cell::RefCell;

type Watcher = Box<dyn FnMut()>;

thread_local! {
    static WATCHER: RefCell<Option<Watcher>> = const { RefCell::new(None) };
}

/// Calls `watcher` at every such point that this thread reaches while `job` runs.
pub fn watch<T>(watcher: impl FnMut() + 'static, job: impl FnOnce() -> T) -> T {
    WATCHER.set(Some(Box::new(watcher)));
    let result = job();
    WATCHER.set(None);
    result
}

pub(crate) fn reached() {
    WATCHER.with_borrow_mut(|watcher| {
        if let Some(watcher) = watcher {
            watcher();
        }
    });
}
