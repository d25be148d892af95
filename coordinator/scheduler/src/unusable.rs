//! Groups that nobody can train on: their slots go to workers that have not spoilt them. When there is none left, those that spoilt them get no more
//! prompts, and the run waits for others as it does without any worker.

use super::Seconds;
use super::lease::{Admission, Task, Unusable};
use super::members::Refusal;
use super::phase::Phase;
use super::run::RunState;
use quorum_core::Purpose;
use quorum_proto::v1::Role;

/// Unusable groups of one slot after which their workers get no more prompts, if no other worker is there.
const LEAST: usize = 3;
/// The same after which the run ends, whoever sent them.
const MOST: usize = 16;
/// What helps, mostly.
pub const ONE_BUILD: &str = "Run one build with the same model files everywhere";

/// What follows from an unusable group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Spoilt {
    /// Its slot is sampled again.
    Again,
    /// So it is, by others than those who spoilt it: what is said of them.
    Barred(String),
    /// Nobody can be expected to do better: why the run ends.
    Hopeless(String),
}

impl RunState {
    /// A worker's answer cannot be used: its lease is over, and another worker gets the task. `None`: it was of no current lease.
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
    ) -> Result<Option<Spoilt>, Refusal> {
        self.touch(now, id)?;
        let Some(task) = self.board.task_of(lease) else { return Ok(None) };
        if self.board.judge(id, lease, fence) != Admission::Record {
            return Ok(None);
        }
        self.board.release(lease);
        let spoilt = self.spoil(now, task, Unusable { worker: id.to_owned(), reason: reason.to_owned() });
        self.steer();
        Ok(Some(spoilt))
    }

    /// Groups of the open step, by slot, leave the ledger: they are sampled again. `None`: the step is not being trained, or its weights have moved
    /// on, or are no longer there, and nothing changes.
    pub fn reopen(&mut self, now: Seconds, step: u64, groups: &[(u32, Unusable)]) -> Option<Spoilt> {
        let version = self.terms.version(Task { purpose: Purpose::Train, step, slot: 0 });
        if self.phase != (Phase::Train { step }) || self.served != Some(step) || !self.has(version) || groups.is_empty()
        {
            return None;
        }
        let mut worst = Spoilt::Again;
        for (slot, unusable) in groups {
            let task = Task { purpose: Purpose::Train, step, slot: *slot };
            self.done.remove(&task);
            self.unpaid.remove(&task);
            match self.spoil(now, task, unusable.clone()) {
                Spoilt::Again => {}
                _ if matches!(worst, Spoilt::Hopeless(_)) => {}
                found => worst = found,
            }
        }
        self.advance(now);
        self.steer();
        Some(worst)
    }

    /// Books an unusable group and judges whether there is hope.
    fn spoil(&mut self, now: Seconds, task: Task, unusable: Unusable) -> Spoilt {
        let last = unusable.clone();
        let tries = self.spoilt.entry(task).or_default();
        tries.push(unusable);
        let n = tries.len();
        if n < LEAST || n < MOST && !self.all_failed(task) {
            return Spoilt::Again;
        }
        let of = match task.purpose {
            purpose if purpose.is_of_step() => format!("step {}", task.step + 1),
            Purpose::Teach => format!("the teacher's questions of version {}", task.step),
            _ => format!("the evaluation of version {}", task.step),
        };
        let (slot, worker) = (task.slot, self.who(&last.worker));
        let reason = format!(
            "{n} groups for slot {slot} of {of} cannot be used, the last one by worker {worker}: {}",
            last.reason
        );
        if n >= MOST {
            return Spoilt::Hopeless(reason);
        }
        let spoilers: Vec<String> = self.spoilt[&task].iter().map(|u| u.worker.clone()).collect();
        self.bar(now, &spoilers, &reason).map_or(Spoilt::Again, Spoilt::Barred)
    }

    /// Gives workers no more prompts; what is said of it, if they had any.
    fn bar(&mut self, now: Seconds, ids: &[String], reason: &str) -> Option<String> {
        let barred = self.members.bar(ids, reason);
        if barred > 0 && self.members.count(Role::RolloutWorker) == 0 {
            self.workers_gone_at = now;
        }
        (barred > 0).then(|| format!("{reason}; other workers get the prompts from now on"))
    }

    /// Whether it may be the worker that is wrong, not the prompts that it cannot answer: nobody else is there, and it has answered none yet.
    pub(super) fn doubtful(&self, id: &str) -> bool {
        let unproven = self.members.get(id).is_some_and(|m| m.delivered == 0);
        unproven && self.alone() && self.board.unfinished() >= LEAST
    }

    /// Books a prompt that such a worker could not answer. It tries many, each twice at most; then others get them: what is said of it.
    pub(super) fn doubt(&mut self, now: Seconds, id: &str, reason: &str) -> Option<String> {
        let most = 2 * self.board.unfinished().min(MOST);
        let member = self.members.get_mut(id)?;
        member.doubts += 1;
        let n = member.doubts;
        let told = || {
            format!(
                "worker {} could answer none of its first {n} prompts, the last one because: {reason}",
                self.who(id)
            )
        };
        (n >= most).then(told).and_then(|told| self.bar(now, &[id.to_owned()], &told))
    }

    /// Whether no worker is left that might answer the task.
    fn all_failed(&self, task: Task) -> bool {
        let tries = self.spoilt.get(&task).map_or(&[][..], Vec::as_slice);
        let failed = |id: &str| tries.iter().any(|u| u.worker == id) || self.board.failed(task, id);
        self.members.workers().all(failed)
    }

    /// Keeps spoilt tasks from those who spoilt them while there are others. To be called whenever workers come or go, or tasks are loaded.
    pub(super) fn steer(&mut self) {
        let of = |task: &Task| match self.all_failed(*task) {
            true => Vec::new(),
            false => self.spoilt[task].iter().map(|u| u.worker.clone()).collect(),
        };
        let kept: Vec<(Task, Vec<String>)> = self.spoilt.keys().map(|task| (*task, of(task))).collect();
        kept.into_iter().for_each(|(task, from)| self.board.keep_from(task, &from));
    }
}
