//! Hedging: a worker with spare capacity gets a second lease on prompts of the slowest worker, if it would finish them
//! clearly sooner. The first answer counts. Prompts are identified by their index on the board.

use super::Seconds;
use super::lease::Lease;
use super::run::RunState;
use super::speed::Cost;

/// A second lease is granted only if the first holder is expected to take this many times as long as the new one, since
/// speed estimates are noisy.
const MIN_SPEEDUP: f64 = 1.5;
/// An id that no member has. It stands for a worker that holds no lease and has failed no task.
const ANY_WORKER: &str = "";

/// The work of the worker that is expected to finish last.
struct Straggler {
    seconds_left: Seconds,
    /// Its prompts that may be hedged, the last one first.
    entries: Vec<usize>,
}

impl RunState {
    /// Selects prompts of the slowest worker for second leases, if `id` would finish them sooner after its `taken`
    /// other prompts. A worker that is left with nothing is remembered for `overdue`.
    pub(super) fn select_hedges(&mut self, now: Seconds, id: &str, taken: usize, capacity: usize) -> Vec<usize> {
        if capacity <= taken {
            return Vec::new();
        }
        let cost = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        let is_idle = taken == 0;
        // If a faster worker was already refused, skip the search: `overdue` signals when a second lease becomes
        // worthwhile.
        if is_idle && self.fastest_idle.is_some_and(|fastest| cost.duration(1) >= fastest.duration(1)) {
            return Vec::new();
        }

        let Some(mut entries) = self.find_worthwhile_hedges(now, id, cost, taken) else {
            if is_idle {
                self.fastest_idle = Some(cost);
            }
            return Vec::new();
        };
        entries.truncate(capacity - taken);
        entries
    }

    /// Selects second leases for a worker that would otherwise sample a later step, while the learner is waiting for
    /// the current one.
    pub(super) fn select_urgent_hedges(&self, now: Seconds, id: &str, capacity: usize) -> Vec<usize> {
        let cost = self.members.cost(id).unwrap_or(Cost::UNKNOWN);
        let mut entries = self.find_worthwhile_hedges(now, id, cost, 0).unwrap_or_default();
        entries.truncate(capacity);
        entries
    }

    /// Whether a worker that was refused work would now get a second lease, and so should request again.
    pub fn overdue(&mut self, now: Seconds) -> bool {
        let Some(mut cost) = self.fastest_idle else { return false };
        if cost == Cost::UNKNOWN {
            cost = self.members.fastest_cost().unwrap_or(Cost::UNKNOWN);
        }
        let is_overdue = self.find_worthwhile_hedges(now, ANY_WORKER, cost, 0).is_some();
        if is_overdue {
            self.fastest_idle = None;
        }
        is_overdue
    }

    /// Returns `id`'s share of the slowest worker's prompts, if it would finish them clearly sooner after its `taken`
    /// other prompts.
    fn find_worthwhile_hedges(&self, now: Seconds, id: &str, cost: Cost, taken: usize) -> Option<Vec<usize>> {
        let Straggler { seconds_left, mut entries } = self.find_straggler(now, id)?;
        let other_workers = self.worker_count().saturating_sub(1).max(1);
        let share = entries.len().div_ceil(other_workers);
        entries.truncate(share);

        let is_worthwhile = seconds_left > MIN_SPEEDUP * cost.duration(taken + share);
        is_worthwhile.then_some(entries)
    }

    /// Finds the slowest among the workers on whose prompts `id` may get a second lease.
    fn find_straggler(&self, now: Seconds, id: &str) -> Option<Straggler> {
        let fastest = self.members.fastest_cost()?;
        let expected_end = |lease: &Lease| {
            let cost = self.members.measured_cost(&lease.holder).unwrap_or(fastest);
            lease.granted_at + cost.duration(lease.batch_size)
        };

        // An overdue lease is expected to need as much time again as it is overdue. Of equal leases, the newest counts.
        let (seconds_left, slowest_id) = self
            .board
            .hedgeable_leases(id)
            .map(|(lease_id, lease)| ((expected_end(lease) - now).abs(), lease_id))
            .max_by(|(a_seconds, a_id), (b_seconds, b_id)| a_seconds.total_cmp(b_seconds).then(a_id.cmp(b_id)))?;
        let slowest = self.board.lease(slowest_id)?;

        let mut entries = Vec::new();
        for (_, lease) in self.board.hedgeable_leases(id) {
            if lease.holder != slowest.holder {
                continue;
            }
            // A worker that tops up holds prompts from several lease calls. Those of other calls count once overdue.
            if lease.granted_at == slowest.granted_at || expected_end(lease) < now {
                entries.push(lease.entry);
            }
        }
        // Last prompt first, since a holder that works in order reaches it last.
        entries.sort_unstable_by(|a, b| b.cmp(a));
        Some(Straggler { seconds_left, entries })
    }
}
