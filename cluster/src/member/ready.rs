//! The readiness flag, set by the process and read by its `/readyz` probe.

use std::sync::atomic::{AtomicBool, Ordering};

static READY: AtomicBool = AtomicBool::new(false);

/// A worker is ready while it serves the version that is being sampled from; a learner while it belongs to a run.
pub fn set_ready(ready: bool) {
    READY.store(ready, Ordering::Relaxed);
}

/// Returns the last value set; initially false.
pub fn is_ready() -> bool {
    READY.load(Ordering::Relaxed)
}
