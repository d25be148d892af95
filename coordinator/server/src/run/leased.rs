//! What leases of this coordinator are for, and what its members said of themselves, so that a submission need not ask the actor before its group
//! is checked. A lease never changes its task, so nothing here can be wrong; whether the lease still counts is the state's business.

use quorum_scheduler::{Grant, Task};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Leases remembered before all are forgotten and the actor is asked again.
const MOST: usize = 1 << 16;

/// Tasks by lease, instruction set by caller id; cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Leased(Arc<Mutex<HashMap<u64, Task>>>, Arc<Mutex<HashMap<String, String>>>);

impl Leased {
    /// Notes what was granted.
    pub(super) fn remember(&self, grants: &[Grant]) {
        if grants.is_empty() {
            return;
        }
        let mut leased = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if leased.len() + grants.len() > MOST {
            leased.clear();
        }
        leased.extend(grants.iter().map(|g| (g.lease, g.task)));
    }

    /// Notes what a member computes on. Beyond as many as leases are remembered all are forgotten: then it counts as not known.
    pub(super) fn joined(&self, id: &str, instruction_set: &str) {
        let mut sets = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        if sets.len() >= MOST && !sets.contains_key(id) {
            sets.clear();
        }
        sets.insert(id.to_owned(), instruction_set.to_owned());
    }

    /// What a member computes on; empty = not known.
    pub(super) fn instruction_set(&self, id: &str) -> String {
        self.1.lock().unwrap_or_else(PoisonError::into_inner).get(id).cloned().unwrap_or_default()
    }

    /// The task of a lease that was granted lately.
    pub(super) fn of(&self, lease: u64) -> Option<Task> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&lease).copied()
    }
}
