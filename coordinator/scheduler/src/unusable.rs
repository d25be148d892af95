//! Invalid groups: their prompts are reassigned to other workers. If no other worker is left, the senders are barred
//! from further prompts, and the run waits for new workers as if it had none.

use super::Seconds;
use super::lease::{Admission, Unusable};
use super::members::Refusal;
use super::phase::Phase;
use super::run::RunState;
use quorum_core::{Task, TaskKind};
use quorum_proto::v1::Role;

/// Number of invalid groups for one prompt after which their senders are barred, if no other worker is available.
const LEAST: usize = 3;
/// Number of invalid groups for one prompt, from any workers, after which the run fails.
const MOST: usize = 16;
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
        if self.board.judge(id, lease, fence) != Admission::Record {
            return Ok(None);
        }
        self.board.release(lease);
        let action = self.record_invalid(now, task, Unusable { worker: id.to_owned(), reason: reason.to_owned() });
        self.steer();
        Ok(Some(action))
    }

    /// Reopens recorded groups of the open step, given by prompt index, so that they are sampled again. Returns `None`
    /// and changes nothing if the step is not being trained, a newer version was published, or the sampling version has
    /// left the store.
    pub fn reopen(&mut self, now: Seconds, step: u64, groups: &[(u32, Unusable)]) -> Option<InvalidGroupAction> {
        let version = self.terms.version(Task { purpose: TaskKind::Train, step, slot: 0 });
        if self.phase != (Phase::Train { step }) || self.served != Some(step) || !self.has(version) || groups.is_empty()
        {
            return None;
        }
        let mut worst = InvalidGroupAction::Again;
        for (prompt_index, unusable) in groups {
            let task = Task { purpose: TaskKind::Train, step, slot: *prompt_index };
            self.done.remove(&task);
            self.no_signal.remove(&task);
            match self.record_invalid(now, task, unusable.clone()) {
                InvalidGroupAction::Again => {}
                _ if matches!(worst, InvalidGroupAction::Hopeless(_)) => {}
                found => worst = found,
            }
        }
        self.advance(now);
        self.steer();
        Some(worst)
    }

    /// Records an invalid group and decides whether to retry, bar workers or fail the run.
    fn record_invalid(&mut self, now: Seconds, task: Task, unusable: Unusable) -> InvalidGroupAction {
        let last = unusable.clone();
        let tries = self.invalid_groups.entry(task).or_default();
        tries.push(unusable);
        let n = tries.len();
        if n < LEAST || n < MOST && !self.all_failed(task) {
            return InvalidGroupAction::Again;
        }
        let of = match task.purpose {
            kind if kind.is_of_step() => format!("step {}", task.step + 1),
            TaskKind::Teach => format!("the labelling with {}", crate::model_after(task.step)),
            _ => format!("the evaluation of {}", crate::model_after(task.step)),
        };
        let prompt_index = task.slot;
        let worker = self.who(&last.worker);
        let reason = format!(
            "{n} groups for slot {prompt_index} of {of} cannot be used, the last one by worker {worker}: {}",
            last.reason
        );
        if n >= MOST {
            return InvalidGroupAction::Hopeless(reason);
        }
        let senders: Vec<String> = self.invalid_groups[&task].iter().map(|u| u.worker.clone()).collect();
        self.bar(now, &senders, &reason).map_or(InvalidGroupAction::Again, InvalidGroupAction::Barred)
    }

    /// Bars workers from further prompts. Returns a message to log if any was newly barred.
    fn bar(&mut self, now: Seconds, ids: &[String], reason: &str) -> Option<String> {
        let barred = self.members.bar(ids, reason);
        if barred > 0 && self.members.count(Role::RolloutWorker) == 0 {
            self.workers_gone_at = now;
        }
        (barred > 0).then(|| format!("{reason}; other workers get the prompts from now on"))
    }

    /// Whether a failure may be the worker's fault rather than the prompt's: it is the only worker and has answered
    /// nothing yet.
    pub(super) fn doubtful(&self, id: &str) -> bool {
        let unproven = self.members.get(id).is_some_and(|m| m.delivered == 0);
        unproven && self.alone() && self.board.unfinished() >= LEAST
    }

    /// Counts a failure of a `doubtful` worker.
    /// After two failures per unfinished task (at most `2 * MOST`), bars it and returns a message to log.
    pub(super) fn doubt(&mut self, now: Seconds, id: &str, reason: &str) -> Option<String> {
        let most = 2 * self.board.unfinished().min(MOST);
        let member = self.members.get_mut(id)?;
        member.doubts += 1;
        let n = member.doubts;
        let message = || {
            format!(
                "worker {} could answer none of its first {n} prompts, the last one because: {reason}",
                self.who(id)
            )
        };
        (n >= most).then(message).and_then(|message| self.bar(now, &[id.to_owned()], &message))
    }

    /// Whether every eligible worker has already failed the task.
    fn all_failed(&self, task: Task) -> bool {
        let tries = self.invalid_groups.get(&task).map_or(&[][..], Vec::as_slice);
        let failed = |id: &str| tries.iter().any(|u| u.worker == id) || self.board.failed(task, id);
        self.members.workers().all(failed)
    }

    /// Excludes the senders of invalid groups from those tasks while other workers remain.
    /// Call whenever workers join or leave, or tasks are loaded.
    pub(super) fn steer(&mut self) {
        let of = |task: &Task| match self.all_failed(*task) {
            true => Vec::new(),
            false => self.invalid_groups[task].iter().map(|u| u.worker.clone()).collect(),
        };
        let exclusions: Vec<(Task, Vec<String>)> = self.invalid_groups.keys().map(|task| (*task, of(task))).collect();
        exclusions.into_iter().for_each(|(task, from)| self.board.exclude(task, &from));
    }
}
