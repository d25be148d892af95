//! Assigns work: first unleased prompts, shared so that all workers finish together; then second (hedged) leases on
//! stragglers' prompts.

use super::Seconds;
use super::lease::{Admission, Grant, Lease};
use super::members::Refusal;
use super::phase::MISSED_HEARTBEATS;
use super::run::RunState;
use super::speed::{Cost, part};
use quorum_core::Task;
use quorum_proto::v1::Role;
use std::collections::HashSet;

/// Maximum prompts for a worker whose speed is not known yet.
const FIRST: usize = 2;
/// A second lease is granted only if the first holder is expected to take this many times as long as the new one, since
/// speed estimates are noisy.
const GAIN: f64 = 1.5;
/// Minimum time allowed for a lease to reach its worker.
const UNDER_WAY: Seconds = 5.0;

/// An engine that is still sampling and has free capacity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopUp {
    /// Version of the engine's weights.
    pub version: u64,
    /// The engine switches weights mid-response, so it accepts step prompts of any version.
    pub partial: bool,
}

impl RunState {
    /// Grants up to `capacity` leases to a worker. Grants none while the required version is not in the store.
    pub fn grant(&mut self, now: Seconds, id: &str, capacity: u32) -> Result<Vec<Grant>, Refusal> {
        if !self.takes_prompts(now, id, capacity)? {
            return Ok(Vec::new());
        }
        let limit = capacity as usize;
        let alone = self.alone();
        let most = self.first_part(now, id, limit);
        let mut tasks = self.board.free(id, most + 1, alone, |version| self.has(version));
        let nothing_left = tasks.len() <= most;
        tasks.truncate(most);
        let waits = self.board.open() > 0 && tasks.first().is_some_and(|task| *task >= self.board.len());
        let late = if waits && !alone { self.late_part(now, id, limit) } else { Vec::new() };
        if !late.is_empty() {
            tasks = late;
        } else if nothing_left && !alone {
            tasks.extend(self.second_part(now, id, tasks.len(), limit));
        }
        Ok(self.hand_out(now, id, &tasks, tasks.len()))
    }

    /// Grants up to `capacity` more leases to an engine that is still sampling.
    /// Grants no second leases, which would slow its current batch.
    pub fn top_up(&mut self, now: Seconds, id: &str, capacity: u32, engine: TopUp) -> Result<Vec<Grant>, Refusal> {
        if !self.takes_prompts(now, id, capacity)? {
            return Ok(Vec::new());
        }
        // The new prompts take as long as the batch they join.
        let batch = self.members.get(id).map_or(0, |m| m.speed.batch).max(capacity as usize);
        let most = self.first_part(now, id, batch).min(capacity as usize);
        let mut tasks = self.board.free(id, most, self.alone(), |required| self.has(required));
        // Stop at the first prompt that needs another version: the engine must drain before it can load that version.
        let joins =
            |(task, version): (Task, u64)| version == engine.version || engine.partial && task.purpose.is_of_step();
        tasks.truncate(tasks.iter().take_while(|&&task| joins(self.board.task_and_version(task))).count());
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

    /// Whether at most one worker is eligible for prompts.
    pub(super) fn alone(&self) -> bool {
        self.members.count(Role::RolloutWorker) <= 1
    }

    /// Ends a lease whose task needs no answer.
    /// If this returns true, the caller must persist the result and call `recorded`.
    pub fn give_up(&mut self, now: Seconds, id: &str, grant: &Grant) -> bool {
        let open = self.board.judge(id, grant.lease, grant.fence) == Admission::Record;
        if open {
            self.settle(now, grant.lease);
        }
        open
    }

    /// Revokes leases that never reached their holder.
    pub fn ungrant(&mut self, grants: &[Grant]) {
        let ids: HashSet<u64> = grants.iter().map(|g| g.lease).collect();
        let taken = self.board.take_back(|id, _, _| ids.contains(&id));
        self.ended.extend(taken.iter().map(|(lease, _)| (*lease, "not delivered")));
    }

    /// Called when a worker reports holding no lease. Revokes its leases that should have arrived by now: the reply was
    /// lost, and their deadline may be hours away. Returns whether any were revoked.
    pub fn holds_nothing(&mut self, now: Seconds, id: &str) -> bool {
        let granted_before = now - UNDER_WAY.max(MISSED_HEARTBEATS * self.terms.heartbeat_seconds);
        let due_before = granted_before + self.terms.lease_seconds;
        let taken = self.board.take_back(|_, holder, deadline| deadline < due_before && holder == id);
        self.ended.extend(taken.iter().map(|(lease, _)| (*lease, "not delivered")));
        !taken.is_empty()
    }

    /// Number of unleased prompts that the worker may take.
    fn first_part(&self, now: Seconds, id: &str, capacity: usize) -> usize {
        if capacity <= 1 || self.alone() {
            return capacity;
        }
        let pending = self.board.pending();
        let Some(own) = self.members.get(id).and_then(|m| m.speed.cost()) else {
            return FIRST.min(pending.div_ceil(self.members.count(Role::RolloutWorker))).clamp(1, capacity);
        };
        let others = self.members.peers(id).map(|m| m.speed);
        let others: Vec<_> = others.filter_map(|s| Some((s.free - now, s.cost()?))).collect();
        part(self.members.share_of_peers(pending), capacity, own, &others)
    }

    /// Selects prompts of the slowest worker for second leases, if `id` would finish them sooner after its `taken`
    /// other prompts.
    fn second_part(&mut self, now: Seconds, id: &str, taken: usize, capacity: usize) -> Vec<usize> {
        let own = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        // If a faster worker was already refused, skip the search: `overdue` signals when a second lease becomes
        // worthwhile.
        if capacity <= taken || taken == 0 && self.idle.is_some_and(|quickest| own.of(1) >= quickest.of(1)) {
            return Vec::new();
        }
        let Some(mut tasks) = self.worth(now, id, own, taken) else {
            if taken == 0 {
                self.idle = Some(own);
            }
            return Vec::new();
        };
        tasks.truncate(self.helping(&tasks).min(capacity - taken));
        tasks
    }

    /// Like `second_part`, but used when only prompts of later steps are pending, since the learner is waiting for the
    /// current step.
    fn late_part(&self, now: Seconds, id: &str, capacity: usize) -> Vec<usize> {
        let own = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        let mut tasks = self.worth(now, id, own, 0).unwrap_or_default();
        tasks.truncate(self.helping(&tasks).min(capacity));
        tasks
    }

    /// Whether a worker that was refused work would now get a second lease, and so should request again.
    pub fn overdue(&mut self, now: Seconds) -> bool {
        let Some(idle) = self.idle else { return false };
        let own = if idle == Cost::UNKNOWN { self.members.cost("").unwrap_or(idle) } else { idle };
        let overdue = self.worth(now, "", own, 0).is_some();
        if overdue {
            self.idle = None;
        }
        overdue
    }

    /// Returns the slowest worker's prompts if `id` would finish its share of them clearly sooner, after its `taken`
    /// other prompts.
    fn worth(&self, now: Seconds, id: &str, own: Cost, taken: usize) -> Option<Vec<usize>> {
        let (left, tasks) = self.last(now, id)?;
        (left > GAIN * own.of(taken + self.helping(&tasks))).then_some(tasks)
    }

    /// Number of a slow worker's prompts that each other worker takes over.
    fn helping(&self, tasks: &[usize]) -> usize {
        tasks.len().div_ceil(self.members.count(Role::RolloutWorker).saturating_sub(1).max(1))
    }

    /// Returns the seconds until the slowest worker is expected to finish, and those of its prompts on which `id` may
    /// get a second lease.
    fn last(&self, now: Seconds, id: &str) -> Option<(Seconds, Vec<usize>)> {
        let quickest = self.members.cost("")?;
        let end = |lease: &Lease| {
            let known = self.members.get(&lease.holder).and_then(|m| m.speed.cost());
            lease.granted + known.unwrap_or(quickest).of(lease.together)
        };
        // An overdue lease is expected to need as much time again as it is overdue.
        let all = self.board.single(id).map(|(number, lease)| ((end(lease) - now).abs(), number, lease));
        let (left, _, last) = all.max_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)))?;
        // A worker that tops up holds prompts from several lease calls.
        let same = |l: &&Lease| l.holder == last.holder && (l.granted == last.granted || end(l) < now);
        let mut tasks: Vec<usize> = self.board.single(id).map(|(_, l)| l).filter(same).map(|l| l.entry).collect();
        // Last prompt first, since a holder that works in order reaches it last.
        tasks.sort_unstable_by(|a, b| b.cmp(a));
        Some((left, tasks))
    }
}
