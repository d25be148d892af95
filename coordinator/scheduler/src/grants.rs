//! Decides which prompts a worker gets. The *board* lists the prompts that the run needs now, and who holds each.
//! An *entry* is an index into that list, in which the current phase's prompts come before those of later steps.
//!
//! Prompts that nobody holds are shared out by the workers' speeds, so that all workers finish at the same time. Once
//! none are left, an idle worker gets a second lease on a slow worker's prompt, and the first answer wins. The module
//! `hedging` selects those *hedged* prompts.

use super::Seconds;
use super::lease::{Grant, NOT_DELIVERED};
use super::members::Refusal;
use super::phase::MISSED_HEARTBEATS;
use super::run::RunState;
use super::speed::balanced_share;
use quorum_proto::v1::Role;
use std::collections::HashSet;

/// A worker whose speed is not known yet gets at most this many prompts.
const MAX_UNMEASURED_PROMPTS: usize = 2;
/// A lease has at least this long to reach its worker.
const MIN_DELIVERY_SECONDS: Seconds = 5.0;

/// A request for more prompts from an engine that is still sampling, and has room for them in its running batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopUp {
    /// The version of the engine's weights.
    pub version: u64,
    /// The engine can switch weights within a response, so it accepts a step's prompts for any version.
    pub partial: bool,
}

impl RunState {
    /// Grants up to `capacity` leases to a worker. A prompt is leased only once the weights that it needs are
    /// published.
    pub fn grant(&mut self, now: Seconds, id: &str, capacity: u32) -> Result<Vec<Grant>, Refusal> {
        if !self.admit_lease_request(now, id, capacity)? {
            return Ok(Vec::new());
        }
        let capacity = capacity as usize;
        let is_only_worker = self.is_single_worker();

        // Selecting one more than the worker's share shows whether anything is left for the others. A worker gets a
        // prompt on which it has failed only if there is no other worker.
        let share = self.pending_share(now, id, capacity);
        let mut entries = self.board.select_pending(id, share + 1, is_only_worker, |version| self.has_version(version));
        let nothing_left = entries.len() <= share;
        entries.truncate(share);

        if !is_only_worker {
            // With asynchronous rollouts, the board has prompts of later steps too. Helping a slow worker to finish the
            // current step comes before those.
            let starts_ahead = entries.first().is_some_and(|&entry| entry >= self.board.phase_len());
            let leaves_phase_unfinished = starts_ahead && self.board.open_count() > 0;
            let urgent =
                if leaves_phase_unfinished { self.select_urgent_hedges(now, id, capacity) } else { Vec::new() };
            if !urgent.is_empty() {
                entries = urgent;
            } else if nothing_left {
                entries.extend(self.select_hedges(now, id, entries.len(), capacity));
            }
        }
        Ok(self.hand_out(now, id, &entries, entries.len()))
    }

    /// Grants up to `capacity` more leases to an engine that is still sampling.
    /// It grants no hedged leases, because they would slow down the running batch.
    pub fn top_up(&mut self, now: Seconds, id: &str, capacity: u32, engine: TopUp) -> Result<Vec<Grant>, Refusal> {
        if !self.admit_lease_request(now, id, capacity)? {
            return Ok(Vec::new());
        }
        let capacity = capacity as usize;

        // The new prompts take as long as the batch that they join. Only a full batch is topped up, so the worker's
        // largest batch so far gives its size.
        let largest_batch = self.members.get(id).map_or(0, |member| member.speed.largest_batch);
        let batch_size = largest_batch.max(capacity);
        let share = self.pending_share(now, id, batch_size).min(capacity);
        let pending =
            self.board.select_pending(id, share, self.is_single_worker(), |version| self.has_version(version));

        // Stop at the first prompt that needs another version: the engine must drain before it can load that version.
        let can_join_batch = |&entry: &usize| {
            let (task, version) = self.board.task_and_version(entry);
            version == engine.version || (engine.partial && task.purpose.is_of_step())
        };
        let entries: Vec<usize> = pending.into_iter().take_while(can_join_batch).collect();
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        Ok(self.hand_out(now, id, &entries, batch_size))
    }

    /// Checks that the caller is a joined worker, and returns whether it may get prompts now.
    fn admit_lease_request(&mut self, now: Seconds, id: &str, capacity: u32) -> Result<bool, Refusal> {
        let member = self.members.touch(id, now)?;
        if member.role != Role::RolloutWorker {
            return Err(Refusal::Forbidden(format!("`{id}` is not a rollout worker")));
        }
        let is_barred = member.unfit.is_some();
        Ok(capacity > 0 && !is_barred && !self.is_learners_turn())
    }

    /// Leases the board's `entries` to a worker, and estimates when it will have finished them.
    fn hand_out(&mut self, now: Seconds, id: &str, entries: &[usize], batch_size: usize) -> Vec<Grant> {
        let expected_seconds = self.members.cost(id).map_or(0.0, |cost| cost.duration(batch_size));
        if let Some(member) = self.members.get_mut(id) {
            member.speed.busy_until = now + expected_seconds;
            member.speed.largest_batch = member.speed.largest_batch.max(batch_size);
        }
        // If the worker's servers share their GPUs with the learner, a lease makes them wake up and take the GPUs.
        if let Some(turns) = &mut self.turns
            && !entries.is_empty()
        {
            turns.mark_awake(id);
        }
        entries.iter().map(|&entry| self.board.grant(now, id, entry, batch_size, self.terms.lease_seconds)).collect()
    }

    /// Revokes leases that never reached their holder.
    pub fn ungrant(&mut self, grants: &[Grant]) {
        let ids: HashSet<u64> = grants.iter().map(|grant| grant.lease).collect();
        self.revoke_leases(NOT_DELIVERED, |id, _| ids.contains(&id));
    }

    /// Handles a worker's report that it holds no lease. If it was granted some long enough ago, the reply must have
    /// been lost, and they are revoked now instead of at their deadline. Returns whether any were revoked.
    pub fn holds_nothing(&mut self, now: Seconds, id: &str) -> bool {
        let granted_before = now - MIN_DELIVERY_SECONDS.max(MISSED_HEARTBEATS * self.terms.heartbeat_seconds);
        // A lease stores its deadline, and not the time at which it was granted.
        let due_before = granted_before + self.terms.lease_seconds;
        let revoked = self.revoke_leases(NOT_DELIVERED, |_, lease| lease.deadline < due_before && lease.holder == id);
        !revoked.is_empty()
    }

    /// Returns how many of the prompts that nobody holds this worker may take.
    fn pending_share(&self, now: Seconds, id: &str, capacity: usize) -> usize {
        if capacity <= 1 || self.is_single_worker() {
            return capacity;
        }
        let pending = self.board.pending_count();
        // A worker's cost says how long it takes for a batch of a given size.
        let Some(cost) = self.members.measured_cost(id) else {
            let equal_share = pending.div_ceil(self.worker_count());
            return equal_share.min(MAX_UNMEASURED_PROMPTS).clamp(1, capacity);
        };

        // In a large cluster, the worker is compared with only some of the others, its peers. They divide their
        // proportion of the pending prompts so that they will all finish together.
        let mut peers = Vec::new();
        for peer in self.members.peers(id) {
            if let Some(peer_cost) = peer.speed.cost() {
                peers.push((peer.speed.busy_until - now, peer_cost));
            }
        }
        balanced_share(self.members.share_of_peers(pending), capacity, cost, &peers)
    }
}
