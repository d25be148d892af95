//! Invalid groups: their prompts are reassigned to other workers. If no other worker is left, the senders are barred
//! from further prompts, and the run waits for new workers as if it had none.

use super::Seconds;
use super::lease::{Admission, Unusable};
use super::members::Refusal;
use super::phase::{Phase, model_after};
use super::run::RunState;
use quorum_core::{Task, TaskKind};

/// Number of invalid groups for one prompt after which their senders are barred, if no other worker is available.
const ATTEMPTS_TO_BAR: usize = 3;
/// Number of invalid groups for one prompt, from any workers, after which the run fails.
const MAX_ATTEMPTS: usize = 16;
/// With fewer unfinished tasks, failures on all of them are blamed on the prompts rather than on the worker.
const MIN_TASKS_TO_SUSPECT: usize = 3;
/// A suspect worker is tried on at most this many tasks.
const MAX_SUSPECT_TASKS: usize = 16;
/// Advice for the most common cause of invalid groups.
pub const ONE_BUILD: &str = "Run one build with the same model files everywhere";

/// The consequence of an invalid group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InvalidGroupAction {
    /// The prompt is sampled again.
    Again,
    /// The prompt is sampled again by other workers, and the senders are barred. Holds the message to log.
    Barred(String),
    /// Further attempts are pointless, and the run fails. Holds the reason.
    Hopeless(String),
}

impl RunState {
    /// Rejects a worker's invalid answer: ends its lease and requeues the task for another worker.
    /// Returns `None` if the lease is not current.
    ///
    /// # Errors
    /// The caller is not joined.
    pub fn reject(
        &mut self,
        now: Seconds,
        id: &str,
        lease: u64,
        fence: u64,
        reason: &str,
    ) -> Result<Option<InvalidGroupAction>, Refusal> {
        self.touch(now, id)?;
        let Some(task) = self.board.task_of(lease) else { return Ok(None) };
        if self.board.check_lease(id, lease, fence) != Admission::Record {
            return Ok(None);
        }
        self.board.release(lease);
        let unusable = Unusable { worker: id.to_owned(), reason: reason.to_owned() };
        let action = self.record_invalid(now, task, &unusable);
        self.update_exclusions();
        Ok(Some(action))
    }

    /// Reopens recorded groups of the open step, given by prompt index, so that they are sampled again. Returns `None`
    /// and changes nothing if the step is not being trained, a newer version was published, or the sampling version has
    /// left the store.
    pub fn reopen(&mut self, now: Seconds, step: u64, groups: &[(u32, Unusable)]) -> Option<InvalidGroupAction> {
        let version = self.terms.version(Task { purpose: TaskKind::Train, step, slot: 0 });
        let is_training = self.phase == Phase::Train { step };
        let can_resample = is_training && self.served == Some(step) && self.has_version(version);
        if !can_resample || groups.is_empty() {
            return None;
        }

        let mut worst = InvalidGroupAction::Again;
        for (prompt_index, unusable) in groups {
            let task = Task { purpose: TaskKind::Train, step, slot: *prompt_index };
            self.done.remove(&task);
            self.no_signal.remove(&task);
            let action = self.record_invalid(now, task, unusable);
            let is_already_hopeless = matches!(worst, InvalidGroupAction::Hopeless(_));
            if action != InvalidGroupAction::Again && !is_already_hopeless {
                worst = action;
            }
        }
        self.advance(now);
        self.update_exclusions();
        Some(worst)
    }

    /// Records an invalid group and decides whether to retry, bar workers or fail the run.
    fn record_invalid(&mut self, now: Seconds, task: Task, unusable: &Unusable) -> InvalidGroupAction {
        let groups = self.invalid_groups.entry(task).or_default();
        groups.push(unusable.clone());
        let attempts = groups.len();
        let is_hopeless = attempts >= MAX_ATTEMPTS;
        let should_bar = attempts >= ATTEMPTS_TO_BAR && self.has_every_worker_failed(task);
        if !is_hopeless && !should_bar {
            return InvalidGroupAction::Again;
        }

        let reason = format!(
            "{attempts} groups for {} cannot be used, the last one by worker {}: {}",
            describe_task(task),
            self.describe_member(&unusable.worker),
            unusable.reason
        );
        if is_hopeless {
            return InvalidGroupAction::Hopeless(reason);
        }
        let senders: Vec<String> = self.invalid_senders(task).cloned().collect();
        self.bar(now, &senders, &reason).map_or(InvalidGroupAction::Again, InvalidGroupAction::Barred)
    }

    /// The sender of each invalid group of a task.
    fn invalid_senders(&self, task: Task) -> impl Iterator<Item = &String> {
        let groups = self.invalid_groups.get(&task).map(Vec::as_slice).unwrap_or_default();
        groups.iter().map(|group| &group.worker)
    }

    /// Bars workers from further prompts. Returns a message to log if any was newly barred.
    fn bar(&mut self, now: Seconds, ids: &[String], reason: &str) -> Option<String> {
        let newly_barred = self.members.bar(ids, reason);
        if newly_barred == 0 {
            return None;
        }
        if self.worker_count() == 0 {
            self.workers_gone_at = now;
        }
        Some(format!("{reason}; other workers get the prompts from now on"))
    }

    /// Whether a failure may be the worker's fault rather than the prompt's: it is the only worker and has answered
    /// nothing yet.
    pub(super) fn is_suspect(&self, id: &str) -> bool {
        let unproven = self.members.get(id).is_some_and(|member| member.delivered == 0);
        unproven && self.is_single_worker() && self.board.unfinished_count() >= MIN_TASKS_TO_SUSPECT
    }

    /// Counts a failure of a worker for which `is_suspect` holds.
    /// After two failures per unfinished task (at most `2 * MAX_SUSPECT_TASKS`), bars it and returns a message to log.
    pub(super) fn count_suspect_failure(&mut self, now: Seconds, id: &str, reason: &str) -> Option<String> {
        let limit = 2 * self.board.unfinished_count().min(MAX_SUSPECT_TASKS);
        let member = self.members.get_mut(id)?;
        member.doubts += 1;
        let failures = member.doubts;
        if failures < limit {
            return None;
        }

        let worker = self.describe_member(id);
        let message = format!(
            "worker {worker} could answer none of its first {failures} prompts, the last one because: {reason}"
        );
        self.bar(now, &[id.to_owned()], &message)
    }

    /// Whether every eligible worker has already failed the task.
    fn has_every_worker_failed(&self, task: Task) -> bool {
        let sent_invalid = |id: &str| self.invalid_senders(task).any(|sender| sender == id);
        self.members.eligible_workers().all(|id| sent_invalid(id) || self.board.has_failed(task, id))
    }

    /// Excludes the senders of invalid groups from those tasks while other workers remain.
    /// Call whenever workers join or leave, or tasks are loaded.
    pub(super) fn update_exclusions(&mut self) {
        for &task in self.invalid_groups.keys() {
            let excluded = if self.has_every_worker_failed(task) {
                Vec::new()
            } else {
                self.invalid_senders(task).cloned().collect()
            };
            self.board.exclude(task, excluded);
        }
    }
}

/// Names a task in messages, as in `slot 3 of step 1`.
fn describe_task(task: Task) -> String {
    let phase = match task.purpose {
        kind if kind.is_of_step() => format!("step {}", task.step + 1),
        TaskKind::Teach => format!("the labelling with {}", model_after(task.step)),
        kind if kind.checks_drift() => format!("the check for drift of {}", model_after(task.step)),
        _ => format!("the evaluation of {}", model_after(task.step)),
    };
    format!("slot {} of {phase}", task.slot)
}
