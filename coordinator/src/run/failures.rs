//! Prompts that workers fail on: they are retried, or skipped and replaced with an empty group.

use super::actor::Actor;
use super::command::Reply;
use super::error::RunError;
use super::leases::{encode_group, make_reply};
use quorum_core::group::Group;
use quorum_core::task::TaskKind;
use quorum_core::vote::vote;
use quorum_proto::v1::{self, SubmitOutcome, SubmitReply};
use quorum_scheduler::{Failure, Task};
use quorum_store::ledger::Write;
use quorum_store::record::skipped;
use quorum_votes::teacher_answer::TeacherAnswer;

impl Actor {
    pub(super) async fn handle_failure(
        &mut self,
        caller: &v1::Caller,
        lease: u64,
        fence: u64,
        reason: &str,
        reply: Reply<SubmitReply>,
    ) {
        let task = self.state.task_of(lease);
        let failure = match self.state.fail(self.epoch.now(), &caller.caller_id, lease, fence, reason) {
            Ok(failure) => failure,
            Err(refusal) => return drop(reply.send(Err(refusal))),
        };
        if failure != Failure::Ignored {
            self.observed.lease_ended(lease, "failed", None);
        }
        let (Failure::Quarantine(reasons), Some(task)) = (&failure, task) else {
            let outcome = if failure == Failure::Ignored { SubmitOutcome::StaleFence } else { SubmitOutcome::Accepted };
            if let Some(left_out) = self.observed.complaints.about(self.epoch.now(), &caller.caller_id) {
                let step = task.map(|w| w.step + 1);
                let prompt_index = task.map(|w| w.slot);
                tracing::info!(
                    worker = caller.caller_id,
                    step,
                    slot = prompt_index,
                    reason,
                    left_out,
                    "a prompt failed"
                );
            }
            if let Failure::Barred(message) = failure {
                self.observed.note(message);
            }
            self.wake();
            return drop(reply.send(Ok(make_reply(outcome, ""))));
        };
        if self.whole_step_failed(task) {
            let last = reasons.last().map_or("", String::as_str);
            return self
                .fail(format!("every prompt of step {} failed twice, the last one because: {last}", task.step + 1))
                .await;
        }
        match self.quarantine_writes(task, reasons) {
            Ok(writes) => {
                let is_quarantine = |write: &Write| matches!(write, Write::Quarantine { .. });
                self.observed.tally.quarantined += u64::from(writes.iter().any(is_quarantine));
                self.answers.reply_when_durable(task, SubmitOutcome::Accepted, reply);
                self.write_answer(task, 0, writes).await;
            }
            Err(error) => self.fail(error.to_string()).await,
        }
    }

    /// Counts a skipped prompt, and returns whether all of its step's prompts have failed.
    /// Then the model or the machine is at fault, not the data.
    fn whole_step_failed(&mut self, task: Task) -> bool {
        let prompt_count = match task.purpose {
            TaskKind::Train => self.inputs.config.rollout.prompts_per_step,
            TaskKind::Teach => self.state.terms().teacher_questions.get(&task.step).copied().unwrap_or(0),
            TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => return false,
            TaskKind::Blind | TaskKind::Spell => return false,
            TaskKind::AnchorVote | TaskKind::AnchorGreedy => return false,
        };
        // Refill prompts do not count.
        task.slot < prompt_count && self.given_up.count(task) >= prompt_count && prompt_count > 1
    }

    /// The ledger writes for a skipped prompt: an empty group or a wrong answer in its place, and the reasons.
    fn quarantine_writes(&mut self, task: Task, reasons: &[String]) -> Result<Vec<Write>, RunError> {
        let row = self.inputs.record(task)?.row;
        let stand_in = match task.purpose {
            TaskKind::Train => {
                self.given_up.add(row, task);
                self.state.mark_no_signal(task);
                self.empty_group(task, row)?
            }
            TaskKind::Teach => {
                self.given_up.add(row, task);
                self.empty_vote(task)?
            }
            // The other rows reveal the spelling, and this row fails again when it is scored.
            TaskKind::Spell => {
                return Ok(vec![self.empty_vote(task)?]);
            }
            // The check for drift changes no weight, so it must not make the run skip a row.
            TaskKind::AnchorVote | TaskKind::AnchorGreedy => {
                tracing::info!(row, ?reasons, "the check for drift leaves out a row");
                return Ok(vec![self.empty_vote(task)?]);
            }
            // The prompt itself is not at fault, so it is not skipped.
            TaskKind::Blind => {
                let step = task.step + 1;
                let why = reasons.last().map_or("", String::as_str);
                self.observed
                    .note(format!("step {step}: row {row} has no vote without its images, and counts in full: {why}"));
                return Ok(vec![self.empty_vote(task)?]);
            }
            TaskKind::EvalGreedy | TaskKind::EvalSampled | TaskKind::EvalCool => {
                let samples = task.purpose.samples(&self.inputs.config).len();
                self.add_to_evaluation(task, self.inputs.grade_failure(task, samples))?
            }
        };
        let skipped_row = skipped::describe_row(&self.inputs, task.purpose, task.step, row, reasons);
        self.observed.note(format!("skipped: {skipped_row}"));
        // The file is regenerated at every start, so a line lost to a full disk need not end the run.
        let listed = self.dir.append(skipped::FILE, skipped::lines(&[skipped_row]).trim_end());
        listed.or_else(|e| if e.is_full() { Ok(()) } else { Err(e) })?;
        let reasons_json = serde_json::to_string(reasons)?;
        let kind = task.purpose.name();
        let quarantine =
            Write::Quarantine { purpose: kind, step: task.step, slot: task.slot, row, reasons: reasons_json };
        Ok(vec![stand_in, quarantine])
    }

    /// The placeholder vote for a question that has no responses.
    fn empty_vote(&mut self, task: Task) -> Result<Write, RunError> {
        let answer = TeacherAnswer::from_vote(vote(&[], &self.inputs.config.vote));
        self.add_side_vote(task, answer)
    }

    /// The placeholder group for a prompt that has no responses.
    pub(super) fn empty_group(&self, task: Task, row: u64) -> Result<Write, RunError> {
        let vote = vote(&[], &self.inputs.config.vote);
        let empty = Group {
            step: task.step,
            slot: task.slot,
            prompt: row,
            version: self.inputs.config.sampled_by(task.step),
            completions: Vec::new(),
            vote,
            rewards: Vec::new(),
        };
        encode_group(&empty, "", "")
    }
}
