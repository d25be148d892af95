//! The tasks of the current phase, tasks that may run ahead of it, and their leases: at most two per task, held by
//! different workers. Fences rise with every grant, also across restarts. An answer counts only with its own live
//! lease's fence (INV-5), and the first ends the other lease (INV-1).

use super::Seconds;
use super::lease::{Admission, Grant, Lease};
use super::phase::FAILURES_TO_QUARANTINE;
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

#[derive(Debug, Clone)]
struct Entry {
    task: Task,
    /// Policy version that must sample the task.
    version: u64,
    state: TaskState,
    /// (holder, reason) of each failed attempt.
    failures: Vec<(String, String)>,
    /// Workers that must not get the task.
    excluded: Vec<String>,
}

/// Tasks, live leases and recently answered leases.
#[derive(Debug)]
pub(super) struct Board {
    /// The tasks of the current phase, followed by those of later steps.
    entries: Vec<Entry>,
    /// Number of entries that belong to the current phase.
    own: usize,
    index: HashMap<Task, usize>,
    pending: BTreeSet<usize>,
    leases: HashMap<u64, Lease>,
    /// Number of tasks with two leases.
    doubled: usize,
    /// Number of tasks of the phase that are not durable yet.
    open: usize,
    /// Leases answered in this phase and the previous one, to detect duplicate submissions.
    answered: [HashMap<u64, Task>; 2],
    next_lease: u64,
    next_fence: u64,
}

impl Board {
    /// Lease ids and fences of a later epoch are higher than all of an earlier one.
    pub(super) fn new(epoch: u64) -> Self {
        let base = epoch << 40;
        Self {
            entries: Vec::new(),
            own: 0,
            index: HashMap::new(),
            pending: BTreeSet::new(),
            leases: HashMap::new(),
            doubled: 0,
            open: 0,
            answered: [HashMap::new(), HashMap::new()],
            next_lease: base + 1,
            next_fence: base + 1,
        }
    }

    /// Replaces the (task, version) list; the first `own` belong to the phase.
    /// Tasks in `done` need no lease, and tasks in progress keep their state.
    pub(super) fn load(&mut self, tasks: Vec<(Task, u64)>, own: usize, done: &HashSet<Task>) {
        // Adding refill tasks to a phase does not start a new phase.
        if tasks.first().map(|(task, _)| task) != self.entries.first().map(|entry| &entry.task) {
            self.answered[1] = std::mem::take(&mut self.answered[0]);
        }
        let leases = std::mem::take(&mut self.leases).into_iter();
        let leases: Vec<(u64, Task, Lease)> = leases.map(|(id, l)| (id, self.entries[l.entry].task, l)).collect();
        let open = |entry: &Entry| entry.state != TaskState::Done;
        let mut before: HashMap<Task, Entry> =
            self.entries.drain(..).filter(open).map(|entry| (entry.task, entry)).collect();
        let entry = |(task, version)| {
            let state = if done.contains(&task) { TaskState::Done } else { TaskState::Pending };
            let fresh = Entry { task, version, state, failures: Vec::new(), excluded: Vec::new() };
            before.remove(&task).filter(|_| state == TaskState::Pending).unwrap_or(fresh)
        };
        self.entries = tasks.into_iter().map(entry).collect();
        self.own = own;
        self.index = self.entries.iter().enumerate().map(|(i, t)| (t.task, i)).collect();
        let stays = |(id, task, lease): (u64, Task, Lease)| {
            let entry = *self.index.get(&task)?;
            matches!(self.entries[entry].state, TaskState::Leased(..)).then_some((id, Lease { entry, ..lease }))
        };
        self.leases = leases.into_iter().filter_map(stays).collect();
        let of = |is_match: fn(TaskState) -> bool| {
            let states = self.entries.iter().map(|entry| entry.state).enumerate();
            states.filter(move |(_, state)| is_match(*state)).map(|(i, _)| i)
        };
        self.doubled = of(|state| matches!(state, TaskState::Leased(_, Some(_)))).count();
        self.pending = of(|state| state == TaskState::Pending).collect();
        self.open = of(|state| state != TaskState::Done).filter(|i| *i < own).count();
    }

    /// Number of tasks of the phase that are not durable yet.
    pub(super) fn open(&self) -> usize {
        self.open
    }

    /// Number of tasks that are not durable yet, including those of later steps.
    pub(super) fn unfinished(&self) -> usize {
        if self.own == self.entries.len() {
            return self.open;
        }
        self.entries.iter().filter(|entry| entry.state != TaskState::Done).count()
    }

    /// Whether a live lease belongs to a step after the current phase.
    pub(super) fn is_ahead(&self, lease: u64) -> bool {
        self.leases.get(&lease).is_some_and(|l| l.entry >= self.own)
    }

    /// Number of tasks waiting for a lease, including those of later steps.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Number of tasks in the phase.
    pub(super) fn len(&self) -> usize {
        self.own
    }

    /// Numbers of (pending, leased) tasks in the phase.
    pub(super) fn of_phase(&self) -> (usize, usize) {
        if self.own == self.entries.len() {
            return (self.pending.len(), self.leases.len() - self.doubled);
        }
        let leased = |entry: &&Entry| matches!(entry.state, TaskState::Leased(..));
        (self.pending.range(..self.own).count(), self.entries.iter().take(self.own).filter(leased).count())
    }

    /// Returns up to `most` pending tasks whose version is available (`there`), in canonical order.
    /// Tasks that `holder` has failed are left to other workers; if `holder` is `alone`, they come last.
    pub(super) fn free(&self, holder: &str, most: usize, alone: bool, there: impl Fn(u64) -> bool) -> Vec<usize> {
        let ready = || self.pending.iter().copied().filter(|&i| there(self.entries[i].version));
        let fresh = ready().filter(|&i| !self.tried(i, holder));
        let again = ready().filter(|&i| alone && self.tried(i, holder));
        fresh.chain(again).take(most).collect()
    }

    /// Returns an entry's task and the policy version that must sample it.
    pub(super) fn task_and_version(&self, entry: usize) -> (Task, u64) {
        (self.entries[entry].task, self.entries[entry].version)
    }

    fn tried(&self, entry: usize, holder: &str) -> bool {
        let entry = &self.entries[entry];
        entry.failures.iter().map(|(by, _)| by).chain(&entry.excluded).any(|by| by == holder)
    }

    /// Returns the leases whose task has no second lease yet and on which `holder` may get one.
    pub(super) fn single<'a>(&'a self, holder: &'a str) -> impl Iterator<Item = (u64, &'a Lease)> {
        let single = |l: &Lease| matches!(self.entries[l.entry].state, TaskState::Leased(_, None));
        // Tasks of later steps block nothing yet.
        let waited = |l: &Lease| l.entry < self.own && l.deadline.is_finite();
        let free = move |l: &Lease| single(l) && waited(l) && l.holder != holder && !self.tried(l.entry, holder);
        self.leases.iter().filter(move |(_, l)| free(l)).map(|(id, l)| (*id, l))
    }

    /// Leases the given entries, each of which is pending or has one lease.
    pub(super) fn grant(
        &mut self,
        now: Seconds,
        holder: &str,
        entries: &[usize],
        together: usize,
        seconds: f64,
    ) -> Vec<Grant> {
        let grant = |&i: &usize| {
            self.pending.remove(&i);
            let lease = self.next_lease;
            let fence = self.next_fence;
            self.next_lease += 1;
            self.next_fence += 1;
            let entry = &mut self.entries[i];
            entry.state = match entry.state {
                TaskState::Leased(first, _) => TaskState::Leased(first, Some(lease)),
                _ => TaskState::Leased(lease, None),
            };
            self.doubled += usize::from(matches!(entry.state, TaskState::Leased(_, Some(_))));
            let holder = holder.to_owned();
            let deadline = now + seconds;
            let held = Lease { entry: i, fence, holder, deadline, granted: now, together };
            self.leases.insert(lease, held);
            Grant { lease, fence, task: entry.task, version: entry.version, seconds }
        };
        entries.iter().map(grant).collect()
    }

    /// Removes a live lease's deadline while its group is being checked, so that the task is not reassigned.
    /// Returns false if the lease has ended.
    pub(super) fn hold(&mut self, holder: &str, lease: u64) -> bool {
        let held = self.leases.get_mut(&lease).filter(|l| l.holder == holder);
        held.map(|l| l.deadline = Seconds::INFINITY).is_some()
    }

    /// The task of a live or answered lease.
    pub(super) fn task_of(&self, lease: u64) -> Option<Task> {
        let live = self.leases.get(&lease).map(|l| self.entries[l.entry].task);
        live.or_else(|| self.answered.iter().find_map(|a| a.get(&lease).copied()))
    }

    /// Policy version that a live lease requires.
    pub(super) fn version(&self, lease: u64) -> Option<u64> {
        self.leases.get(&lease).map(|l| self.entries[l.entry].version)
    }

    pub(super) fn lease(&self, id: u64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Decides whether to accept an answer. If it is accepted, the caller follows with `settle` or `fail`.
    pub(super) fn judge(&self, holder: &str, lease: u64, fence: u64) -> Admission {
        if let Some(task) = self.answered.iter().find_map(|a| a.get(&lease)) {
            let recording = self.index.get(task).is_some_and(|&i| self.entries[i].state == TaskState::Recording);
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
    pub(super) fn settle(&mut self, lease: u64) -> Option<(u64, Lease)> {
        let entry = self.end(lease)?.entry;
        let other = match self.entries[entry].state {
            TaskState::Leased(other, _) => self.end(other).map(|l| (other, l)),
            _ => None,
        };
        self.pending.remove(&entry);
        self.entries[entry].state = TaskState::Recording;
        other
    }

    /// Ends an answered lease, and remembers it.
    fn end(&mut self, lease: u64) -> Option<Lease> {
        let ended = self.release(lease)?;
        self.answered[0].insert(lease, self.entries[ended.entry].task);
        Some(ended)
    }

    /// Ends a lease. Its task becomes pending unless another worker also holds a lease on it.
    pub(super) fn release(&mut self, id: u64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        let entry = &mut self.entries[lease.entry];
        if let TaskState::Leased(first, Some(second)) = entry.state {
            entry.state = TaskState::Leased(if first == id { second } else { first }, None);
            self.doubled -= 1;
        } else {
            entry.state = TaskState::Pending;
            self.pending.insert(lease.entry);
        }
        Some(lease)
    }

    /// Records a failure. Returns all failure reasons if the task is given up (then call `settle`); otherwise ends the
    /// lease. The worker may be at fault rather than the prompt, so unless it is `alone`, a second worker must have
    /// failed too.
    pub(super) fn fail(&mut self, lease: u64, reason: &str, alone: bool) -> Option<Vec<String>> {
        let held = self.leases.get(&lease)?;
        let failures = &mut self.entries[held.entry].failures;
        failures.push((held.holder.clone(), reason.to_owned()));
        let by_another = failures.iter().any(|(by, _)| *by != held.holder);
        if failures.len() >= FAILURES_TO_QUARANTINE && (alone || by_another) {
            return Some(failures.iter().map(|(_, reason)| reason.clone()).collect());
        }
        self.end(lease);
        None
    }

    /// Excludes the workers `ids` from a task, unless the requesting worker is the only one.
    pub(super) fn exclude(&mut self, task: Task, ids: &[String]) {
        let entry = self.index.get(&task).and_then(|&i| self.entries.get_mut(i));
        entry.into_iter().for_each(|entry| entry.excluded = ids.to_vec());
    }

    /// Whether `id` has reported that it cannot answer a task.
    pub(super) fn failed(&self, task: Task, id: &str) -> bool {
        self.index.get(&task).is_some_and(|&i| self.entries[i].failures.iter().any(|(by, _)| by == id))
    }

    /// Marks a task's answer as durable. Returns false if it already was, or if the task is not current.
    pub(super) fn recorded(&mut self, task: Task) -> bool {
        let Some(entry) = self.index.get(&task).and_then(|&i| self.entries.get_mut(i)) else { return false };
        if entry.state != TaskState::Recording {
            return false;
        }
        entry.state = TaskState::Done;
        self.open -= usize::from(self.index.get(&task).is_some_and(|i| *i < self.own));
        true
    }

    /// Revokes the leases for which `ended` holds; returns (lease, holder) of each.
    pub(super) fn take_back(&mut self, ended: impl Fn(u64, &str, Seconds) -> bool) -> Vec<(u64, String)> {
        let mut ids: Vec<u64> =
            self.leases.iter().filter(|(id, l)| ended(**id, &l.holder, l.deadline)).map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| Some((id, self.release(id)?.holder))).collect()
    }

    /// Extends every lease by `seconds`, which are not counted in its holder's measured speed.
    pub(super) fn extend(&mut self, seconds: Seconds) {
        self.leases.values_mut().for_each(|l| (l.granted, l.deadline) = (l.granted + seconds, l.deadline + seconds));
    }

    /// Live leases of a holder.
    #[cfg(test)]
    pub(super) fn held_by<'a>(&'a self, holder: &'a str) -> impl Iterator<Item = u64> + 'a {
        self.leases.iter().filter(move |(_, l)| l.holder == holder).map(|(id, _)| *id)
    }

    /// How many live leases each holder has.
    pub(super) fn held(&self) -> HashMap<&str, usize> {
        self.leases.values().fold(HashMap::new(), |mut held, lease| {
            *held.entry(lease.holder.as_str()).or_default() += 1;
            held
        })
    }

    /// Ids of all lease holders, sorted.
    pub(super) fn holders(&self) -> BTreeSet<String> {
        self.leases.values().map(|l| l.holder.clone()).collect()
    }

    /// Whether `open`, `pending` and `leases` match the task states, and no worker holds both leases of a task.
    #[cfg(test)]
    pub(super) fn consistent(&self) -> bool {
        let open = self.entries.iter().take(self.own).filter(|t| t.state != TaskState::Done).count();
        let named = |i: usize, t: &Entry| {
            let (first, second) = match t.state {
                TaskState::Leased(first, second) => (Some(first), second),
                _ => (None, None),
            };
            let of = |id: Option<u64>| id.and_then(|id| self.leases.get(&id)).filter(|l| l.entry == i);
            let a = of(first);
            let b = of(second);
            (a.is_some(), b.is_some()) == (first.is_some(), second.is_some())
                && a.zip(b).is_none_or(|(a, b)| a.holder != b.holder)
                && usize::from(a.is_some()) + usize::from(b.is_some())
                    == self.leases.values().filter(|l| l.entry == i).count()
        };
        open == self.open
            && self
                .entries
                .iter()
                .enumerate()
                .all(|(i, t)| named(i, t) && self.pending.contains(&i) == (t.state == TaskState::Pending))
    }
}
