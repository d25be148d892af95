//! The life of a lease on the board: it is granted, and then answered, failed or revoked.

use super::{Board, FailedAttempt, TaskState};
use crate::Seconds;
use crate::lease::{Admission, Grant, Lease};
use crate::phase::FAILURES_TO_QUARANTINE;
use quorum_core::Task;
use std::collections::{BTreeSet, HashMap};

impl Board {
    /// Leases the entry at `index`, which is pending or has one lease, for `seconds`.
    pub(crate) fn grant(&mut self, now: Seconds, holder: &str, index: usize, batch_size: usize, seconds: f64) -> Grant {
        let id = self.next_lease;
        let fence = self.next_fence;
        self.next_lease += 1;
        self.next_fence += 1;

        self.pending.remove(&index);
        let entry = &mut self.entries[index];
        if let TaskState::Leased(first, _) = entry.state {
            entry.state = TaskState::Leased(first, Some(id));
            self.hedged_count += 1;
        } else {
            entry.state = TaskState::Leased(id, None);
        }

        let deadline = now + seconds;
        let lease = Lease { entry: index, fence, holder: holder.to_owned(), deadline, granted_at: now, batch_size };
        self.leases.insert(id, lease);
        Grant { lease: id, fence, task: entry.task, version: entry.version, seconds }
    }

    /// Returns the leases whose task has no second lease yet and on which `worker` may get one.
    pub(crate) fn hedgeable_leases<'a>(&'a self, worker: &'a str) -> impl Iterator<Item = (u64, &'a Lease)> {
        self.leases.iter().filter(move |(_, lease)| self.may_hedge(lease, worker)).map(|(id, lease)| (*id, lease))
    }

    fn may_hedge(&self, lease: &Lease, worker: &str) -> bool {
        let entry = &self.entries[lease.entry];
        let is_only_lease = matches!(entry.state, TaskState::Leased(_, None));
        // Tasks of later steps block nothing yet, and a lease without a deadline has been answered.
        let is_awaited = lease.entry < self.phase_len && lease.deadline.is_finite();
        is_only_lease && is_awaited && lease.holder != worker && !entry.was_tried_by(worker)
    }

    pub(crate) fn lease(&self, id: u64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// The task of a live or answered lease.
    pub(crate) fn task_of(&self, lease: u64) -> Option<Task> {
        match self.leases.get(&lease) {
            Some(held) => Some(self.entries[held.entry].task),
            None => self.answered_task(lease),
        }
    }

    /// The task of a lease that was answered in this phase or the previous one.
    fn answered_task(&self, lease: u64) -> Option<Task> {
        self.answered.get(&lease).or_else(|| self.previously_answered.get(&lease)).copied()
    }

    /// Policy version that a live lease requires.
    pub(crate) fn version(&self, lease: u64) -> Option<u64> {
        self.leases.get(&lease).map(|held| self.entries[held.entry].version)
    }

    /// Whether a live lease belongs to a step after the current phase.
    pub(crate) fn is_ahead(&self, lease: u64) -> bool {
        self.leases.get(&lease).is_some_and(|held| held.entry >= self.phase_len)
    }

    /// Removes a live lease's deadline while its group is being checked, so that the task is not reassigned.
    /// Returns false if the lease has ended.
    pub(crate) fn hold(&mut self, holder: &str, lease: u64) -> bool {
        let Some(held) = self.leases.get_mut(&lease) else { return false };
        if held.holder != holder {
            return false;
        }
        held.deadline = Seconds::INFINITY;
        true
    }

    /// Decides whether to accept an answer. If it is accepted, the caller follows with `close_task` or `fail`.
    pub(crate) fn check_lease(&self, holder: &str, lease: u64, fence: u64) -> Admission {
        if let Some(task) = self.answered_task(lease) {
            let recording = self.entry(task).is_some_and(|entry| entry.state == TaskState::Recording);
            return Admission::Duplicate { durable: !recording };
        }
        let Some(held) = self.leases.get(&lease) else {
            return Admission::StaleFence(format!("lease {lease} has ended; its prompt was given to another worker"));
        };
        if held.fence != fence || held.holder != holder {
            return Admission::StaleFence(format!(
                "lease {lease} belongs to {} under fence {}",
                held.holder, held.fence
            ));
        }
        Admission::Record
    }

    /// Marks the lease's answer as being recorded. Also ends and returns the other lease on the task, if any.
    pub(crate) fn close_task(&mut self, lease: u64) -> Option<(u64, Lease)> {
        let entry = self.end_answered(lease)?.entry;
        let other = match self.entries[entry].state {
            TaskState::Leased(other, _) => self.end_answered(other).map(|held| (other, held)),
            _ => None,
        };
        self.pending.remove(&entry);
        self.entries[entry].state = TaskState::Recording;
        other
    }

    /// Records a failure. Returns all failure reasons if the task is given up (then call `close_task`); otherwise ends
    /// the lease. The worker may be at fault rather than the prompt, so a second worker must have failed too, unless
    /// `one_worker_suffices`.
    pub(crate) fn fail(&mut self, lease: u64, reason: &str, one_worker_suffices: bool) -> Option<Vec<String>> {
        let held = self.leases.get(&lease)?;
        let failures = &mut self.entries[held.entry].failures;
        failures.push(FailedAttempt { worker: held.holder.clone(), reason: reason.to_owned() });

        let another_failed = failures.iter().any(|failure| failure.worker != held.holder);
        if failures.len() >= FAILURES_TO_QUARANTINE && (one_worker_suffices || another_failed) {
            return Some(failures.iter().map(|failure| failure.reason.clone()).collect());
        }
        self.end_answered(lease);
        None
    }

    /// Ends an answered lease, and remembers it.
    fn end_answered(&mut self, lease: u64) -> Option<Lease> {
        let ended = self.release(lease)?;
        self.answered.insert(lease, self.entries[ended.entry].task);
        Some(ended)
    }

    /// Ends a lease. Its task becomes pending unless another worker also holds a lease on it.
    pub(crate) fn release(&mut self, id: u64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        let entry = &mut self.entries[lease.entry];
        if let TaskState::Leased(first, Some(second)) = entry.state {
            let remaining = if first == id { second } else { first };
            entry.state = TaskState::Leased(remaining, None);
            self.hedged_count -= 1;
        } else {
            entry.state = TaskState::Pending;
            self.pending.insert(lease.entry);
        }
        Some(lease)
    }

    /// Revokes the leases that `should_end` selects. Returns the id and holder of each, in the order of their ids.
    pub(crate) fn revoke(&mut self, should_end: impl Fn(u64, &Lease) -> bool) -> Vec<(u64, String)> {
        let selected = self.leases.iter().filter(|(id, lease)| should_end(**id, lease));
        let mut ids: Vec<u64> = selected.map(|(id, _)| *id).collect();
        ids.sort_unstable();

        let mut revoked = Vec::new();
        for id in ids {
            if let Some(lease) = self.release(id) {
                revoked.push((id, lease.holder));
            }
        }
        revoked
    }

    /// Extends every lease by `seconds`, which are not counted in its holder's measured speed.
    pub(crate) fn extend(&mut self, seconds: Seconds) {
        for lease in self.leases.values_mut() {
            lease.granted_at += seconds;
            lease.deadline += seconds;
        }
    }

    /// Live leases of a holder.
    #[cfg(test)]
    pub(crate) fn held_by<'a>(&'a self, holder: &'a str) -> impl Iterator<Item = u64> + 'a {
        self.leases.iter().filter(move |(_, held)| held.holder == holder).map(|(id, _)| *id)
    }

    /// How many live leases each holder has.
    pub(crate) fn count_leases_by_holder(&self) -> HashMap<&str, usize> {
        let mut counts = HashMap::new();
        for lease in self.leases.values() {
            *counts.entry(lease.holder.as_str()).or_default() += 1;
        }
        counts
    }

    /// Ids of all lease holders, sorted.
    pub(crate) fn holders(&self) -> BTreeSet<String> {
        self.leases.values().map(|held| held.holder.clone()).collect()
    }
}
