//! Leases and submissions: admit, persist, reply.
//! Many submissions are written concurrently, and each gets its reply after its own commit.

use super::actor::Actor;
use super::answers::Recorded;
use super::command::{Delivery, Reply};
use super::counts;
use super::error::RunError;
use prost::Message;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_labels::check::Checked;
use quorum_labels::evaluate::Graded;
use quorum_labels::reward::is_dropped;
use quorum_labels::reward_program::RewardDetails;
use quorum_proto::v1::{self, SubmitOutcome, SubmitReply};
use quorum_scheduler::{Admission, Grant, Phase, Refusal, Task, TopUp};
use quorum_store::ledger::Write;

pub(crate) fn reply_of(outcome: SubmitOutcome, reason: impl Into<String>) -> SubmitReply {
    SubmitReply { outcome: outcome.into(), reason: reason.into() }
}

impl Actor {
    pub(super) async fn lease(
        &mut self,
        caller: &v1::Caller,
        capacity: u32,
        top_up: Option<TopUp>,
    ) -> Result<(Vec<Grant>, bool), Refusal> {
        self.known(caller)?;
        let complete = self.state.phase() == Phase::Complete;
        if self.ended() {
            return Ok((Vec::new(), complete));
        }
        let now = self.epoch.now();
        let mut grants = Vec::new();
        // Repeat only if every granted prompt was skipped: the first non-empty grant is the worker's whole share.
        while grants.is_empty() {
            let more = match top_up {
                Some(engine) => self.state.top_up(now, &caller.caller_id, capacity, engine)?,
                None => self.state.grant(now, &caller.caller_id, capacity)?,
            };
            if more.is_empty() {
                break;
            }
            for grant in more {
                if !self.skip(&caller.caller_id, &grant).await {
                    grants.push(grant);
                }
            }
        }
        self.observed.leased(now, &caller.caller_id, &grants, &self.inputs);
        Ok((grants, complete))
    }

    /// If the grant's row failed in an earlier step, records an empty group without leasing it to a worker, and returns
    /// true.
    async fn skip(&mut self, id: &str, grant: &Grant) -> bool {
        let task = grant.task;
        if !task.purpose.trains() || self.given_up.is_empty() {
            return false;
        }
        let Ok(row) = self.inputs.record(task).map(|r| r.row) else { return false };
        let spared = self.given_up.spares(row, task.step, self.state.terms().max_lag);
        if !spared || !self.state.give_up(self.epoch.now(), id, grant) {
            return false;
        }
        match self.empty_group(task, row) {
            Ok(write) => {
                self.state.mark_no_signal(task);
                self.write(task, 0, vec![write]).await;
            }
            Err(error) => self.fail(error.to_string()).await,
        }
        true
    }

    pub(super) async fn submit(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        answer: Delivery,
        reply: Reply<SubmitReply>,
    ) {
        if let Err(refusal) = self.known(caller) {
            let _ = reply.send(Err(refusal));
            return;
        }
        match answer {
            Delivery::Failure(reason) => self.failure(caller, lease, fence, &reason, reply).await,
            Delivery::Group { checked, row, version, generate_seconds } => {
                self.group(caller, lease, fence, (version, generate_seconds), (*checked, row), reply).await;
            }
        }
    }

    async fn group(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        (version, seconds): (u64, f64),
        checked: (Checked, Option<Box<Write>>),
        reply: Reply<SubmitReply>,
    ) {
        let task = self.state.task_of(lease);
        let admission = self.state.submit(self.epoch.now(), &caller.caller_id, lease, fence, version);
        let (outcome, reason) = match (admission, task) {
            (Err(refusal), _) => {
                let _ = reply.send(Err(refusal));
                return;
            }
            (Ok(Admission::Record), Some(task)) => {
                self.observed.lease_ended(lease, "accepted", Some(seconds));
                self.record(task, caller, checked, reply).await;
                return;
            }
            (Ok(Admission::Duplicate { durable: false }), Some(task)) => {
                counts::submission(SubmitOutcome::Duplicate);
                self.answers.wait(task, SubmitOutcome::Duplicate, reply);
                return;
            }
            (Ok(Admission::Duplicate { .. }), _) => (SubmitOutcome::Duplicate, String::new()),
            (Ok(Admission::StaleFence(reason)), _) => (SubmitOutcome::StaleFence, reason),
            (Ok(Admission::StaleVersion(reason)), _) => (SubmitOutcome::StaleVersion, reason),
            (Ok(Admission::Record), None) => (SubmitOutcome::StaleFence, "the lease is not known".into()),
        };
        counts::submission(outcome);
        let _ = reply.send(Ok(reply_of(outcome, reason)));
    }

    async fn record(
        &mut self,
        task: Task,
        caller: &v1::Caller,
        (checked, row): (Checked, Option<Box<Write>>),
        reply: Reply<SubmitReply>,
    ) {
        counts::submission(SubmitOutcome::Accepted);
        let (write, tokens) = match checked {
            Checked::Train(group) => {
                self.observed.group(&group, &self.inputs);
                if is_dropped(&self.inputs.config, &group.vote, &group.rewards) {
                    self.state.mark_no_signal(task);
                }
                let tokens = group.count_tokens();
                match row.map_or_else(|| group_row(&group, &caller.caller_id, ""), |row| Ok(*row)) {
                    Ok(write) => (write, tokens),
                    Err(error) => return self.fail(error.to_string()).await,
                }
            }
            Checked::Eval(outcome) => {
                let tokens = outcome.tokens;
                match self.eval_write(task, outcome) {
                    Ok(write) => (write, tokens),
                    Err(error) => return self.fail(error.to_string()).await,
                }
            }
            Checked::Taught(teacher_answer, tokens) => {
                if task.purpose == TaskKind::Teach {
                    self.observed.record_teacher_vote(&teacher_answer.vote);
                }
                match self.side_vote_write(task, teacher_answer) {
                    Ok(write) => (write, tokens),
                    Err(error) => return self.fail(error.to_string()).await,
                }
            }
        };
        self.answers.wait(task, SubmitOutcome::Accepted, reply);
        self.write(task, tokens, vec![write]).await;
    }

    /// Sends writes to the ledger; `recorded` handles them once they are durable.
    pub(super) async fn write(&mut self, task: Task, tokens: u64, writes: Vec<Write>) {
        let note = self.answers.hand_over(task, tokens);
        self.ledger.write_noted(writes, note).await;
    }

    /// Applies all answers that became durable, and replies to the callers waiting for them.
    pub(super) async fn recorded(&mut self) {
        self.forgive_stall();
        for (Recorded { task, tokens, result }, waiting) in self.answers.take() {
            if let Err(error) = result {
                // No reply is sent: the callers see the stream end and retry with the next coordinator.
                drop(waiting);
                self.fail(error.to_string()).await;
                continue;
            }
            let (_, pending_before, ..) = self.state.counts();
            self.state.recorded(self.epoch.now(), task);
            let (_, pending, ..) = self.state.counts();
            if pending > pending_before {
                // New prompts are pending, so wake the workers that found none.
                self.wake();
            }
            for (outcome, reply) in waiting {
                let _ = reply.send(Ok(reply_of(outcome, "")));
            }
            self.observed.progress(&self.state, tokens);
            if self.inputs.sample_only.is_some() {
                continue;
            }
            if task.purpose.grades() && self.state.phase() != (Phase::Evaluate { version: task.step }) {
                self.announce_evaluation(task.step);
            }
            if task.purpose == TaskKind::Teach && self.state.phase() != (Phase::Teach { version: task.step }) {
                self.announce_teacher(task.step);
            }
            if task.purpose.checks_drift() && self.state.phase() != (Phase::CheckDrift { version: task.step }) {
                self.announce_drift(task.step).await;
            }
        }
        self.react().await;
    }

    /// Adds an answered question to its evaluation, and returns the ledger write.
    pub(super) fn eval_write(&mut self, task: Task, outcome: Graded) -> Result<Write, RunError> {
        let row = self.inputs.record(task)?.row;
        let json = serde_json::to_string(&outcome)?;
        self.evaluations.entry(task.step).or_default().add(task.slot, row, task.purpose, outcome);
        Ok(Write::Eval { version: task.step, purpose: task.purpose.name(), slot: task.slot, row, outcome: json })
    }
}

/// The ledger write for a training group that `worker` sampled on `instruction_set` (empty if unknown).
///
/// # Errors
/// The group cannot be encoded.
pub(crate) fn group_row(group: &Group, worker: &str, instruction_set: &str) -> Result<Write, RunError> {
    rewarded_group_row(group, worker, instruction_set, &RewardDetails::default())
}

/// The same, with what the user's reward code has said about the group.
pub(crate) fn rewarded_group_row(
    group: &Group,
    worker: &str,
    instruction_set: &str,
    details: &RewardDetails,
) -> Result<Write, RunError> {
    let mut body = v1::GroupMsg::try_from(group)?;
    if !details.parts.is_empty() {
        body.reward_parts_json = serde_json::to_string(&details.parts)?;
    }
    body.rewards_lowered = details.lowered;
    body.worker = worker.to_owned();
    body.instruction_set = instruction_set.to_owned();
    Ok(Write::Group {
        step: group.step,
        slot: group.slot,
        prompt: group.prompt,
        version: group.version,
        samples: group.completions.len() as u32,
        vote: serde_json::to_string(&group.vote)?,
        rewards: serde_json::to_string(&group.rewards)?,
        worker: worker.to_owned(),
        body: body.encode_to_vec(),
    })
}
