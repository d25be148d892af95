//! The task that owns the run: handles commands one at a time, ticks, and announces changes.
//! `state` makes the decisions, `ledger` persists them.

use super::answers::Answers;
use super::command::{Command, Handle, RunEnd};
use super::epoch::Epoch;
use super::given_up::GivenUp;
use super::guard::Guard;
use super::leased::Leased;
use super::members::Departure;
use super::observed::Observed;
use super::pause::Pause;
use super::preempt::Preempt;
use crate::launcher::Roster;
use crate::weights::{WeightStore, stored};
use quorum_core::metric;
use quorum_core::vote::VoteRecord;
use quorum_labels::evaluate::Evaluation;
use quorum_labels::inputs::RunInputs;
use quorum_proto::v1;
use quorum_scheduler::{Phase, Recovered, Refusal, RunState, Seconds, Terms};
use quorum_store::ledger::{CheckpointRow, Ledger, Recovery, SAMPLING_SECONDS, Write};
use quorum_store::record::Observer;
use quorum_store::rundir::RunDir;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Capacity of the command queue; senders wait when it is full.
const QUEUE: usize = 4096;
/// Commands taken from the queue at once.
const BURST: usize = 256;
pub(super) const TICK: Duration = Duration::from_millis(100);

/// Everything needed to start the actor.
pub struct Parts {
    pub material: Arc<RunInputs>,
    pub ledger: Ledger,
    pub dir: RunDir,
    pub weights: WeightStore,
    pub recovery: Recovery,
    pub observer: Arc<dyn Observer>,
    pub run_id: String,
    pub epoch: u64,
    /// Child processes of the coordinator.
    pub children: Roster,
}

/// Owns the run. Everything that decisions depend on is here; metrics and reporting are in `observed`.
pub(super) struct Actor {
    pub(super) state: RunState,
    pub(super) epoch: Epoch,
    pub(super) inputs: Arc<RunInputs>,
    pub(super) ledger: Ledger,
    pub(super) dir: RunDir,
    pub(super) weights: WeightStore,
    pub(super) evaluations: BTreeMap<u64, Evaluation>,
    /// Newest first.
    pub(super) checkpoints: Vec<CheckpointRow>,
    pub(super) answers: Answers,
    /// The initial model's votes on the anchors, by row; loaded on first use.
    pub(super) start_votes: HashMap<u64, VoteRecord>,
    pub(super) given_up: GivenUp,
    /// The phase that was announced last.
    announced: Option<Phase>,
    /// The open step, once all its groups have passed validation.
    pub(super) sound: Option<u64>,
    pub(super) preempt: Preempt,
    /// When the user pressed Ctrl-C.
    pub(super) interrupted_at: Option<Seconds>,
    /// The fatal error of the member that left last, until another joins.
    pub(super) last_failure: Option<String>,
    pub(super) guard: Guard,
    pub(super) pause: Pause,
    pub(super) children: Roster,
    pub(super) observed: Observed,
    changes: watch::Sender<u64>,
    pub(super) end: watch::Sender<Option<RunEnd>>,
}

/// Derives the state machine's parameters from the configuration and the data.
pub fn terms_of(inputs: &RunInputs) -> Terms {
    let c = &inputs.config;
    Terms {
        steps: c.run.steps,
        ranks: c.learner.ranks,
        leased_slots: if inputs.supervised() { 0 } else { c.rollout.prompts_per_step },
        max_lag: if inputs.supervised() { 0 } else { c.rollout.max_lag.into() },
        refill: inputs.refill(),
        blind: inputs.blind(),
        anchors: inputs.anchors,
        drift: inputs.drift.schedule,
        clear_anchors: 0,
        spelled: inputs.spelled(),
        questions: if c.eval.enabled || inputs.is_probe() { inputs.questions() } else { 0 },
        eval_every: c.eval.every,
        lessons: inputs.questions_by_teacher(),
        lease_seconds: c.lease_seconds(),
        heartbeat_seconds: c.cluster.heartbeat_seconds,
        join_seconds: c.cluster.join_seconds,
        step_seconds: c.step_seconds(),
    }
}

/// Builds the run state from the ledger alone.
pub fn state_of(inputs: &RunInputs, recovered: Recovered) -> RunState {
    match inputs.sample_only {
        Some(kind) => RunState::sample_only(terms_of(inputs), recovered, kind.task_kinds()),
        None => RunState::new(terms_of(inputs), recovered).colocated(inputs.config.cluster.colocate),
    }
}

/// Starts the actor on the current runtime.
pub fn start(parts: Parts) -> Handle {
    let (commands, inbox) = mpsc::channel(QUEUE);
    let (changes, changes_seen) = watch::channel(0);
    let (end, end_seen) = watch::channel(None);
    let (heartbeats, beats) = mpsc::channel(QUEUE);
    let ticked = Arc::new(AtomicU64::new(0));
    let handle = Handle {
        commands,
        heartbeats,
        ticked: ticked.clone(),
        leased: Leased::default(),
        changes: changes_seen,
        end: end_seen,
    };
    metric::COORDINATOR_EPOCH.with([]).set(parts.epoch as f64);
    let mut recovery = parts.recovery;
    parts.material.teacher.remember(std::mem::take(&mut recovery.taught));
    *parts.material.drift.lock_log() = std::mem::take(&mut recovery.drift);
    recovery.spelled.drain(..).for_each(|(prompt_index, response)| parts.material.add_spelled(prompt_index, response));
    if let Some(second) = recovery.checkpoints.get(1) {
        parts.material.teacher.forget_responses_before(second.steps);
    }
    let guard = Guard::begin(&recovery, &parts.material);
    let observed = Observed::begin(parts.observer, &recovery, &parts.material, &parts.dir);
    let state = recalled(recovery.recovered, &parts.material, &parts.dir, &parts.weights);
    let actor = Actor {
        state,
        epoch: Epoch::begin(parts.run_id, parts.epoch, recovery.seconds),
        inputs: parts.material,
        ledger: parts.ledger,
        dir: parts.dir,
        weights: parts.weights,
        evaluations: recovery.evaluations,
        checkpoints: recovery.checkpoints,
        answers: Answers::default(),
        start_votes: HashMap::new(),
        given_up: GivenUp::new(recovery.bad_rows),
        announced: None,
        sound: None,
        preempt: Preempt::default(),
        interrupted_at: None,
        last_failure: None,
        guard,
        pause: Pause::default(),
        children: parts.children,
        observed,
        changes,
        end,
    };
    tokio::spawn(actor.run(inbox, beats, ticked));
    handle
}

/// Builds the state at startup, and reloads the stored versions that are still sampled from.
fn recalled(recovered: Recovered, inputs: &RunInputs, dir: &RunDir, weights: &WeightStore) -> RunState {
    let committed = recovered.committed;
    let digests = recovered.digests.clone();
    let mut state = state_of(inputs, recovered);
    if inputs.samples_ahead() {
        // A teacher's own weights are not stored: the learner publishes them again, with the policy's weights of that
        // version.
        let end = committed + u64::from(!inputs.config.average_answers(committed));
        for version in inputs.config.sampled_by(committed)..end {
            let digest = digests.get(&version).map_or("", String::as_str);
            if let Some(loaded) = stored::load(dir.path(), version, digest, inputs.weights_bytes()) {
                weights.insert(loaded);
                state.published(0.0, version, digest);
            }
        }
    }
    state
}

impl Actor {
    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Command>,
        mut beats: mpsc::Receiver<Command>,
        ticked: Arc<AtomicU64>,
    ) {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        self.recall_without_signal().await;
        self.recall_drift();
        self.react().await;
        self.end_if_lost().await;
        let arrivals = self.answers.arrivals();
        let mut open = true;
        let mut burst = Vec::with_capacity(BURST);
        let mut heard = Vec::new();
        // Pending ledger writes are acknowledged before the actor exits.
        while open || self.answers.under_way() {
            tokio::select! {
                n = inbox.recv_many(&mut burst, BURST), if open => {
                    open = n > 0;
                    for command in burst.drain(..) {
                        self.handle(command).await;
                    }
                }
                () = arrivals.wait() => self.recorded().await,
                1.. = beats.recv_many(&mut heard, QUEUE), if open => {
                    for heartbeat in heard.drain(..) {
                        self.handle(heartbeat).await;
                    }
                }
                _ = ticks.tick() => {
                    ticked.fetch_add(1, Ordering::Relaxed);
                    self.tick().await;
                }
            }
        }
    }

    async fn handle(&mut self, command: Command) {
        self.forgive_stall();
        match command {
            Command::Join { id, member, reply } => drop(reply.send(self.join(&id, member))),
            Command::Heartbeat { request, reply } => drop(reply.send(self.heartbeat(request))),
            Command::CarryOn { id, member, held, reply } => drop(reply.send(self.carry_on(&id, member, &held))),
            Command::Leave { caller, failure, reply } => {
                let left = self.leave(&caller, failure).await;
                drop(reply.send(left));
            }
            Command::MemberPages { reply } => drop(reply.send(Ok(self.list_member_pages()))),
            Command::Lease { caller, capacity, top_up, reply } => {
                let granted = self.lease(&caller, capacity, top_up).await;
                if let Err(Ok((grants, _))) = reply.send(granted) {
                    // The call was cancelled while queued, so no worker knows of these leases.
                    self.state.ungrant(&grants);
                    self.wake();
                }
            }
            Command::MustSleep { caller, asleep, reply } => drop(reply.send(self.must_sleep(&caller, asleep))),
            Command::WorkOf { caller, lease, reply } => {
                drop(reply.send(self.known(&caller).map(|()| self.state.task_of(lease))));
            }
            Command::Hold { caller, lease, reply } => {
                let now = self.epoch.now();
                drop(reply.send(self.known(&caller).map(|()| self.state.hold(now, &caller.caller_id, lease))));
            }
            Command::Submit { caller, lease, fence, answer, reply } => {
                self.submit(&caller, lease, fence, answer, reply).await
            }
            Command::Invalid { caller, lease, fence, reason, reply } => {
                let booked = self.invalid(&caller, lease, fence, &reason).await;
                drop(reply.send(booked));
            }
            Command::FormGroup { caller, meeting, reply } => drop(reply.send(self.form_group(&caller, meeting))),
            Command::NextBatch { caller, step, reply } => {
                let batch = self.next_batch(&caller, step).await;
                drop(reply.send(batch));
            }
            Command::JudgePublish { caller, version, digest, reply } => {
                let judged = self.first_speaks(&caller).map(|()| self.state.judge_publish(version, &digest));
                drop(reply.send(judged));
            }
            Command::JudgeTeacher { caller, version, reply } => {
                drop(reply.send(self.first_speaks(&caller).map(|()| self.state.judge_teacher(version))));
            }
            Command::Publish { caller, published, reply } => {
                let outcome = self.publish(&caller, *published).await;
                drop(reply.send(outcome));
            }
            Command::Commit { request, reply } => {
                let outcome = self.commit(*request).await;
                drop(reply.send(outcome));
            }
            Command::Refuse { request, reply } => {
                let done = self.refuse(&request).await;
                drop(reply.send(done));
            }
            Command::ProcessGone { pid } => {
                let id = self.state.member_of_pid(pid);
                id.into_iter().for_each(|id| self.lose(&id, Departure::ProcessEnded));
            }
            Command::GroupGone => self.state.learners().iter().for_each(|id| self.lose(id, Departure::GroupEnded)),
            Command::Preempt => self.preempt().await,
            Command::Interrupt => self.interrupt().await,
            Command::FinalCheck { name } => self.observed.tally.final_check = name,
            Command::Status { reply } => drop(reply.send(self.status())),
            Command::Stop { end } => self.finish(end).await,
        }
        self.react().await;
    }

    /// Checks that the caller belongs to this run and epoch, and that the run has neither failed nor halted.
    /// The state machine checks membership.
    pub(super) fn known(&self, caller: &v1::Caller) -> Result<(), Refusal> {
        self.epoch.admit(caller)?;
        self.not_failed()
    }

    pub(super) fn not_failed(&self) -> Result<(), Refusal> {
        match &*self.end.borrow() {
            Some(RunEnd::Failed(reason) | RunEnd::FailedForGood(reason) | RunEnd::Halted(reason)) => {
                Err(Refusal::Failed(reason.clone()))
            }
            _ => Ok(()),
        }
    }

    /// Wakes the long polls.
    pub(super) fn wake(&self) {
        self.changes.send_modify(|n| *n += 1);
    }

    /// Reports leases that ended without a submission.
    pub(super) fn report_ended_leases(&mut self) {
        for (lease, outcome) in self.state.take_ended() {
            self.observed.lease_ended(lease, outcome, None);
        }
    }

    /// Handles a phase change, including completion of the run.
    pub(super) async fn react(&mut self) {
        self.report_ended_leases();
        let phase = self.state.phase();
        if self.announced == Some(phase) {
            return;
        }
        let before = self.announced.replace(phase);
        if phase != Phase::Spell && matches!(before, None | Some(Phase::Spell)) {
            match self.inputs.check_choices() {
                Ok(warning) => warning.into_iter().for_each(|warning| self.observed.note(warning)),
                Err(reason) => return self.fail_for_good(reason).await,
            }
        }
        // With voters, the start model has shown its form when it voted.
        if before == Some(Phase::Spell)
            && !self.inputs.config.teacher.has_voters()
            && let Some(example) = self.inputs.spelled_example()
        {
            self.observed.note(format!("the model answers in the form {example:?}"));
        }
        if let Err(error) = self.pool().await {
            return self.fail(error.to_string()).await;
        }
        quorum_cluster::logging::about_step(phase.number().unwrap_or(self.state.committed()));
        self.observed.enter(self.epoch.now(), phase);
        if before.is_some() {
            self.note_time().await;
        }
        self.wake();
        if phase == Phase::Complete {
            if !self.inputs.samples_ahead() {
                stored::forget_before(self.dir.path(), self.state.committed() + 1, 0..0);
            }
            self.finish(RunEnd::Complete).await;
        }
    }

    /// Handles preemption: ends the run as soon as its state is in a checkpoint.
    async fn preempt(&mut self) {
        self.preempt.ask(self.epoch.now());
        let newest = self.checkpoints.first().map_or(0, |c| c.steps);
        // In phases that only answer questions, each answer is stored as it arrives, so there is no step to wait for.
        if newest == self.state.committed() && self.state.phase().asks() {
            self.finish(RunEnd::Preempted).await;
        }
    }

    pub(super) fn ended(&self) -> bool {
        self.end.borrow().is_some()
    }

    /// Ends the run with an error.
    pub(super) async fn fail(&mut self, reason: String) {
        tracing::info!(reason, "the run fails");
        self.finish(RunEnd::Failed(reason)).await;
    }

    /// Ends the run with an error that resuming would only repeat.
    async fn fail_for_good(&mut self, reason: String) {
        tracing::info!(reason, "the run fails");
        self.finish(RunEnd::FailedForGood(reason)).await;
    }

    /// Ends the run. Only the first call has an effect.
    pub(super) async fn finish(&mut self, end: RunEnd) {
        if self.ended() {
            return;
        }
        self.note_time().await;
        self.wake();
        self.end.send_replace(Some(end));
    }

    /// Stores the wall time, so that it accumulates across resumes.
    async fn note_time(&mut self) {
        let write = Write::Seconds { epoch: self.epoch.number, seconds: self.epoch.now() };
        let sampling = self.observed.tally.first_lease.filter(|_| self.inputs.sample_only.is_some());
        let sampling =
            sampling.map(|began| Write::Meta { key: SAMPLING_SECONDS, value: (self.epoch.now() - began).to_string() });
        if let Err(e) = self.ledger.commit([write].into_iter().chain(sampling).collect()).await {
            tracing::warn!("{e}");
        }
    }
}
