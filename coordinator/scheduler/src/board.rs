//! The tasks of the current phase, those that may be done ahead of it, and the leases on them, at most two a task, of different workers. Fences rise with every grant, over restarts too; an answer
//! counts under the fence of its own live lease alone (INV-5), and the first one ends the other lease (INV-1).

use super::Seconds;
use super::lease::{Admission, Grant, Lease, Task};
use super::phase::FAILURES_TO_QUARANTINE;
use std::collections::{BTreeSet, HashMap, HashSet};

#[derive(Debug, Clone, Copy, PartialEq)]
enum TaskState {
    Pending,
    /// The lease, and the second one.
    Leased(u64, Option<u64>),
    /// Answered, not durable yet.
    Recording,
    Done,
}

#[derive(Debug, Clone)]
struct Entry {
    task: Task,
    /// Policy version that it asks for.
    version: u64,
    state: TaskState,
    /// (holder, reason) of each try.
    failures: Vec<(String, String)>,
    /// Workers that do not get it.
    kept_from: Vec<String>,
}

/// Tasks, leases and the memory of answered leases.
#[derive(Debug)]
pub(super) struct Board {
    /// The tasks of the phase; behind them those of later steps.
    entries: Vec<Entry>,
    /// How many belong to the phase.
    own: usize,
    index: HashMap<Task, usize>,
    pending: BTreeSet<usize>,
    leases: HashMap<u64, Lease>,
    /// Tasks with two leases.
    doubled: usize,
    /// Tasks of the phase that are not durable.
    open: usize,
    /// Leases answered in this phase and the one before, so that a repeated answer is known.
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

    /// Replaces the tasks, each with its version; the first `own` are those of the phase. Those in `done` need no lease, and what is under way goes on.
    pub(super) fn load(&mut self, tasks: Vec<(Task, u64)>, own: usize, done: &HashSet<Task>) {
        // Further tasks of a phase open no other one.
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
            let fresh = Entry { task, version, state, failures: Vec::new(), kept_from: Vec::new() };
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
        let of = |wanted: fn(TaskState) -> bool| {
            let states = self.entries.iter().map(|entry| entry.state).enumerate();
            states.filter(move |(_, state)| wanted(*state)).map(|(i, _)| i)
        };
        self.doubled = of(|state| matches!(state, TaskState::Leased(_, Some(_)))).count();
        self.pending = of(|state| state == TaskState::Pending).collect();
        self.open = of(|state| state != TaskState::Done).filter(|i| *i < own).count();
    }

    /// Tasks of the phase that are not durable yet.
    pub(super) fn open(&self) -> usize {
        self.open
    }

    /// Tasks that are not durable yet, those of later steps included.
    pub(super) fn unfinished(&self) -> usize {
        if self.own == self.entries.len() {
            return self.open;
        }
        self.entries.iter().filter(|entry| entry.state != TaskState::Done).count()
    }

    /// Whether a live lease is on a later step than the phase's.
    pub(super) fn is_ahead(&self, lease: u64) -> bool {
        self.leases.get(&lease).is_some_and(|l| l.entry >= self.own)
    }

    /// Tasks without a lease, those of later steps included.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Tasks of the phase.
    pub(super) fn len(&self) -> usize {
        self.own
    }

    /// Tasks of the phase without a lease, and with one.
    pub(super) fn of_phase(&self) -> (usize, usize) {
        if self.own == self.entries.len() {
            return (self.pending.len(), self.leases.len() - self.doubled);
        }
        let leased = |entry: &&Entry| matches!(entry.state, TaskState::Leased(..));
        (self.pending.range(..self.own).count(), self.entries.iter().take(self.own).filter(leased).count())
    }

    /// Up to `most` pending tasks in canonical order whose version is `there`. One that the holder could not answer is left to another; if there is none, it
    /// comes last.
    pub(super) fn free(&self, holder: &str, most: usize, alone: bool, there: impl Fn(u64) -> bool) -> Vec<usize> {
        let ready = || self.pending.iter().copied().filter(|&i| there(self.entries[i].version));
        let fresh = ready().filter(|&i| !self.tried(i, holder));
        let again = ready().filter(|&i| alone && self.tried(i, holder));
        fresh.chain(again).take(most).collect()
    }

    /// A task, and the version that it is sampled by.
    pub(super) fn asked(&self, entry: usize) -> (Task, u64) {
        (self.entries[entry].task, self.entries[entry].version)
    }

    fn tried(&self, entry: usize, holder: &str) -> bool {
        let entry = &self.entries[entry];
        entry.failures.iter().map(|(by, _)| by).chain(&entry.kept_from).any(|by| by == holder)
    }

    /// The only leases of their tasks, if `holder` may have the second one.
    pub(super) fn single<'a>(&'a self, holder: &'a str) -> impl Iterator<Item = (u64, &'a Lease)> {
        let single = |l: &Lease| matches!(self.entries[l.entry].state, TaskState::Leased(_, None));
        // Nobody waits for later steps yet.
        let waited = |l: &Lease| l.entry < self.own && l.deadline.is_finite();
        let free = move |l: &Lease| single(l) && waited(l) && l.holder != holder && !self.tried(l.entry, holder);
        self.leases.iter().filter(move |(_, l)| free(l)).map(|(id, l)| (*id, l))
    }

    /// Leases tasks that are pending, or have one lease.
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
            let (lease, fence) = (self.next_lease, self.next_fence);
            self.next_lease += 1;
            self.next_fence += 1;
            let entry = &mut self.entries[i];
            entry.state = match entry.state {
                TaskState::Leased(first, _) => TaskState::Leased(first, Some(lease)),
                _ => TaskState::Leased(lease, None),
            };
            self.doubled += usize::from(matches!(entry.state, TaskState::Leased(_, Some(_))));
            let (holder, deadline) = (holder.to_owned(), now + seconds);
            let held = Lease { entry: i, fence, holder, deadline, granted: now, together };
            self.leases.insert(lease, held);
            Grant { lease, fence, task: entry.task, version: entry.version, seconds }
        };
        entries.iter().map(grant).collect()
    }

    /// The group of a live lease has come and is looked at: the lease is not overdue, and nobody else gets its task. False if it has ended.
    pub(super) fn hold(&mut self, holder: &str, lease: u64) -> bool {
        let held = self.leases.get_mut(&lease).filter(|l| l.holder == holder);
        held.map(|l| l.deadline = Seconds::INFINITY).is_some()
    }

    /// The work of a live or answered lease.
    pub(super) fn task_of(&self, lease: u64) -> Option<Task> {
        let live = self.leases.get(&lease).map(|l| self.entries[l.entry].task);
        live.or_else(|| self.answered.iter().find_map(|a| a.get(&lease).copied()))
    }

    /// Policy version that a live lease asks for.
    pub(super) fn version(&self, lease: u64) -> Option<u64> {
        self.leases.get(&lease).map(|l| self.entries[l.entry].version)
    }

    /// A live lease.
    pub(super) fn lease(&self, id: u64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Judges an answer. If it counts, `settle` or `fail` says what becomes of the task.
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

    /// The answer under this lease is being made durable. Returns the other lease on the task, which ends with it.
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

    /// Ends a lease; its task is pending unless another worker is at it.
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

    /// Books a failure. The task is given up for the reasons returned (then `settle` it), or the lease ends. A worker may be what is wrong, not the prompt:
    /// unless it is alone, another one must have failed too.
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

    /// Leaves a task to workers other than these, unless the asking one is alone.
    pub(super) fn keep_from(&mut self, task: Task, ids: &[String]) {
        let entry = self.index.get(&task).and_then(|&i| self.entries.get_mut(i));
        entry.into_iter().for_each(|entry| entry.kept_from = ids.to_vec());
    }

    /// Whether `id` has reported that it cannot answer a task.
    pub(super) fn failed(&self, task: Task, id: &str) -> bool {
        self.index.get(&task).is_some_and(|&i| self.entries[i].failures.iter().any(|(by, _)| by == id))
    }

    /// The answer is durable. False if it already was, or is of no current task.
    pub(super) fn recorded(&mut self, task: Task) -> bool {
        let Some(entry) = self.index.get(&task).and_then(|&i| self.entries.get_mut(i)) else { return false };
        if entry.state != TaskState::Recording {
            return false;
        }
        entry.state = TaskState::Done;
        self.open -= usize::from(self.index.get(&task).is_some_and(|i| *i < self.own));
        true
    }

    /// Takes back the leases for which `ended` holds; returns (lease, holder) of each.
    pub(super) fn take_back(&mut self, ended: impl Fn(u64, &str, Seconds) -> bool) -> Vec<(u64, String)> {
        let mut ids: Vec<u64> =
            self.leases.iter().filter(|(id, l)| ended(**id, &l.holder, l.deadline)).map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| Some((id, self.release(id)?.holder))).collect()
    }

    /// Gives every lease more time, which does not count against the speed of its holder.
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

    /// Everyone who holds a lease, in order.
    pub(super) fn holders(&self) -> BTreeSet<String> {
        self.leases.values().map(|l| l.holder.clone()).collect()
    }

    /// True if every task is in exactly the place its state says, and has the leases it names, of different workers.
    #[cfg(test)]
    pub(super) fn consistent(&self) -> bool {
        let open = self.entries.iter().take(self.own).filter(|t| t.state != TaskState::Done).count();
        let named = |i: usize, t: &Entry| {
            let (first, second) = match t.state {
                TaskState::Leased(first, second) => (Some(first), second),
                _ => (None, None),
            };
            let of = |id: Option<u64>| id.and_then(|id| self.leases.get(&id)).filter(|l| l.entry == i);
            let (a, b) = (of(first), of(second));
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
