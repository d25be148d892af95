//! A simulated environment for testing the state machine: a ledger, workers that answer at any time, and learner ranks
//! that join and leave. It asserts the invariants after every operation.

use super::fixtures::{ID, LEARNER, RANKS, digest, meeting, terms};
use super::*;
use quorum_core::TaskKind;
use quorum_core::anchor::Anchors;
use quorum_proto::v1::Role;
use std::collections::{BTreeMap, HashMap, HashSet};

pub(super) const WORKERS: [&str; 3] = ["w0", "w1", "w2"];

/// An event in a simulated run.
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
    Terms { ranks: ranks as u32, max_lag, lessons: BTreeMap::from([(0, 3), (2, 1)]), ..terms() }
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
        Self::anchored(ranks, max_lag, Anchors::default())
    }

    pub(super) fn anchored(ranks: usize, max_lag: u64, anchors: Anchors) -> Self {
        let recovered = Recovered { epoch: 1, ..Recovered::default() };
        Self {
            state: RunState::new(Terms { anchors, ..terms_with_teacher(ranks, max_lag) }, recovered),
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
        let before = (self.state.committed(), self.state.served());
        let generation = self.state.generation();
        match *op {
            Op::Join(w) => {
                self.state.join(self.now, WORKERS[w], Member::new(Role::RolloutWorker, self.now)).unwrap();
            }
            Op::Beat(w) => drop(self.state.heartbeat(self.now, WORKERS[w], 0, 0.0, 0)),
            Op::Leave(w) => drop(self.state.remove(self.now, WORKERS[w])),
            Op::Grant(w, n) => self.grant(w, n),
            Op::Submit(w, i) => self.submit(w, i),
            Op::Fail(w, i) => self.fail(w, i),
            Op::Reject(w, i) => self.reject(w, i),
            Op::SendBack(prompt_index) => self.send_back(prompt_index),
            Op::Durable => self.durable_one(),
            Op::Tick(dt) => {
                self.now += dt;
                self.tick();
            }
            Op::LearnerJoin(r) => self.learner_join(r % self.learners.len()),
            Op::LearnerMeet(r) => self.learner_meet(r % self.learners.len()),
            Op::LearnerStep => self.learner_step(),
            Op::LearnerLeave(r) => self.learner_leave(r % self.learners.len()),
            Op::Intruder(r) => self.intruder(r % self.learners.len()),
            Op::Crash => return self.crash(),
        }
        // INV-4: nothing decreases within an epoch.
        assert!(self.state.committed() >= before.0 && self.state.served() >= before.1);
        assert!(self.state.generation() >= generation);
        assert!(self.state.board.consistent());
        if self.learners.len() > 1 && self.state.group_formed() && self.committed < terms().steps {
            assert_eq!(self.state.members.learners().count(), self.learners.len(), "a formed group is whole");
        }
    }

    fn grant(&mut self, w: usize, n: u32) {
        let Ok(grants) = self.state.grant(self.now, WORKERS[w], n) else { return };
        for g in grants {
            assert!(g.fence > self.highest_fence, "fences rise, over restarts too");
            self.highest_fence = g.fence;
            // INV-3: the version that samples a step is fixed in advance.
            let lag = if g.task.purpose.is_of_step() { self.state.terms().max_lag } else { 0 };
            assert_eq!(g.version, g.task.step.saturating_sub(lag));
            assert!((self.committed..=self.committed + lag).contains(&g.task.step));
            assert!(!self.durable.contains_key(&g.task), "what is durable is not leased again");
            self.grants.push((w, g));
        }
    }

    /// Worker `w` submits an answer for a lease that may belong to another worker.
    fn submit(&mut self, w: usize, i: usize) {
        let Some(&(holder, g)) = self.recent(i) else { return };
        let counts = self.state.counts();
        let answer = self.state.submit(self.now, WORKERS[w], g.lease, g.fence, g.version);
        self.outcomes.push(match &answer {
            Ok(Admission::Record) => 'r',
            Ok(Admission::Duplicate { durable: true }) => 'd',
            Ok(Admission::Duplicate { durable: false }) => 'w',
            Ok(_) => 's',
            Err(_) => 'e',
        });
        match answer {
            Ok(Admission::Record) => {
                assert_eq!(holder, w);
                assert!(
                    !self.writing.contains(&g.task) && !self.durable.contains_key(&g.task),
                    "INV-1: one answer a task"
                );
                self.writing.push(g.task);
            }
            // INV-5: any other outcome changes nothing.
            Ok(_) | Err(_) => assert_eq!(self.state.counts(), counts),
        }
    }

    fn fail(&mut self, w: usize, i: usize) {
        let Some(&(_, g)) = self.recent(i) else { return };
        let counts = self.state.counts();
        match self.state.fail(self.now, WORKERS[w], g.lease, g.fence, "no image") {
            Ok(Failure::Quarantine(reasons)) => {
                assert!(reasons.len() >= 2);
                self.writing.push(g.task);
            }
            Ok(Failure::Requeued | Failure::Barred(_)) => {}
            Ok(Failure::Ignored) | Err(_) => assert_eq!(self.state.counts(), counts),
        }
    }

    fn reject(&mut self, w: usize, i: usize) {
        let Some(&(_, g)) = self.recent(i) else { return };
        let counts = self.state.counts();
        let durable = self.durable.contains_key(&g.task);
        match self.state.reject(self.now, WORKERS[w], g.lease, g.fence, "no group") {
            Ok(Some(_)) => {
                let now = self.state.counts();
                // The task stays leased if it has a second lease, and otherwise becomes pending.
                assert!(!durable && now.1 >= counts.1 && now.1 + now.2 == counts.1 + counts.2, "{counts:?} → {now:?}");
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
        let anchors = self.state.terms().anchors.of_step(step) as usize;
        assert_eq!(self.state.counts(), (4 + anchors, 1, 0, 1), "the other groups stay");
        self.durable.remove(&Task { purpose: TaskKind::Train, step, slot: prompt_index }).unwrap();
    }

    fn recent(&self, i: usize) -> Option<&(usize, Grant)> {
        self.grants.len().checked_sub(1 + i).and_then(|at| self.grants.get(at))
    }

    fn durable_one(&mut self) {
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
        let held: Vec<u64> = WORKERS.iter().flat_map(|w| self.state.holds(w)).collect();
        let prompts: HashSet<Task> = held.iter().filter_map(|lease| self.state.task_of(*lease)).collect();
        assert!(leased <= prompts.len() && held.len() <= 2 * prompts.len(), "{held:?} on {prompts:?}");
        let overdue = self.state.board.take_back(|_, _, deadline| deadline < self.now);
        assert!(overdue.is_empty());
    }

    fn learner_join(&mut self, r: usize) {
        let formed = self.state.group_formed();
        let member = Member { rank: r as u32, ..Member::new(Role::Learner, self.now) };
        self.state.join(self.now, RANKS[r], member).unwrap();
        // The rank resumes from a checkpoint, here always that of step 0 or 2.
        let reaches = self.state.lacking().is_none_or(|version| version >= 2);
        self.learners[r] = Some(if self.committed >= 2 && reaches { 2 } else { 0 });
        if formed && self.learners.len() > 1 && self.state.needs_learner() {
            assert_eq!(self.state.members.learners().count(), 1, "the others of a formed group are fenced");
        }
    }

    fn learner_meet(&mut self, r: usize) {
        let Some(version) = self.learners[r] else { return };
        let world = self.learners.len();
        match self.state.form_group(self.now, RANKS[r], meeting(r, world)) {
            Ok(Formation::Ready { members, collective_id }) => {
                assert_eq!(
                    (members, collective_id),
                    (RANKS[..world].iter().map(|s| s.to_string()).collect(), ID.into())
                );
                assert!(self.learners.iter().all(|l| *l == Some(version)), "all start alike: {:?}", self.learners);
            }
            Ok(Formation::Pending { missing }) => assert!(!missing.is_empty() && !missing.contains(&(r as u32))),
            Ok(Formation::Refused(reason)) => panic!("an honest rank is refused: {reason}"),
            Err(_) => self.learners[r] = None,
        }
    }

    fn learner_leave(&mut self, r: usize) {
        self.state.remove(self.now, RANKS[r]);
        self.learners[r] = None;
    }

    fn intruder(&mut self, r: usize) {
        let generation = self.state.generation();
        let held = self.state.members.rank(r as u32).is_some();
        let member = Member { rank: r as u32, ..Member::new(Role::Learner, self.now) };
        if held {
            assert!(matches!(self.state.join(self.now, "other", member), Err(Refusal::Forbidden(_))));
            assert_eq!(self.state.generation(), generation, "whoever is refused changes nothing");
        }
    }

    fn publish(&mut self) {
        let Some(version) = self.learners[0] else { return };
        let wrong = self.state.judge_publish(version, "other bits");
        if self.digests.contains_key(&version) {
            assert!(matches!(wrong, PublishOutcome::Diverged(_)), "INV-8: known versions keep their bits");
        }
        match self.state.judge_publish(version, &digest(version)) {
            PublishOutcome::Keep => {
                if version == 0 {
                    self.digests.insert(0, digest(0));
                }
                self.state.published(self.now, version, &digest(version));
            }
            PublishOutcome::Known => {}
            other => panic!("an honest learner is refused: {other:?}"),
        }
    }

    /// Trains the next step (a replay or the open step) if its batch is ready.
    fn learner_step(&mut self) {
        let Some(step) = self.learners[0] else { return };
        if !self.state.group_formed() && self.state.needs_learner() {
            assert!(self.state.touch_first(self.now, LEARNER).is_err(), "nobody trains alone");
            return;
        }
        for (learner, id) in self.learners.iter_mut().zip(RANKS) {
            if self.state.touch_learner(self.now, id, step).is_err() {
                *learner = None;
            }
        }
        if self.learners.iter().any(Option::is_none) {
            return;
        }
        for id in &RANKS[1..self.learners.len()] {
            assert!(self.state.touch_first(self.now, id).is_err(), "rank 0 alone speaks for all");
        }
        self.state.touch_first(self.now, LEARNER).unwrap();
        self.publish();
        let open = self.state.phase() == Phase::Train { step };
        if step >= terms().steps || !(step < self.committed || open) {
            assert_ne!(self.state.judge_commit(step, step + 1, &digest(step + 1)), CommitOutcome::Fresh);
            return;
        }
        if open {
            let indices: HashSet<u32> = self.groups_of(step).collect();
            assert_eq!(indices.len(), 4, "INV-2: a batch is whole");
        }
        self.learners.iter_mut().for_each(|l| *l = Some(step + 1));
        self.publish();
        match self.state.judge_commit(step, step + 1, &digest(step + 1)) {
            CommitOutcome::Fresh => {
                assert!(open);
                self.digests.insert(step + 1, digest(step + 1));
                self.committed += 1;
                self.state.commit(self.now, step, &digest(step + 1));
            }
            CommitOutcome::Replayed => assert!(!open),
            other => panic!("an honest commit is refused: {other:?}"),
        }
        // Committing is idempotent.
        assert_eq!(self.state.judge_commit(step, step + 1, &digest(step + 1)), CommitOutcome::Replayed);
        assert_eq!(self.state.committed(), self.committed);
    }

    /// Lists each granted lease with its worker, task and duration, followed by the outcomes of submissions.
    pub(super) fn given(&self) -> String {
        let one = |(w, g): &(usize, Grant)| {
            let Task { purpose: kind, step, slot: prompt_index } = g.task;
            format!("{}:{}{}.{prompt_index}@{}+{:.1}", WORKERS[*w], kind.name(), step, g.version, g.seconds)
        };
        format!("{} {}", self.grants.iter().map(one).collect::<Vec<_>>().join(" "), self.outcomes)
    }

    /// Describes what the run waits for, and whether it times out at the limit and just after it.
    pub(super) fn waits(&self) -> String {
        let Some(w) = self.state.waiting(self.now, &[]) else { return "nobody".to_owned() };
        let late = |more: f64| self.state.late(self.now + w.limit - w.seconds + more, &[]).is_some();
        format!("{} {:.1} {} {}", w.whom, w.seconds, u8::from(late(0.0)), u8::from(late(0.1)))
    }

    pub(super) fn groups_of(&self, step: u64) -> impl Iterator<Item = u32> + '_ {
        self.durable.keys().filter(move |w| w.purpose.trains() && w.step == step).map(|w| w.slot)
    }

    /// INV-10: only what is durable survives.
    fn crash(&mut self) {
        self.epoch += 1;
        self.writing.clear();
        let ranks = self.learners.len();
        self.learners = vec![None; ranks];
        let open = |w: &&Task| !w.purpose.trains() || w.step >= self.committed;
        let recovered = Recovered {
            digests: self.digests.clone(),
            committed: self.committed,
            done: self.durable.keys().filter(open).copied().collect(),
            epoch: self.epoch,
        };
        self.state = RunState::new(self.state.terms().clone(), recovered);
        assert_eq!(self.state.committed(), self.committed);
        assert_eq!(self.state.served(), None);
    }

    /// Runs without further faults, and asserts that the run completes.
    pub(super) fn settle(&mut self) {
        // Restart the workers, since some may be barred.
        (0..WORKERS.len()).for_each(|w| self.apply(&Op::Join(w)));
        for _ in 0..200 {
            if self.state.phase() == Phase::Complete {
                return;
            }
            self.now += 0.5;
            self.tick();
            for w in 0..WORKERS.len() {
                if self.state.touch(self.now, WORKERS[w]).is_err() {
                    self.apply(&Op::Join(w));
                }
                self.grant(w, 2);
            }
            for i in 0..self.grants.len().min(12) {
                let holder = self.recent(i).map_or(0, |g| g.0);
                self.submit(holder, i);
            }
            while !self.writing.is_empty() {
                self.durable_one();
            }
            for r in 0..self.learners.len() {
                if self.learners[r].is_none() || self.state.touch_rank(self.now, RANKS[r]).is_err() {
                    self.learner_join(r);
                }
            }
            for r in 0..self.learners.len() {
                self.learner_meet(r);
            }
            self.learner_step();
        }
        panic!("the run does not end: {:?} {:?}", self.state.phase(), self.state.counts());
    }
}
