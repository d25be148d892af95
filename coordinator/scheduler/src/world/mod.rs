//! A simulated environment for testing the state machine: a ledger, workers that answer at any time, and learner ranks
//! that join and leave. It asserts the invariants after every operation.

mod learner;

use super::fixtures::{RANKS, terms};
use super::*;
use quorum_core::TaskKind;
use quorum_proto::v1::Role;
use std::collections::{BTreeMap, HashMap, HashSet};

pub(super) const WORKERS: [&str; 3] = ["w0", "w1", "w2"];

/// An event in a simulated run. A worker's events name it by its index in `WORKERS`, and a lease by its age.
#[derive(Debug, Clone)]
pub(super) enum Op {
    Join(usize),
    Beat(usize),
    Leave(usize),
    Grant(usize, u32),
    /// Any worker submits any lease that was ever granted.
    Submit(usize, usize),
    Fail(usize, usize),
    /// The coordinator rejects an answer as invalid.
    Reject(usize, usize),
    /// The learner rejects a durable group as invalid.
    SendBack(u32),
    /// The oldest write becomes durable.
    Durable,
    Tick(f64),
    /// The argument selects a rank, here and below.
    LearnerJoin(usize),
    LearnerMeet(usize),
    LearnerStep,
    LearnerLeave(usize),
    /// Another process claims a rank.
    Intruder(usize),
    Crash,
}

/// The fixture's terms, with a teacher and with sampling ahead of training.
fn terms_with_teacher(ranks: usize, max_lag: u64) -> Terms {
    Terms { ranks: ranks as u32, max_lag, teacher_questions: BTreeMap::from([(0, 3), (2, 1)]), ..terms() }
}

/// The state machine, a ledger of durable results, and every lease granted so far.
pub(super) struct World {
    state: RunState,
    now: f64,
    epoch: u64,
    grants: Vec<(usize, Grant)>,
    /// Answers being written to the ledger.
    writing: Vec<Task>,
    /// The ledger's write count for each task. A quarantine counts as an answer.
    pub(super) durable: HashMap<Task, u32>,
    pub(super) digests: BTreeMap<u64, String>,
    committed: u64,
    /// The version that each rank holds; `None` if the rank believes it is not joined.
    learners: Vec<Option<u64>>,
    highest_fence: u64,
    /// The outcome of each submission, one letter each.
    outcomes: String,
}

impl World {
    pub(super) fn new(ranks: usize, max_lag: u64) -> Self {
        let recovered = Recovered { epoch: 1, ..Recovered::default() };
        Self {
            state: RunState::new(terms_with_teacher(ranks, max_lag), recovered),
            now: 0.0,
            epoch: 1,
            grants: Vec::new(),
            writing: Vec::new(),
            durable: HashMap::new(),
            digests: BTreeMap::new(),
            committed: 0,
            learners: vec![None; ranks],
            highest_fence: 0,
            outcomes: String::new(),
        }
    }

    pub(super) fn apply(&mut self, op: &Op) {
        let committed = self.state.committed();
        let served = self.state.served();
        let generation = self.state.generation();
        match *op {
            Op::Join(worker) => {
                self.state.join(self.now, WORKERS[worker], Member::new(Role::RolloutWorker, self.now)).unwrap();
            }
            Op::Beat(worker) => drop(self.state.heartbeat(self.now, WORKERS[worker], 0, 0.0, 0)),
            Op::Leave(worker) => drop(self.state.remove(self.now, WORKERS[worker])),
            Op::Grant(worker, capacity) => self.grant(worker, capacity),
            Op::Submit(worker, age) => self.submit(worker, age),
            Op::Fail(worker, age) => self.fail(worker, age),
            Op::Reject(worker, age) => self.reject(worker, age),
            Op::SendBack(prompt_index) => self.send_back(prompt_index),
            Op::Durable => self.finish_oldest_write(),
            Op::Tick(seconds) => {
                self.now += seconds;
                self.tick();
            }
            Op::LearnerJoin(rank) => self.join_rank(rank % self.learners.len()),
            Op::LearnerMeet(rank) => self.request_group(rank % self.learners.len()),
            Op::LearnerStep => self.run_learner_step(),
            Op::LearnerLeave(rank) => self.remove_rank(rank % self.learners.len()),
            Op::Intruder(rank) => self.claim_held_rank(rank % self.learners.len()),
            Op::Crash => return self.crash(),
        }

        // INV-4: nothing decreases within an epoch.
        assert!(self.state.committed() >= committed && self.state.served() >= served);
        assert!(self.state.generation() >= generation);
        assert!(self.state.board.is_consistent());
        if self.learners.len() > 1 && self.state.group_formed() && self.committed < terms().steps {
            assert_eq!(self.state.members.learners().count(), self.learners.len(), "a formed group is whole");
        }
    }

    fn grant(&mut self, worker: usize, capacity: u32) {
        let Ok(grants) = self.state.grant(self.now, WORKERS[worker], capacity) else { return };
        for grant in grants {
            assert!(grant.fence > self.highest_fence, "fences rise, over restarts too");
            self.highest_fence = grant.fence;
            // INV-3: the version that samples a step is fixed in advance.
            let lag = if grant.task.purpose.is_of_step() { self.state.terms().max_lag } else { 0 };
            assert_eq!(grant.version, grant.task.step.saturating_sub(lag));
            assert!((self.committed..=self.committed + lag).contains(&grant.task.step));
            assert!(!self.durable.contains_key(&grant.task), "what is durable is not leased again");
            self.grants.push((worker, grant));
        }
    }

    /// A worker submits an answer for a lease that may belong to another worker.
    fn submit(&mut self, worker: usize, age: usize) {
        let Some(&(holder, grant)) = self.recent_grant(age) else { return };
        let counts = self.state.counts();
        let answer = self.state.submit(self.now, WORKERS[worker], grant.lease, grant.fence, grant.version);
        self.outcomes.push(match &answer {
            Ok(Admission::Record) => 'r',
            Ok(Admission::Duplicate { durable: true }) => 'd',
            Ok(Admission::Duplicate { durable: false }) => 'w',
            Ok(_) => 's',
            Err(_) => 'e',
        });
        match answer {
            Ok(Admission::Record) => {
                assert_eq!(holder, worker);
                assert!(
                    !self.writing.contains(&grant.task) && !self.durable.contains_key(&grant.task),
                    "INV-1: one answer a task"
                );
                self.writing.push(grant.task);
            }
            // INV-5: any other outcome changes nothing.
            Ok(_) | Err(_) => assert_eq!(self.state.counts(), counts),
        }
    }

    fn fail(&mut self, worker: usize, age: usize) {
        let Some(&(_, grant)) = self.recent_grant(age) else { return };
        let counts = self.state.counts();
        match self.state.fail(self.now, WORKERS[worker], grant.lease, grant.fence, "no image") {
            Ok(Failure::Quarantine(reasons)) => {
                assert!(reasons.len() >= 2);
                self.writing.push(grant.task);
            }
            Ok(Failure::Requeued | Failure::Barred(_)) => {}
            Ok(Failure::Ignored) | Err(_) => assert_eq!(self.state.counts(), counts),
        }
    }

    fn reject(&mut self, worker: usize, age: usize) {
        let Some(&(_, grant)) = self.recent_grant(age) else { return };
        let counts = self.state.counts();
        let durable = self.durable.contains_key(&grant.task);
        match self.state.reject(self.now, WORKERS[worker], grant.lease, grant.fence, "no group") {
            Ok(Some(_)) => {
                let (_, pending_before, leased_before, _) = counts;
                let (_, pending, leased, _) = self.state.counts();
                assert!(!durable);
                // The task stays leased if it has a second lease, and otherwise becomes pending.
                assert!(pending >= pending_before, "{pending_before} → {pending}");
                assert_eq!(pending + leased, pending_before + leased_before);
            }
            Ok(None) | Err(_) => assert_eq!(self.state.counts(), counts),
        }
    }

    fn send_back(&mut self, prompt_index: u32) {
        let phase = self.state.phase();
        let step = self.committed;
        let unusable = Unusable { worker: WORKERS[0].into(), reason: "no group".into() };
        if self.state.reopen(self.now, step, &[(prompt_index, unusable)]).is_none() {
            return assert_eq!(self.state.phase(), phase);
        }
        assert_eq!((phase, self.state.phase()), (Phase::Train { step }, Phase::Sample { step }));
        assert_eq!(self.state.counts(), (4, 1, 0, 1), "the other groups stay");
        self.durable.remove(&Task { purpose: TaskKind::Train, step, slot: prompt_index }).unwrap();
    }

    /// The worker and lease of a past grant; `age` 0 is the newest.
    fn recent_grant(&self, age: usize) -> Option<&(usize, Grant)> {
        self.grants.iter().nth_back(age)
    }

    fn finish_oldest_write(&mut self) {
        if self.writing.is_empty() {
            return;
        }
        let task = self.writing.remove(0);
        *self.durable.entry(task).or_default() += 1;
        assert_eq!(self.durable[&task], 1, "INV-1: written once");
        assert!(self.state.recorded(self.now, task));
    }

    fn tick(&mut self) {
        self.state.tick(self.now);
        let (_, _, leased, _) = self.state.counts();
        // INV-7: every holder is alive, and no lease is past its deadline.
        let held: Vec<u64> = WORKERS.iter().flat_map(|worker| self.state.holds(worker)).collect();
        let prompts: HashSet<Task> = held.iter().filter_map(|lease| self.state.task_of(*lease)).collect();
        assert!(leased <= prompts.len() && held.len() <= 2 * prompts.len(), "{held:?} on {prompts:?}");
        let overdue = self.state.board.revoke(|_, lease| lease.deadline < self.now);
        assert!(overdue.is_empty());
    }

    /// Lists each granted lease with its worker, task and duration, followed by the outcomes of submissions.
    pub(super) fn describe_grants(&self) -> String {
        let mut grants = Vec::new();
        for (worker, grant) in &self.grants {
            let Grant { task, version, seconds, .. } = grant;
            let Task { purpose, step, slot } = task;
            grants.push(format!("{}:{}{step}.{slot}@{version}+{seconds:.1}", WORKERS[*worker], purpose.name()));
        }
        format!("{} {}", grants.join(" "), self.outcomes)
    }

    /// Describes what the run waits for, and whether it times out at the limit and just after it.
    pub(super) fn describe_wait(&self) -> String {
        let Some(waiting) = self.state.waiting(self.now, &[]) else { return "nobody".to_owned() };
        let late = |more: f64| self.state.late(self.now + waiting.limit - waiting.seconds + more, &[]).is_some();
        format!("{} {:.1} {} {}", waiting.whom, waiting.seconds, u8::from(late(0.0)), u8::from(late(0.1)))
    }

    pub(super) fn groups_of(&self, step: u64) -> impl Iterator<Item = u32> + '_ {
        self.durable.keys().filter(move |task| task.purpose.trains() && task.step == step).map(|task| task.slot)
    }

    /// INV-10: only what is durable survives.
    fn crash(&mut self) {
        self.epoch += 1;
        self.writing.clear();
        let ranks = self.learners.len();
        self.learners = vec![None; ranks];
        let open = |task: &&Task| !task.purpose.trains() || task.step >= self.committed;
        let recovered = Recovered {
            digests: self.digests.clone(),
            committed: self.committed,
            done: self.durable.keys().filter(open).copied().collect(),
            epoch: self.epoch,
            clear_anchors: 0,
        };
        self.state = RunState::new(self.state.terms().clone(), recovered);
        assert_eq!(self.state.committed(), self.committed);
        assert_eq!(self.state.served(), None);
    }

    /// Runs without further faults, and asserts that the run completes.
    pub(super) fn run_to_completion(&mut self) {
        // Restart the workers, since some may be barred.
        for worker in 0..WORKERS.len() {
            self.apply(&Op::Join(worker));
        }
        for _ in 0..200 {
            if self.state.phase() == Phase::Complete {
                return;
            }
            self.now += 0.5;
            self.tick();
            for worker in 0..WORKERS.len() {
                if self.state.touch(self.now, WORKERS[worker]).is_err() {
                    self.apply(&Op::Join(worker));
                }
                self.grant(worker, 2);
            }
            for age in 0..self.grants.len().min(12) {
                let holder = self.recent_grant(age).map_or(0, |(holder, _)| *holder);
                self.submit(holder, age);
            }
            while !self.writing.is_empty() {
                self.finish_oldest_write();
            }
            for rank in 0..self.learners.len() {
                if self.learners[rank].is_none() || self.state.touch_rank(self.now, RANKS[rank]).is_err() {
                    self.join_rank(rank);
                }
            }
            for rank in 0..self.learners.len() {
                self.request_group(rank);
            }
            self.run_learner_step();
        }
        panic!("the run does not end: {:?} {:?}", self.state.phase(), self.state.counts());
    }
}
