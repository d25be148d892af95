//! The actor's side of the Rollout service: it leases prompts to workers, and records the groups that they submit.
//!
//! A group arrives here validated and rewarded. If the scheduler accepts it, the group goes to the ledger, and the
//! actor turns to other commands. The worker gets its reply only when the group is on disk.

use super::actor::Actor;
use super::answers::{WaitingCall, WriteResult};
use super::command::{Delivery, Reply};
use super::counts;
use super::error::RunError;
use prost::Message;
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_proto::v1::{self, SubmitOutcome, SubmitReply};
use quorum_scheduler::{Admission, Grant, Phase, Refusal, Task, TopUp};
use quorum_store::ledger::Write;
use quorum_votes::check::Checked;
use quorum_votes::evaluate::{Graded, metrics_by_version};
use quorum_votes::reward::is_dropped;
use quorum_votes::reward_program::RewardDetails;

/// A group that the Rollout service has validated, and then rewarded or graded.
struct SubmittedGroup {
    checked: Checked,
    /// For a training group, its write to the ledger. The service encodes that, to spare the actor the work.
    encoded: Option<Box<Write>>,
    /// The version of the weights that sampled the group.
    version: u64,
    generate_seconds: f64,
}

pub(crate) fn make_reply(outcome: SubmitOutcome, reason: impl Into<String>) -> SubmitReply {
    SubmitReply { outcome: outcome.into(), reason: reason.into() }
}

impl Actor {
    /// Leases up to `capacity` prompts to a worker. Also returns whether the run is complete.
    pub(super) async fn lease(
        &mut self,
        caller: &v1::Caller,
        capacity: u32,
        top_up: Option<TopUp>,
    ) -> Result<(Vec<Grant>, bool), Refusal> {
        self.check_caller(caller)?;
        let complete = self.state.phase() == Phase::Complete;
        if self.has_ended() {
            return Ok((Vec::new(), complete));
        }
        let now = self.epoch.now();
        let mut grants = Vec::new();
        // The scheduler grants the worker's whole share at once, so ask again only if all of those prompts were
        // skipped.
        while grants.is_empty() {
            let more = match top_up {
                Some(engine) => self.state.top_up(now, &caller.caller_id, capacity, engine)?,
                None => self.state.grant(now, &caller.caller_id, capacity)?,
            };
            if more.is_empty() {
                break;
            }
            for grant in more {
                if !self.skip_if_row_failed(&caller.caller_id, &grant).await {
                    grants.push(grant);
                }
            }
        }
        self.observed.leased(now, &caller.caller_id, &grants, &self.inputs);
        Ok((grants, complete))
    }

    /// If no worker could answer the grant's row in an earlier step, records an empty group for it instead of trying
    /// again, and returns true.
    async fn skip_if_row_failed(&mut self, id: &str, grant: &Grant) -> bool {
        let task = grant.task;
        if !task.purpose.trains() || self.given_up.is_empty() {
            return false;
        }
        let Ok(row) = self.inputs.record(task).map(|r| r.row) else { return false };
        let has_failed = self.given_up.skips(row, task.step, self.state.terms().max_lag);
        if !has_failed || !self.state.give_up(self.epoch.now(), id, grant) {
            return false;
        }
        match self.empty_group(task, row) {
            Ok(write) => {
                self.state.mark_no_signal(task);
                self.write_answer(task, 0, vec![write]).await;
            }
            Err(error) => self.fail(error.to_string()).await,
        }
        true
    }

    /// Handles a worker's answer to a lease, which is a group or the reason why it has none.
    pub(super) async fn submit(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        answer: Delivery,
        reply: Reply<SubmitReply>,
    ) {
        if let Err(refusal) = self.check_caller(caller) {
            let _ = reply.send(Err(refusal));
            return;
        }
        match answer {
            Delivery::Failure(reason) => self.handle_failure(caller, lease, fence, &reason, reply).await,
            Delivery::Group { checked, row, version, generate_seconds } => {
                let group = SubmittedGroup { checked: *checked, encoded: row, version, generate_seconds };
                self.admit_group(caller, lease, fence, group, reply).await;
            }
        }
    }

    /// Records a group if its lease is still valid, and if no other group has answered that prompt.
    async fn admit_group(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        group: SubmittedGroup,
        reply: Reply<SubmitReply>,
    ) {
        let task = self.state.task_of(lease);
        let admission = self.state.submit(self.epoch.now(), &caller.caller_id, lease, fence, group.version);
        let (outcome, reason) = match (admission, task) {
            (Err(refusal), _) => {
                let _ = reply.send(Err(refusal));
                return;
            }
            (Ok(Admission::Record), Some(task)) => {
                self.observed.lease_ended(lease, "accepted", Some(group.generate_seconds));
                self.record_group(task, caller, group, reply).await;
                return;
            }
            // The first copy is still being written, so this reply must wait for it too.
            (Ok(Admission::Duplicate { durable: false }), Some(task)) => {
                counts::submission(SubmitOutcome::Duplicate);
                self.answers.reply_when_durable(task, SubmitOutcome::Duplicate, reply);
                return;
            }
            (Ok(Admission::Duplicate { .. }), _) => (SubmitOutcome::Duplicate, String::new()),
            (Ok(Admission::StaleFence(reason)), _) => (SubmitOutcome::StaleFence, reason),
            (Ok(Admission::StaleVersion(reason)), _) => (SubmitOutcome::StaleVersion, reason),
            (Ok(Admission::Record), None) => (SubmitOutcome::StaleFence, "the lease is not known".into()),
        };
        counts::submission(outcome);
        let _ = reply.send(Ok(make_reply(outcome, reason)));
    }

    /// Adds an accepted group to the metrics, and starts to write it to the ledger.
    async fn record_group(
        &mut self,
        task: Task,
        caller: &v1::Caller,
        submitted: SubmittedGroup,
        reply: Reply<SubmitReply>,
    ) {
        counts::submission(SubmitOutcome::Accepted);
        let (tokens, write) = match submitted.checked {
            Checked::Train(group) => {
                self.observed.group(&group, &self.inputs);
                if is_dropped(&self.inputs.config, &group.vote, &group.rewards) {
                    self.state.mark_no_signal(task);
                }
                let write = match submitted.encoded {
                    Some(write) => Ok(*write),
                    None => encode_group(&group, &caller.caller_id, ""),
                };
                (group.count_tokens(), write)
            }
            Checked::Eval(graded) => (graded.tokens, self.add_to_evaluation(task, graded)),
            Checked::Taught(teacher_answer, tokens) => {
                if task.purpose == TaskKind::Teach {
                    self.observed.record_teacher_vote(&teacher_answer.vote);
                }
                (tokens, self.add_side_vote(task, teacher_answer))
            }
        };
        let write = match write {
            Ok(write) => write,
            Err(error) => return self.fail(error.to_string()).await,
        };
        self.answers.reply_when_durable(task, SubmitOutcome::Accepted, reply);
        self.write_answer(task, tokens, vec![write]).await;
    }

    /// Sends a task's answer to the ledger without waiting. [`Self::finish_durable_answers`] handles the result.
    pub(super) async fn write_answer(&mut self, task: Task, tokens: u64, writes: Vec<Write>) {
        let note = self.answers.begin_write(task, tokens);
        self.ledger.write_noted(writes, note).await;
    }

    /// Tells the scheduler of the answers that have reached the disk, and replies to the workers that submitted them.
    pub(super) async fn finish_durable_answers(&mut self) {
        self.forgive_stall();
        for (WriteResult { task, tokens, result }, waiting) in self.answers.take_finished() {
            if let Err(error) = result {
                // The workers get no reply. Their prompts are sampled again when the run is resumed.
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
            for WaitingCall { outcome, reply } in waiting {
                let _ = reply.send(Ok(make_reply(outcome, "")));
            }
            self.observed.progress(self.epoch.now(), &self.state, tokens);
            if self.inputs.sample_only.is_some() {
                continue;
            }

            // If the phase has moved on, this was its last answer.
            if task.purpose.grades() && self.state.phase() != (Phase::Evaluate { version: task.step }) {
                self.announce_evaluation(task.step);
            }
            if task.purpose == TaskKind::Teach && self.state.phase() != (Phase::Teach { version: task.step }) {
                self.announce_teacher(task.step);
            }
            if task.purpose.checks_drift() && self.state.phase() != (Phase::CheckDrift { version: task.step }) {
                self.announce_drift(task.step);
            }
        }
        self.handle_phase_change().await;
    }

    /// Reports the metrics of a finished evaluation and writes its per-question file.
    fn announce_evaluation(&mut self, version: u64) {
        let Some(evaluation) = self.evaluations.get(&version) else { return };
        let Some(metrics) = evaluation.metrics(self.state.terms().questions) else { return };
        let all = metrics_by_version(&self.evaluations, self.state.terms().questions);
        let written = self.dir.write_evaluation(version, self.state.terms().steps, evaluation);
        if let Err(e) = written.and_then(|()| self.dir.rewrite_evaluation_metrics(&all)) {
            tracing::warn!("{e}");
        }
        self.evaluations.range_mut(..version).for_each(|(_, earlier)| earlier.forget_answers());
        let config = &self.inputs.config;
        let learns_from_votes = self.inputs.sample_only.is_none() && config.learns_from_itself() && config.gates();
        let vote_accuracy = metrics.vote;
        self.observed.evaluated(version, metrics, &self.dir);
        if version == 0 && config.run.steps > 0 && learns_from_votes && vote_accuracy < 0.5 {
            self.observed.note(format!(
                "warning: the start model's vote is right on only {:.0} % of the test rows, so most votes that this \
                 run learns from are probably wrong; a stronger model, --voter, or labels with --reward ground_truth would teach more",
                100.0 * vote_accuracy
            ));
        }
    }

    /// Adds an answered question to its evaluation, and returns the ledger write.
    pub(super) fn add_to_evaluation(&mut self, task: Task, outcome: Graded) -> Result<Write, RunError> {
        let row = self.inputs.record(task)?.row;
        let json = serde_json::to_string(&outcome)?;
        self.evaluations.entry(task.step).or_default().add(task.slot, row, task.purpose, outcome);
        Ok(Write::Eval { version: task.step, purpose: task.purpose.name(), slot: task.slot, row, outcome: json })
    }
}

/// Encodes a training group as a write to the ledger. `instruction_set` is the worker's, or empty if it is unknown.
///
/// # Errors
/// The group cannot be encoded.
pub(crate) fn encode_group(group: &Group, worker: &str, instruction_set: &str) -> Result<Write, RunError> {
    encode_rewarded_group(group, worker, instruction_set, &RewardDetails::default())
}

/// As [`encode_group`], and includes the details that the user's reward code has reported.
pub(crate) fn encode_rewarded_group(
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
