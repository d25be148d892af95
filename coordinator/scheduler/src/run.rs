//! The run's state and transitions. Callers first check a request (`submit`, `judge_commit`), then persist it, then
//! report that (`recorded`, `commit`).

use super::Seconds;
use super::board::Board;
use super::lease::{Admission, OVERTAKEN, Unusable};
use super::meeting::Group;
use super::members::{Beat, Member, Members, Refusal};
use super::phase::{MISSED_HEARTBEATS, Phase, Recovered, Terms};
use super::speed::Cost;
use super::turns::Turns;
use quorum_core::Task;
use quorum_proto::v1::Role;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Leases and members that expired in one tick.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Expired {
    /// Number of leases past their deadline.
    pub deadline: u64,
    /// Number of leases whose holder was lost.
    pub lost: u64,
    /// Members that were lost, with their process ids (0 if not reported).
    pub members: Vec<(String, u32)>,
}

/// The outcome of a worker's failure to answer a prompt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The prompt will be retried, or another attempt is already running.
    Requeued,
    /// The prompt will be retried by other workers, and this one is barred. Holds the message to log.
    Barred(String),
    /// The prompt is given up for these reasons; make that durable, then call `recorded`.
    Quarantine(Vec<String>),
    /// The lease is not current; nothing changed.
    Ignored,
}

/// The scheduling state of one run.
#[derive(Debug)]
pub struct RunState {
    pub(super) terms: Terms,
    pub(super) phase: Phase,
    pub(super) committed: u64,
    /// Finished phases that belong to a version.
    pub(super) answered: BTreeSet<Phase>,
    /// Binding digests by version.
    pub(super) digests: BTreeMap<u64, String>,
    /// Newest version in the store.
    pub(super) served: Option<u64>,
    /// All versions in the store.
    pub(super) stored: BTreeSet<u64>,
    /// Last version the learner published.
    pub(super) offered: Option<(u64, String)>,
    pub(super) board: Board,
    pub(super) members: Members,
    pub(super) group: Group,
    pub(super) done: HashSet<Task>,
    /// Uncommitted groups that have no reward signal.
    pub(super) no_signal: HashSet<Task>,
    pub(super) progress_at: Seconds,
    pub(super) learner_gone_at: Seconds,
    pub(super) workers_gone_at: Seconds,
    /// Cost of the fastest worker that was refused work in this phase; cleared when `overdue` returns true.
    pub(super) idle: Option<Cost>,
    /// Unusable groups of tasks that are not committed.
    pub(super) invalid_groups: HashMap<Task, Vec<Unusable>>,
    /// The tasks of a sample-only run, held back during the spelling phase.
    pub(super) queued: Vec<Task>,
    /// Leases that ended without an answer, and why; drained by `take_ended`.
    pub(super) ended: Vec<(u64, &'static str)>,
    /// `Some` in a colocated run.
    pub(super) turns: Option<Turns>,
}

impl RunState {
    /// The state at a coordinator's start (time 0).
    pub fn new(terms: Terms, recovered: Recovered) -> Self {
        let mut state = Self {
            phase: Phase::Complete,
            committed: recovered.committed,
            answered: BTreeSet::new(),
            digests: recovered.digests,
            served: None,
            stored: BTreeSet::new(),
            offered: None,
            board: Board::new(recovered.epoch),
            members: Members::default(),
            group: Group::default(),
            done: recovered.done,
            no_signal: HashSet::new(),
            progress_at: 0.0,
            learner_gone_at: 0.0,
            workers_gone_at: 0.0,
            idle: None,
            invalid_groups: HashMap::new(),
            queued: Vec::new(),
            ended: Vec::new(),
            turns: None,
            terms,
        };
        state.advance(0.0);
        state
    }

    pub fn phase(&self) -> Phase {
        self.phase
    }

    pub fn committed(&self) -> u64 {
        self.committed
    }

    pub fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Newest version the store holds.
    pub fn served(&self) -> Option<u64> {
        self.served
    }

    /// The digest that the ledger records for `version`.
    pub fn digest(&self, version: u64) -> Option<&str> {
        self.digests.get(&version).map(String::as_str)
    }

    pub fn members(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.members.iter()
    }

    pub fn is_member(&self, id: &str) -> bool {
        self.members.get(id).is_some()
    }

    /// Numbers of (all, pending, leased, not durable) tasks in the phase.
    pub fn counts(&self) -> (usize, usize, usize, usize) {
        let (pending, leased) = self.board.of_phase();
        (self.board.len(), pending, leased, self.board.open())
    }

    /// Whether `version` is in the store, so that its tasks can be leased.
    pub(super) fn has(&self, version: u64) -> bool {
        self.stored.contains(&version)
    }

    /// The oldest version that sampling still needs.
    pub(super) fn needed(&self) -> u64 {
        let open = Phase::Sample { step: self.committed };
        let sampled = self.terms.tasks(open).iter().all(|task| self.done.contains(task));
        let next = self.committed + u64::from(sampled);
        let lag = if next < self.terms.steps { self.terms.max_lag } else { 0 };
        next.saturating_sub(lag).min(self.committed)
    }

    /// The oldest version that sampling still needs and the store lacks. A learner must resume at or before it.
    pub fn lacking(&self) -> Option<u64> {
        let mut absent = (self.committed.saturating_sub(self.terms.max_lag)..=self.committed).filter(|v| !self.has(*v));
        // Call `needed` lazily: this runs at every tick, and `needed` scans all tasks of the step.
        absent.find(|version| *version >= self.needed())
    }

    /// Opens the phase that follows from what is committed and evaluated; skips phases that are already done.
    pub(super) fn advance(&mut self, now: Seconds) {
        loop {
            self.phase = self.terms.phase(self.committed, &self.answered);
            let tasks = self.tasks();
            let ahead = self.terms.ahead(self.phase);
            let own = tasks.len();
            let tasks = tasks.into_iter().chain(ahead).map(|task| (task, self.terms.version(task))).collect();
            self.board.load(tasks, own, &self.done);
            self.progress_at = self.progress_at.max(now);
            self.idle = None;
            if self.board.open() > 0 || !self.close() {
                return;
            }
        }
    }

    /// Ends a phase whose tasks are all durable.
    /// Returns true if `advance` must open the next phase or add refill tasks.
    pub(super) fn close(&mut self) -> bool {
        match self.phase {
            Phase::Spell if !self.queued.is_empty() => {
                self.answer_queued();
                false
            }
            Phase::Spell | Phase::Evaluate { .. } | Phase::Teach { .. } => self.answered.insert(self.phase),
            Phase::Sample { .. } if self.tasks().len() > self.board.len() => true,
            Phase::Sample { step } => {
                self.phase = Phase::Train { step };
                false
            }
            Phase::Answer => {
                self.phase = Phase::Complete;
                false
            }
            Phase::Train { .. } | Phase::Complete => false,
        }
    }

    /// Admits a process that joins or rejoins. Each learner rank is held by at most one process.
    pub fn join(&mut self, now: Seconds, id: &str, member: Member) -> Result<(), Refusal> {
        if id.is_empty() {
            return Err(Refusal::Forbidden("caller_id is empty".into()));
        }
        let learner = member.role == Role::Learner;
        if learner {
            self.admit_rank(id, member.rank)?;
            self.progress_at = self.progress_at.max(now);
        }
        // A process that rejoins under the same id has lost its work in progress.
        self.remove(now, id);
        self.members.insert(id, member);
        if learner {
            self.rank_joined();
        } else if let Some(turns) = &mut self.turns {
            turns.wakes(id);
        }
        self.steer();
        Ok(())
    }

    /// Updates a member's last-seen time.
    pub fn touch(&mut self, now: Seconds, id: &str) -> Result<(), Refusal> {
        self.members.touch(id, now).map(|_| ())
    }

    pub fn heartbeat(&mut self, now: Seconds, id: &str, version: u64, rate: f64, total: u64) -> Result<Beat, Refusal> {
        let member = self.members.touch(id, now)?;
        member.version = version;
        member.tokens_per_second = if rate.is_finite() { rate.max(0.0) } else { 0.0 };
        member.generated_tokens = total;
        let cancelled = std::mem::take(&mut member.cancelled);
        let complete = (self.phase == Phase::Complete).then(|| "the run is complete".to_owned());
        Ok(Beat { cancelled, stop: complete })
    }

    /// Removes a member that left or whose process died. Returns the number of revoked leases.
    pub fn remove(&mut self, now: Seconds, id: &str) -> u64 {
        let Some(member) = self.members.remove(id) else { return 0 };
        self.turns.iter_mut().for_each(|turns| turns.gone(now, id));
        match member.role {
            Role::Learner => self.rank_gone(now, member.rank),
            _ if member.unfit.is_none() && self.members.count(Role::RolloutWorker) == 0 => self.workers_gone_at = now,
            _ => {}
        }
        let taken = self.board.take_back(|_, holder, _| holder == id);
        self.ended.extend(taken.iter().map(|(lease, _)| (*lease, "worker gone")));
        self.steer();
        taken.len() as u64
    }

    /// Leases that ended without an answer since the last call, and why.
    pub fn take_ended(&mut self) -> Vec<(u64, &'static str)> {
        std::mem::take(&mut self.ended)
    }

    /// The member with this process id, if any.
    pub fn member_of_pid(&self, pid: u32) -> Option<String> {
        self.members.with_pid(pid)
    }

    /// The task that a lease was granted for.
    pub fn task_of(&self, lease: u64) -> Option<Task> {
        self.board.task_of(lease)
    }

    /// Keeps a lease from expiring while a user program processes its group. Returns false if the lease has ended.
    pub fn hold(&mut self, now: Seconds, holder: &str, lease: u64) -> bool {
        let live = self.board.hold(holder, lease);
        self.progress_at = if live { now } else { self.progress_at };
        live
    }

    /// How many live leases each member holds.
    pub fn held(&self) -> HashMap<&str, usize> {
        self.board.held()
    }

    /// Live leases of `id`.
    #[cfg(test)]
    pub fn holds(&self, id: &str) -> Vec<u64> {
        let mut held: Vec<u64> = self.board.held_by(id).collect();
        held.sort_unstable();
        held
    }

    /// Decides whether to accept an answer. On `Record`, the caller must persist it and call `recorded`.
    pub fn submit(
        &mut self,
        now: Seconds,
        id: &str,
        lease: u64,
        fence: u64,
        version: u64,
    ) -> Result<Admission, Refusal> {
        self.members.touch(id, now)?;
        let ahead = self.board.is_ahead(lease);
        let admission = match (self.board.judge(id, lease, fence), self.board.version(lease)) {
            (Admission::Record, Some(required)) if required != version => {
                Admission::StaleVersion(format!("version {version} was used, the lease asks for {required}"))
            }
            (admission, _) => admission,
        };
        if admission == Admission::Record {
            // Answers for later steps do not count as progress on the current one.
            self.progress_at = if ahead { self.progress_at } else { self.progress_at.max(now) };
            if let (Some(m), Some(held)) = (self.members.get_mut(id), self.board.lease(lease)) {
                m.delivered += 1;
                m.speed.answered(held.age(now), held.together);
            }
            self.settle(now, lease);
        }
        Ok(admission)
    }

    /// Closes the lease's task to further answers, and cancels the other lease on it, if any.
    pub(super) fn settle(&mut self, now: Seconds, lease: u64) {
        let Some((other, held)) = self.board.settle(lease) else { return };
        self.ended.push((other, OVERTAKEN));
        if let Some(member) = self.members.get_mut(&held.holder) {
            member.cancelled.push(other);
            member.speed.overtaken(held.age(now), held.together);
        }
    }

    /// Handles a worker's report that it cannot answer a prompt.
    pub fn fail(&mut self, now: Seconds, id: &str, lease: u64, fence: u64, reason: &str) -> Result<Failure, Refusal> {
        self.members.touch(id, now)?;
        if self.board.judge(id, lease, fence) != Admission::Record {
            return Ok(Failure::Ignored);
        }
        self.progress_at = self.progress_at.max(now);
        let doubtful = self.doubtful(id);
        let given_up = self.board.fail(lease, reason, self.alone() && !doubtful);
        let barred = if doubtful && given_up.is_none() { self.doubt(now, id, reason) } else { None };
        self.steer();
        let Some(reasons) = given_up else { return Ok(barred.map_or(Failure::Requeued, Failure::Barred)) };
        self.settle(now, lease);
        Ok(Failure::Quarantine(reasons))
    }

    /// Marks an answer as durable, and opens the next phase if it was the last.
    /// Returns false if the task is not current.
    pub fn recorded(&mut self, now: Seconds, task: Task) -> bool {
        if !self.board.recorded(task) {
            return false;
        }
        self.done.insert(task);
        let ahead = matches!(self.phase, Phase::Train { .. });
        if self.board.open() == 0 && self.close() {
            self.advance(now);
        }
        self.progress_at = if ahead { self.progress_at } else { self.progress_at.max(now) };
        true
    }

    /// Extends all deadlines after the coordinator itself stalled for `seconds`, so that no member is blamed for it.
    pub fn forgive(&mut self, seconds: Seconds) {
        self.members.forgive(seconds);
        self.board.extend(seconds);
        for since in [&mut self.progress_at, &mut self.learner_gone_at, &mut self.workers_gone_at] {
            *since += seconds;
        }
    }

    /// Removes silent members and revokes overdue leases (INV-7).
    pub fn tick(&mut self, now: Seconds) -> Expired {
        let silence = MISSED_HEARTBEATS * self.terms.heartbeat_seconds;
        let silent = self.members.silent(now - silence);
        let members = silent.into_iter().map(|id| (self.members.get(&id).map_or(0, |m| m.pid), id));
        let members: Vec<(String, u32)> = members.map(|(pid, id)| (id, pid)).collect();
        let lost = members.iter().map(|(id, _)| self.remove(now, id)).sum();
        let overdue = self.board.take_back(|_, _, deadline| deadline < now);
        self.ended.extend(overdue.iter().map(|(lease, _)| (*lease, "expired")));
        for (lease, holder) in &overdue {
            if let Some(member) = self.members.get_mut(holder) {
                member.cancelled.push(*lease);
            }
        }
        Expired { deadline: overdue.len() as u64, lost, members }
    }
}
