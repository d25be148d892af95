//! Decides what happens when a worker answers a lease, or reports that it cannot. An answer is accepted in two stages:
//! [`RunState::submit`] admits it, and [`RunState::recorded`] counts it once the caller has written it to the ledger.
//! The *board* is the table of the current tasks and their leases.

use super::Seconds;
use super::lease::{Admission, Grant, OVERTAKEN};
use super::members::Refusal;
use super::phase::Phase;
use super::run::RunState;
use quorum_core::Task;

/// The outcome of a worker's failure to answer a prompt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The prompt will be retried, or another attempt is already running.
    Requeued,
    /// Other workers will try the prompt, and this worker gets no more prompts. The text is a message for the log.
    Barred(String),
    /// The prompt is given up for these reasons. The caller must write that to the ledger, and then call `recorded`.
    Quarantine(Vec<String>),
    /// The lease is no longer valid, so nothing has changed.
    Ignored,
}

impl RunState {
    /// Removes a lease's deadline while the user's program processes its group, since that program has its own timeout.
    /// Returns false if the lease has ended.
    pub fn hold(&mut self, now: Seconds, holder: &str, lease: u64) -> bool {
        let is_live = self.board.hold(holder, lease);
        if is_live {
            self.progress_at = now;
        }
        is_live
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
        let admission = self.board.check_lease(id, lease, fence);
        if admission != Admission::Record {
            return Ok(admission);
        }
        if let Some(required) = self.board.version(lease)
            && required != version
        {
            return Ok(Admission::StaleVersion(format!("version {version} was used, the lease asks for {required}")));
        }

        // Answers for later steps do not count as progress on the current one.
        if !self.board.is_ahead(lease) {
            self.record_progress(now);
        }
        if let Some(member) = self.members.get_mut(id)
            && let Some(held) = self.board.lease(lease)
        {
            member.delivered += 1;
            member.speed.record_answer(held.age(now), held.batch_size);
        }
        self.close_task(now, lease);
        Ok(Admission::Record)
    }

    /// Handles a worker's report that it cannot answer a prompt.
    pub fn fail(&mut self, now: Seconds, id: &str, lease: u64, fence: u64, reason: &str) -> Result<Failure, Refusal> {
        self.members.touch(id, now)?;
        if self.board.check_lease(id, lease, fence) != Admission::Record {
            return Ok(Failure::Ignored);
        }
        self.record_progress(now);

        // A prompt is given up when two workers have failed on it, or when the run's only worker has failed twice.
        // If that worker has answered nothing yet, it is *suspect*: it may be at fault itself, so the prompt is kept.
        let is_suspect = self.is_suspect(id);
        let one_worker_suffices = self.is_single_worker() && !is_suspect;
        if let Some(reasons) = self.board.fail(lease, reason, one_worker_suffices) {
            self.update_exclusions();
            self.close_task(now, lease);
            return Ok(Failure::Quarantine(reasons));
        }

        let barred = if is_suspect { self.count_suspect_failure(now, id, reason) } else { None };
        self.update_exclusions();
        Ok(barred.map_or(Failure::Requeued, Failure::Barred))
    }

    /// Ends a lease without an answer, because its row has already failed in an earlier step.
    /// If this returns true, the caller must persist the result and call `recorded`.
    pub fn give_up(&mut self, now: Seconds, id: &str, grant: &Grant) -> bool {
        if self.board.check_lease(id, grant.lease, grant.fence) != Admission::Record {
            return false;
        }
        self.close_task(now, grant.lease);
        true
    }

    /// Closes the lease's task to further answers, and cancels the other lease on it if it was hedged.
    fn close_task(&mut self, now: Seconds, lease: u64) {
        let hedged_lease = self.board.close_task(lease);
        let Some((other, held)) = hedged_lease else { return };
        self.ended.push((other, OVERTAKEN));
        if let Some(member) = self.members.get_mut(&held.holder) {
            member.cancelled.push(other);
            member.speed.record_overtaken(held.age(now), held.batch_size);
        }
    }

    /// Marks an answer as durable, and opens the next phase if it was the last.
    /// Returns false if the task is no longer on the board.
    pub fn recorded(&mut self, now: Seconds, task: Task) -> bool {
        if !self.board.mark_durable(task) {
            return false;
        }
        self.done.insert(task);

        // An answer that arrives during training belongs to a later step, and must not hide a stalled learner.
        let is_training = matches!(self.phase, Phase::Train { .. });
        if self.board.open_count() == 0 && self.close_phase() {
            self.advance(now);
        }
        if !is_training {
            self.record_progress(now);
        }
        true
    }
}
