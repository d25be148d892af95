//! A run in simulated time around the real state machine of the coordinator (`quorum_scheduler`): it grants,
//! admits, records and commits; only workers, learner, network and the time they take are made up.

use super::cost::{CHUNK, Job, Machines};
use super::lengths::{Draws, Lengths};
use anyhow::{Context, ensure};
use quorum_proto::v1::Role;
use quorum_scheduler::{Admission, CommitOutcome, Grant, Member, Phase, PublishOutcome, Recovered, RunState, Terms};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// What was seen.
#[derive(Debug, Clone, Copy, serde::Serialize)]
pub struct Outcome {
    /// Simulated seconds of a step, mean.
    pub step_seconds: f64,
    /// Share of the workers' time in which they sampled.
    pub worker_busy: f64,
    pub coordinator_busy: f64,
    pub learner_busy: f64,
    /// Groups granted, accepted, and answered by a second worker as well: the first is the sum of the others, or
    /// something was lost or counted twice.
    pub granted: u64,
    pub accepted: u64,
    pub repeated: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Happens {
    /// The worker asks for leases.
    Asks(u32),
    /// The call that brought this group has passed the coordinator.
    Arrives(u32, usize),
    /// The learner has published and commits.
    Commits,
}

/// Nanoseconds, so that events have a total order.
fn at(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}

struct Sim<'a> {
    job: &'a Job,
    machines: &'a Machines,
    state: RunState,
    queue: BinaryHeap<Reverse<(u64, u64, Happens)>>,
    order: u64,
    now: f64,
    /// The coordinator is one server: busy until.
    served: f64,
    coordinator: f64,
    sampling: f64,
    learning: f64,
    grants: Vec<Grant>,
    accepted: u64,
    repeated: u64,
    waiting: Vec<u32>,
    ids: Vec<String>,
    /// When each worker holds the weights, after the version is in the coordinator.
    arrival: Vec<f64>,
    /// When each version was in the coordinator.
    published: Vec<f64>,
    /// The step that the learner is at.
    learns: Option<u64>,
    draws: Draws,
}

/// Runs `steps` steps, with sampling up to `max_lag` steps ahead of training.
pub fn run(job: &Job, machines: &Machines, lengths: Lengths, steps: u64, max_lag: u64) -> anyhow::Result<Outcome> {
    let workers = machines.workers as u32;
    let never = 1e12;
    let terms = Terms {
        steps,
        ranks: 1,
        leased_slots: job.prompts as u32,
        max_lag,
        refill: 0,
        blind: 0,
        drift: Default::default(),
        clear_anchors: 0,
        spelled: 0,
        questions: 0,
        eval_every: 0,
        teacher_questions: std::collections::BTreeMap::new(),
        lease_seconds: never,
        heartbeat_seconds: never,
        join_seconds: never,
        step_seconds: never,
    };
    let mut state = RunState::new(terms, Recovered::default());
    let ids: Vec<String> = (0..workers).map(|w| format!("worker-{w}")).collect();
    for id in &ids {
        state.join(0.0, id, Member::new(Role::RolloutWorker, 0.0)).map_err(|e| anyhow::anyhow!("{e:?}"))?;
    }
    state.join(0.0, "learner", Member::new(Role::Learner, 0.0)).map_err(|e| anyhow::anyhow!("{e:?}"))?;
    state.published(0.0, 0, "version 0");
    let mut sim = Sim {
        job,
        machines,
        state,
        queue: BinaryHeap::new(),
        order: 0,
        now: 0.0,
        served: 0.0,
        coordinator: 0.0,
        sampling: 0.0,
        learning: 0.0,
        grants: Vec::new(),
        accepted: 0,
        repeated: 0,
        waiting: (0..workers).collect(),
        arrival: arrivals(job, machines),
        ids,
        published: vec![0.0],
        learns: None,
        draws: Draws::new(lengths, workers),
    };
    sim.open();
    sim.drive(steps)?;
    let seconds = sim.now;
    Ok(Outcome {
        step_seconds: seconds / steps as f64,
        worker_busy: sim.sampling / (seconds * machines.workers),
        coordinator_busy: sim.coordinator / seconds,
        learner_busy: sim.learning / seconds,
        granted: sim.grants.len() as u64,
        accepted: sim.accepted,
        repeated: sim.repeated,
    })
}

/// Seconds from the coordinator holding a version to each worker holding it: worker w is the w-th node of a tree filled
/// level by level; a node sends every chunk to all its children before the next one.
fn arrivals(job: &Job, m: &Machines) -> Vec<f64> {
    let workers = m.workers as usize;
    let fan_out = (m.fan_out as usize).max(1);
    let chunks = (job.weight_bytes / CHUNK).ceil().max(1.0);
    let chunk = job.weight_bytes / chunks;
    // First and last chunk of each node; the coordinator is node 0 and has them all.
    let mut first = vec![0.0f64; workers + 1];
    let mut last = vec![0.0f64; workers + 1];
    for node in 1..=workers {
        let parent = (node - 1) / fan_out;
        let siblings = fan_out.min(workers - parent * fan_out) as f64;
        let position = ((node - 1) % fan_out + 1) as f64;
        first[node] = first[parent] + position * chunk / m.bandwidth;
        let own = first[node] + (chunks - 1.0) * siblings * chunk / m.bandwidth;
        last[node] = own.max(last[parent] + position * chunk / m.bandwidth);
    }
    last.split_off(1)
}

impl Sim<'_> {
    fn happens(&mut self, when: f64, what: Happens) {
        self.order += 1;
        self.queue.push(Reverse((at(when), self.order, what)));
    }

    /// The coordinator serves one call after the other; when this one is through.
    fn serve(&mut self, calls: f64) -> f64 {
        let takes = calls / self.machines.pairs;
        self.served = self.served.max(self.now) + takes;
        self.coordinator += takes;
        self.served
    }

    /// A step opens: whoever waits fetches the weights and asks.
    fn open(&mut self) {
        for w in std::mem::take(&mut self.waiting) {
            let when = self.now + self.arrival.get(w as usize).copied().unwrap_or(0.0);
            self.happens(when, Happens::Asks(w));
        }
    }

    fn drive(&mut self, steps: u64) -> anyhow::Result<()> {
        while let Some(Reverse((when, _, what))) = self.queue.pop() {
            self.now = self.now.max(when as f64 / 1e9);
            match what {
                Happens::Asks(w) => self.ask(w)?,
                Happens::Arrives(w, grant) => self.arrive(w, grant)?,
                Happens::Commits => self.commit()?,
            }
        }
        ensure!(
            self.state.committed() == steps,
            "the simulation stopped after {} of {steps} steps",
            self.state.committed()
        );
        Ok(())
    }

    fn ask(&mut self, w: u32) -> anyhow::Result<()> {
        let id = self.ids.get(w as usize).context("worker")?;
        let granted =
            self.state.grant(self.now, id, self.machines.lease as u32).map_err(|e| anyhow::anyhow!("{e:?}"))?;
        if granted.is_empty() {
            self.waiting.push(w);
            return Ok(());
        }
        // Half a pair is the lease; the groups of one lease are decoded together and submitted together.
        let leased = self.serve(0.5 * granted.len() as f64);
        // A worker that was busy when the version came fetches it now.
        let version = granted.iter().map(|grant| grant.version).max().unwrap_or_default();
        let there = self.published.get(version as usize).copied().unwrap_or_default();
        let begins = leased.max(there + self.arrival.get(w as usize).copied().unwrap_or_default());
        let takes = self.draws.seconds(self.job, self.machines, granted.len());
        self.sampling += takes;
        for grant in granted {
            self.grants.push(grant);
            let number = self.grants.len() - 1;
            self.happens(begins + takes, Happens::Arrives(w, number));
        }
        self.happens(begins + takes, Happens::Asks(w));
        Ok(())
    }

    fn arrive(&mut self, w: u32, number: usize) -> anyhow::Result<()> {
        let grant = *self.grants.get(number).context("grant")?;
        let id = self.ids.get(w as usize).context("worker")?;
        let admitted = self.state.submit(self.now, id, grant.lease, grant.fence, grant.version);
        if matches!(admitted, Ok(Admission::Duplicate { .. })) {
            self.repeated += 1;
            return Ok(());
        }
        ensure!(admitted == Ok(Admission::Record), "{id}: {admitted:?} for {grant:?}");
        ensure!(self.state.recorded(self.now, grant.task), "{:?} was recorded twice", grant.task);
        self.accepted += 1;
        let durable = self.serve(0.5);
        self.learn(durable);
        Ok(())
    }

    /// The learner begins with a step whose groups are all there.
    fn learn(&mut self, now: f64) {
        let Phase::Train { step } = self.state.phase() else { return };
        if self.learns.replace(step) != Some(step) {
            let job = self.job;
            let m = self.machines;
            let trains = job.prompts * m.train(job.samples * job.response_tokens);
            self.learning += trains;
            self.happens(now + trains + job.weight_bytes / m.bandwidth, Happens::Commits);
        }
    }

    fn commit(&mut self) -> anyhow::Result<()> {
        let step = self.state.committed();
        let digest = format!("version {}", step + 1);
        let publish = self.state.judge_publish(step + 1, &digest);
        ensure!(publish == PublishOutcome::Keep, "{publish:?}");
        self.state.published(self.now, step + 1, &digest);
        self.published.push(self.now);
        let outcome = self.state.judge_commit(step, step + 1, &digest);
        ensure!(outcome == CommitOutcome::Fresh, "{outcome:?}");
        self.state.commit(self.now, step, &digest);
        if self.state.phase() != Phase::Complete {
            self.open();
        }
        self.learn(self.now);
        Ok(())
    }
}
