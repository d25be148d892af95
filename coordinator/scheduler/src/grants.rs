//! Who is given how much: first prompts that nobody has, as many as let all workers end together; then second leases on prompts that would be waited for.

use super::Seconds;
use super::lease::{Admission, Grant, Lease, Task};
use super::members::Refusal;
use super::phase::MISSED_HEARTBEATS;
use super::run::RunState;
use super::speed::{Cost, part};
use quorum_proto::v1::Role;
use std::collections::HashSet;

/// Prompts of a worker that has not answered yet.
const FIRST: usize = 2;
/// A second lease is worth it where the first holder is expected to take this many times as long as the newcomer: measured speeds are no better than that.
const GAIN: f64 = 1.5;
/// Least time that a lease is given to reach its worker.
const UNDER_WAY: Seconds = 5.0;

/// An engine that is still sampling, and has room again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopUp {
    /// Of its weights.
    pub version: u64,
    /// It takes new weights in the middle of responses: prompts of steps may be of any version.
    pub partial: bool,
}

impl RunState {
    /// Leases for a worker with room for `capacity` prompts. None while the version needed is not in the store.
    pub fn grant(&mut self, now: Seconds, id: &str, capacity: u32) -> Result<Vec<Grant>, Refusal> {
        if !self.takes_prompts(now, id, capacity)? {
            return Ok(Vec::new());
        }
        let (room, alone) = (capacity as usize, self.alone());
        let most = self.first_part(now, id, room);
        let mut tasks = self.board.free(id, most + 1, alone, |version| self.has(version));
        let nothing_left = tasks.len() <= most;
        tasks.truncate(most);
        let waits = self.board.open() > 0 && tasks.first().is_some_and(|task| *task >= self.board.len());
        let late = if waits && !alone { self.late_part(now, id, room) } else { Vec::new() };
        if !late.is_empty() {
            tasks = late;
        } else if nothing_left && !alone {
            tasks.extend(self.second_part(now, id, tasks.len(), room));
        }
        Ok(self.hand_out(now, id, &tasks, tasks.len()))
    }

    /// Leases for an engine that is still sampling and has room for `capacity` more. No second ones: they would slow what it holds.
    pub fn top_up(&mut self, now: Seconds, id: &str, capacity: u32, engine: TopUp) -> Result<Vec<Grant>, Refusal> {
        if !self.takes_prompts(now, id, capacity)? {
            return Ok(Vec::new());
        }
        // They take as long as the batch that they join.
        let batch = self.members.get(id).map_or(0, |m| m.speed.batch).max(capacity as usize);
        let most = self.first_part(now, id, batch).min(capacity as usize);
        let mut tasks = self.board.free(id, most, self.alone(), |asked| self.has(asked));
        // Where prompts of another version are first in line, the engine must come to its end for them.
        let joins =
            |(task, version): (Task, u64)| version == engine.version || engine.partial && task.purpose.is_of_step();
        tasks.truncate(tasks.iter().take_while(|&&task| joins(self.board.asked(task))).count());
        Ok(if tasks.is_empty() { Vec::new() } else { self.hand_out(now, id, &tasks, batch) })
    }

    fn takes_prompts(&mut self, now: Seconds, id: &str, capacity: u32) -> Result<bool, Refusal> {
        let member = self.members.touch(id, now)?;
        if member.role != Role::RolloutWorker {
            return Err(Refusal::Forbidden(format!("`{id}` is not a rollout worker")));
        }
        Ok(capacity > 0 && member.unfit.is_none() && !self.is_learners_turn())
    }

    fn hand_out(&mut self, now: Seconds, id: &str, tasks: &[usize], together: usize) -> Vec<Grant> {
        let takes = self.members.cost(id).map_or(0.0, |cost| cost.of(together));
        if let Some(member) = self.members.get_mut(id) {
            member.speed.free = now + takes;
            member.speed.batch = member.speed.batch.max(together);
        }
        self.turns.iter_mut().filter(|_| !tasks.is_empty()).for_each(|turns| turns.wakes(id));
        self.board.grant(now, id, tasks, together, self.terms.lease_seconds)
    }

    /// Whether there is but one worker that gets prompts.
    pub(super) fn alone(&self) -> bool {
        self.members.count(Role::RolloutWorker) <= 1
    }

    /// Ends a lease whose task needs no answer. True if it must be made durable now and reported with `recorded`.
    pub fn give_up(&mut self, now: Seconds, id: &str, grant: &Grant) -> bool {
        let open = self.board.judge(id, grant.lease, grant.fence) == Admission::Record;
        if open {
            self.settle(now, grant.lease);
        }
        open
    }

    /// Takes back leases that never reached their holder.
    pub fn ungrant(&mut self, grants: &[Grant]) {
        let ids: HashSet<u64> = grants.iter().map(|g| g.lease).collect();
        let taken = self.board.take_back(|id, _, _| ids.contains(&id));
        self.ended.extend(taken.iter().map(|(lease, _)| (*lease, "not delivered")));
    }

    /// A worker says that it holds no lease. Takes back those that have had time to reach it: the reply was lost, and their deadline may be hours away.
    /// True if there were any.
    pub fn holds_nothing(&mut self, now: Seconds, id: &str) -> bool {
        let granted_before = now - UNDER_WAY.max(MISSED_HEARTBEATS * self.terms.heartbeat_seconds);
        let due_before = granted_before + self.terms.lease_seconds;
        let taken = self.board.take_back(|_, holder, deadline| deadline < due_before && holder == id);
        self.ended.extend(taken.iter().map(|(lease, _)| (*lease, "not delivered")));
        !taken.is_empty()
    }

    /// How many prompts without a lease the worker may take.
    fn first_part(&self, now: Seconds, id: &str, room: usize) -> usize {
        if room <= 1 || self.alone() {
            return room;
        }
        let pending = self.board.pending();
        let Some(own) = self.members.get(id).and_then(|m| m.speed.cost()) else {
            return FIRST.min(pending.div_ceil(self.members.count(Role::RolloutWorker))).clamp(1, room);
        };
        let others = self.members.peers(id).map(|m| m.speed);
        let others: Vec<_> = others.filter_map(|s| Some((s.free - now, s.cost()?))).collect();
        part(self.members.share_of_peers(pending), room, own, &others)
    }

    /// Prompts of the worker that is expected to end last, if this one, which takes `taken` others before, ends earlier with its part of them.
    fn second_part(&mut self, now: Seconds, id: &str, taken: usize, room: usize) -> Vec<usize> {
        let own = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        // Where a quicker one was sent away, `overdue` tells when there is something.
        if room <= taken || taken == 0 && self.idle.is_some_and(|quickest| own.of(1) >= quickest.of(1)) {
            return Vec::new();
        }
        let Some(mut tasks) = self.worth(now, id, own, taken) else {
            if taken == 0 {
                self.idle = Some(own);
            }
            return Vec::new();
        };
        tasks.truncate(self.helping(&tasks).min(room - taken));
        tasks
    }

    /// The same where there are prompts of later steps, too: the learner waits for those of this one.
    fn late_part(&self, now: Seconds, id: &str, room: usize) -> Vec<usize> {
        let own = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        let mut tasks = self.worth(now, id, own, 0).unwrap_or_default();
        tasks.truncate(self.helping(&tasks).min(room));
        tasks
    }

    /// Whether a worker that was sent away would be given a second lease now: it must ask again.
    pub fn overdue(&mut self, now: Seconds) -> bool {
        let Some(idle) = self.idle else { return false };
        let own = if idle == Cost::UNKNOWN { self.members.cost("").unwrap_or(idle) } else { idle };
        let overdue = self.worth(now, "", own, 0).is_some();
        if overdue {
            self.idle = None;
        }
        overdue
    }

    /// The prompts of the last worker, if a newcomer ends clearly earlier with its part of them, after `taken` others.
    fn worth(&self, now: Seconds, id: &str, own: Cost, taken: usize) -> Option<Vec<usize>> {
        let (left, tasks) = self.last(now, id)?;
        (left > GAIN * own.of(taken + self.helping(&tasks))).then_some(tasks)
    }

    /// Part of a worker's prompts that each of the others takes over.
    fn helping(&self, tasks: &[usize]) -> usize {
        tasks.len().div_ceil(self.members.count(Role::RolloutWorker).saturating_sub(1).max(1))
    }

    /// Seconds until the last of the workers is expected to end, and those of its prompts that `id` may have a second lease on.
    fn last(&self, now: Seconds, id: &str) -> Option<(Seconds, Vec<usize>)> {
        let quickest = self.members.cost("")?;
        let end = |lease: &Lease| {
            let known = self.members.get(&lease.holder).and_then(|m| m.speed.cost());
            lease.granted + known.unwrap_or(quickest).of(lease.together)
        };
        // Whoever is late is expected to be late as long again.
        let all = self.board.single(id).map(|(number, lease)| ((end(lease) - now).abs(), number, lease));
        let (left, _, last) = all.max_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)))?;
        // One that tops up holds prompts of many calls.
        let same = |l: &&Lease| l.holder == last.holder && (l.granted == last.granted || end(l) < now);
        let mut tasks: Vec<usize> = self.board.single(id).map(|(_, l)| l).filter(same).map(|l| l.entry).collect();
        // From the last: a holder that answers one by one comes to it last.
        tasks.sort_unstable_by(|a, b| b.cmp(a));
        Some((left, tasks))
    }
}
