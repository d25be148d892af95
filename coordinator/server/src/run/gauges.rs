//! Gauges for the run's prompts, steps and ledger, and for its processes by role and state.

use super::tally::Tally;
use quorum_core::metric;
use quorum_labels::inputs::RunInputs;
use quorum_proto::v1::Role;
use quorum_scheduler::{MISSED_HEARTBEATS, RunState, Seconds};
use quorum_store::rundir::RunDir;
use std::collections::BTreeMap;

/// Seconds between gauge updates.
const EVERY: Seconds = 1.0;
/// Seconds for which a process that went silent is shown as lost.
const REMEMBERED: Seconds = 900.0;
/// Missed heartbeats after which a process is suspect.
const SUSPECT: f64 = MISSED_HEARTBEATS / 2.0;

/// A role's name in metrics and status.
pub(super) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Learner => "learner",
        Role::RolloutWorker => "rollout_worker",
        Role::Unspecified => "unspecified",
    }
}

/// A current member of the run.
struct MemberHealth<'a> {
    id: &'a str,
    role: Role,
    /// Whether its heartbeat is overdue.
    overdue: bool,
}

/// State carried between gauge updates.
#[derive(Debug, Default)]
pub(super) struct Gauges {
    set_at: Option<Seconds>,
    /// The role of each current or former member, and when it was last a member.
    seen: BTreeMap<String, (Role, Seconds)>,
}

impl Gauges {
    /// Forgets a process that left or is known to have exited, so that it is not shown as lost.
    pub(super) fn forget(&mut self, id: &str) {
        self.seen.remove(id);
    }

    /// Counts processes by role and state.
    fn count<'a>(
        &mut self,
        now: Seconds,
        members: impl Iterator<Item = MemberHealth<'a>>,
    ) -> BTreeMap<(&'static str, &'static str), u32> {
        let mut counts = BTreeMap::new();
        for MemberHealth { id, role, overdue } in members {
            let state = if overdue { "suspect" } else { "ready" };
            *counts.entry((role_name(role), state)).or_insert(0) += 1;
            match self.seen.get_mut(id) {
                Some(known) => *known = (role, now),
                None => {
                    self.seen.insert(id.to_owned(), (role, now));
                }
            }
        }
        self.seen.retain(|_, (_, at)| now - *at < REMEMBERED);
        for (role, _) in self.seen.values().filter(|(_, at)| *at < now) {
            *counts.entry((role_name(*role), "lost")).or_insert(0) += 1;
        }
        counts
    }

    /// Sets the gauges, at most once a second.
    pub(super) fn set(&mut self, now: Seconds, state: &RunState, tally: &Tally, inputs: &RunInputs, dir: &RunDir) {
        if self.set_at.is_some_and(|at| now - at < EVERY) {
            return;
        }
        self.set_at = Some(now);
        let (tasks, pending, leased, open) = state.counts();
        for (name, n) in [("ready", pending), ("leased", leased), ("graded", tasks - open)] {
            metric::COORDINATOR_PROMPTS.with([name]).set(n as f64);
        }
        let trained = state.committed() * u64::from(inputs.config.rollout.prompts_per_step);
        metric::COORDINATOR_PROMPTS.with(["trained"]).set(trained as f64);
        metric::COORDINATOR_PROMPTS.with(["quarantined"]).set(tally.quarantined as f64);
        metric::LEARNER_STEP.with([]).set(state.committed() as f64);
        let remaining = state.terms().steps.saturating_sub(state.committed());
        metric::COORDINATOR_STEPS_REMAINING.with([]).set(remaining as f64);
        let ledger = dir.ledger();
        let wal = ledger.with_extension("db-wal");
        let bytes = [ledger, wal].iter().filter_map(|path| std::fs::metadata(path).ok()).map(|m| m.len()).sum::<u64>();
        metric::COORDINATOR_LEDGER_BYTES.with([]).set(bytes as f64);
        self.workers_by_state(now, state);
    }

    fn workers_by_state(&mut self, now: Seconds, state: &RunState) {
        let overdue = now - SUSPECT * state.terms().heartbeat_seconds;
        let members = state.members().map(|(id, m)| MemberHealth {
            id: id.as_str(),
            role: m.role,
            overdue: m.last_seen < overdue,
        });
        let counts = self.count(now, members);
        for role in [Role::RolloutWorker, Role::Learner].map(role_name) {
            for state in ["ready", "suspect", "lost"] {
                let n = counts.get(&(role, state)).copied().unwrap_or(0);
                metric::COORDINATOR_WORKERS.with([role, state]).set(f64::from(n));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_goes_silent_is_lost_for_a_while_and_who_leaves_is_not() {
        let ready = |id| MemberHealth { id, role: Role::RolloutWorker, overdue: false };
        let overdue = |id| MemberHealth { overdue: true, ..ready(id) };
        let mut gauges = Gauges::default();
        let counts = gauges.count(0.0, [ready("a"), overdue("b"), ready("c")].into_iter());
        assert_eq!((counts[&("rollout_worker", "ready")], counts[&("rollout_worker", "suspect")]), (2, 1));
        gauges.forget("c");
        let counts = gauges.count(10.0, [ready("a")].into_iter());
        assert_eq!(
            (counts[&("rollout_worker", "ready")], counts[&("rollout_worker", "lost")]),
            (1, 1),
            "b alone is lost"
        );
        let counts = gauges.count(11.0, [ready("a"), ready("b")].into_iter());
        assert_eq!(counts.get(&("rollout_worker", "lost")), None, "b is back");
        let counts = gauges.count(11.0 + REMEMBERED, [ready("a")].into_iter());
        assert_eq!(counts.get(&("rollout_worker", "lost")), None, "that was long ago");
    }
}
