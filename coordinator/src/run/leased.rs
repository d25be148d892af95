//! Caches each lease's task and each member's instruction set, so that a submitted group can be validated without a
//! call to the actor. A lease never changes its task, so the cache cannot be wrong. The state machine decides whether
//! the lease is still valid.

use quorum_scheduler::{Grant, Task};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

/// Cache capacity. When it is exceeded, the cache is cleared and lookups fall back to the actor.
const MAX_ENTRIES: usize = 1 << 16;

/// Tasks by lease, instruction set by caller id; cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Leased(Arc<Mutex<HashMap<u64, Task>>>, Arc<Mutex<HashMap<String, String>>>);

impl Leased {
    /// Caches the tasks of `grants`.
    pub(super) fn remember(&self, grants: &[Grant]) {
        if grants.is_empty() {
            return;
        }
        let mut leased = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if leased.len() + grants.len() > MAX_ENTRIES {
            leased.clear();
        }
        leased.extend(grants.iter().map(|g| (g.lease, g.task)));
    }

    /// Caches a member's instruction set. At capacity all entries are dropped, and those instruction sets become
    /// unknown.
    pub(super) fn joined(&self, id: &str, instruction_set: &str) {
        let mut sets = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        if sets.len() >= MAX_ENTRIES && !sets.contains_key(id) {
            sets.clear();
        }
        sets.insert(id.to_owned(), instruction_set.to_owned());
    }

    /// A member's instruction set; empty if unknown.
    pub(super) fn instruction_set(&self, id: &str) -> String {
        self.1.lock().unwrap_or_else(PoisonError::into_inner).get(id).cloned().unwrap_or_default()
    }

    /// The task of a recently granted lease.
    pub(super) fn find_task(&self, lease: u64) -> Option<Task> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&lease).copied()
    }
}
