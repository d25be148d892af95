//! The tasks of the current phase, tasks that may run ahead of it, and their leases: at most two per task, held by
//! different workers. Fences rise with every grant, also across restarts. An answer counts only with its own live
//! lease's fence (INV-5), and the first ends the other lease (INV-1).

mod leases;

use super::lease::Lease;
use quorum_core::Task;
use std::collections::{BTreeSet, HashMap, HashSet};

#[derive(Debug, Clone, Copy, PartialEq)]
enum TaskState {
    Pending,
    /// The first lease, and the second (hedged) lease if there is one.
    Leased(u64, Option<u64>),
    /// Answered, not durable yet.
    Recording,
    Done,
}

/// A worker's report that it cannot answer a task.
#[derive(Debug, Clone)]
struct FailedAttempt {
    worker: String,
    reason: String,
}

/// A task and how far it has come.
#[derive(Debug, Clone)]
struct Entry {
    task: Task,
    /// Policy version that must sample the task.
    version: u64,
    state: TaskState,
    failures: Vec<FailedAttempt>,
    /// Workers that must not get the task.
    excluded: Vec<String>,
}

impl Entry {
    fn new(task: Task, version: u64, state: TaskState) -> Self {
        Self { task, version, state, failures: Vec::new(), excluded: Vec::new() }
    }

    fn is_done(&self) -> bool {
        self.state == TaskState::Done
    }

    fn is_leased(&self) -> bool {
        matches!(self.state, TaskState::Leased(..))
    }

    fn is_hedged(&self) -> bool {
        matches!(self.state, TaskState::Leased(_, Some(_)))
    }

    fn was_failed_by(&self, worker: &str) -> bool {
        self.failures.iter().any(|failure| failure.worker == worker)
    }

    /// Whether the worker has failed the task, or is excluded from it for an invalid answer.
    fn was_tried_by(&self, worker: &str) -> bool {
        self.was_failed_by(worker) || self.excluded.iter().any(|excluded| excluded == worker)
    }
}

/// Tasks, live leases and recently answered leases.
#[derive(Debug)]
pub(super) struct Board {
    /// The tasks of the current phase, followed by those of later steps.
    entries: Vec<Entry>,
    /// Number of entries that belong to the current phase.
    phase_len: usize,
    /// Each task's index in `entries`.
    index: HashMap<Task, usize>,
    /// Indices of the entries that wait for a lease.
    pending: BTreeSet<usize>,
    /// Live leases by id.
    leases: HashMap<u64, Lease>,
    /// Number of tasks with two leases.
    hedged_count: usize,
    /// Number of tasks of the phase that are not durable yet.
    open_count: usize,
    /// Leases answered in this phase, to detect duplicate submissions.
    answered: HashMap<u64, Task>,
    /// Leases answered in the previous phase, whose duplicates may still arrive.
    previously_answered: HashMap<u64, Task>,
    next_lease: u64,
    next_fence: u64,
}

impl Board {
    /// Lease ids and fences of a later epoch are higher than all of an earlier one.
    pub(super) fn new(epoch: u64) -> Self {
        let base = epoch << 40;
        Self {
            entries: Vec::new(),
            phase_len: 0,
            index: HashMap::new(),
            pending: BTreeSet::new(),
            leases: HashMap::new(),
            hedged_count: 0,
            open_count: 0,
            answered: HashMap::new(),
            previously_answered: HashMap::new(),
            next_lease: base + 1,
            next_fence: base + 1,
        }
    }

    /// Replaces the (task, version) list; the first `phase_len` belong to the phase.
    /// Tasks in `done` need no lease, and tasks in progress keep their state.
    pub(super) fn load(&mut self, tasks: Vec<(Task, u64)>, phase_len: usize, done: &HashSet<Task>) {
        // Adding refill tasks to a phase does not start a new phase.
        let starts_phase = tasks.first().map(|(task, _)| task) != self.entries.first().map(|entry| &entry.task);
        if starts_phase {
            self.previously_answered = std::mem::take(&mut self.answered);
        }

        let old_tasks: Vec<Task> = self.entries.iter().map(|entry| entry.task).collect();
        self.replace_entries(tasks, done);
        self.relink_leases(&old_tasks);

        self.phase_len = phase_len;
        self.hedged_count = self.entries.iter().filter(|entry| entry.is_hedged()).count();
        self.pending = (0..self.entries.len()).filter(|&i| self.entries[i].state == TaskState::Pending).collect();
        self.open_count = self.phase_entries().filter(|entry| !entry.is_done()).count();
    }

    /// Rebuilds `entries` and `index`. A task that is still unfinished keeps its entry.
    fn replace_entries(&mut self, tasks: Vec<(Task, u64)>, done: &HashSet<Task>) {
        let unfinished = self.entries.drain(..).filter(|entry| !entry.is_done());
        let mut unfinished: HashMap<Task, Entry> = unfinished.map(|entry| (entry.task, entry)).collect();

        self.entries = Vec::with_capacity(tasks.len());
        for (task, version) in tasks {
            let entry = if done.contains(&task) {
                Entry::new(task, version, TaskState::Done)
            } else {
                unfinished.remove(&task).unwrap_or_else(|| Entry::new(task, version, TaskState::Pending))
            };
            self.entries.push(entry);
        }
        self.index = self.entries.iter().enumerate().map(|(i, entry)| (entry.task, i)).collect();
    }

    /// Points each lease at its task's new entry, and drops the leases whose task is gone or done.
    /// `old_tasks` lists the tasks by their former index.
    fn relink_leases(&mut self, old_tasks: &[Task]) {
        for (id, lease) in std::mem::take(&mut self.leases) {
            let Some(&entry) = self.index.get(&old_tasks[lease.entry]) else { continue };
            if self.entries[entry].is_leased() {
                self.leases.insert(id, Lease { entry, ..lease });
            }
        }
    }

    fn phase_entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().take(self.phase_len)
    }

    fn entry(&self, task: Task) -> Option<&Entry> {
        self.index.get(&task).map(|&i| &self.entries[i])
    }

    /// Number of tasks of the phase that are not durable yet.
    pub(super) fn open_count(&self) -> usize {
        self.open_count
    }

    /// Number of tasks that are not durable yet, including those of later steps.
    pub(super) fn unfinished_count(&self) -> usize {
        if self.phase_len == self.entries.len() {
            return self.open_count;
        }
        self.entries.iter().filter(|entry| !entry.is_done()).count()
    }

    /// Number of tasks waiting for a lease, including those of later steps.
    pub(super) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// Number of tasks in the phase.
    pub(super) fn phase_len(&self) -> usize {
        self.phase_len
    }

    /// Numbers of (pending, leased) tasks in the phase.
    pub(super) fn count_pending_and_leased(&self) -> (usize, usize) {
        // Without tasks of later steps, the totals are the phase's and no scan is needed.
        if self.phase_len == self.entries.len() {
            return (self.pending.len(), self.leases.len() - self.hedged_count);
        }
        let pending = self.pending.range(..self.phase_len).count();
        let leased = self.phase_entries().filter(|entry| entry.is_leased()).count();
        (pending, leased)
    }

    /// Returns up to `limit` pending entries whose version is in the store, in canonical order.
    /// Tasks that `worker` has failed are left to other workers; if it is the only worker, they come last.
    pub(super) fn select_pending(
        &self,
        worker: &str,
        limit: usize,
        is_only_worker: bool,
        has_version: impl Fn(u64) -> bool,
    ) -> Vec<usize> {
        let ready = || self.pending.iter().copied().filter(|&i| has_version(self.entries[i].version));
        let untried = ready().filter(|&i| !self.entries[i].was_tried_by(worker));
        let retries = ready().filter(|&i| is_only_worker && self.entries[i].was_tried_by(worker));
        untried.chain(retries).take(limit).collect()
    }

    /// Returns an entry's task and the policy version that must sample it.
    pub(super) fn task_and_version(&self, entry: usize) -> (Task, u64) {
        (self.entries[entry].task, self.entries[entry].version)
    }

    /// Sets the workers that must not get a task. An only worker gets it nevertheless.
    pub(super) fn exclude(&mut self, task: Task, workers: Vec<String>) {
        if let Some(&index) = self.index.get(&task) {
            self.entries[index].excluded = workers;
        }
    }

    /// Whether `id` has reported that it cannot answer a task.
    pub(super) fn has_failed(&self, task: Task, id: &str) -> bool {
        self.entry(task).is_some_and(|entry| entry.was_failed_by(id))
    }

    /// Marks a task's answer as durable. Returns false if it already was, or if the task is not current.
    pub(super) fn mark_durable(&mut self, task: Task) -> bool {
        let Some(&index) = self.index.get(&task) else { return false };
        let entry = &mut self.entries[index];
        if entry.state != TaskState::Recording {
            return false;
        }
        entry.state = TaskState::Done;
        if index < self.phase_len {
            self.open_count -= 1;
        }
        true
    }

    /// Whether `open_count`, `pending` and `leases` match the task states, and no worker holds both leases of a task.
    #[cfg(test)]
    pub(super) fn is_consistent(&self) -> bool {
        let open_count = self.phase_entries().filter(|entry| !entry.is_done()).count();
        open_count == self.open_count && (0..self.entries.len()).all(|index| self.is_entry_consistent(index))
    }

    #[cfg(test)]
    fn is_entry_consistent(&self, index: usize) -> bool {
        let state = self.entries[index].state;
        let expected_ids = match state {
            TaskState::Leased(first, Some(second)) => vec![first, second],
            TaskState::Leased(first, None) => vec![first],
            _ => Vec::new(),
        };
        let mut live_ids: Vec<u64> = self.leases.keys().copied().filter(|id| self.leases[id].entry == index).collect();
        live_ids.sort_unstable();
        let holders: HashSet<&String> = live_ids.iter().map(|id| &self.leases[id].holder).collect();

        live_ids == expected_ids
            && holders.len() == live_ids.len()
            && self.pending.contains(&index) == (state == TaskState::Pending)
    }
}
