//! Gauges for the run's prompts, steps and ledger, and for its processes by role and state.

use super::tally::Tally;
use quorum_core::metric;
use quorum_proto::v1::Role;
use quorum_scheduler::{MISSED_HEARTBEATS, RunState, Seconds};
use quorum_store::rundir::RunDir;
use quorum_votes::inputs::RunInputs;
use std::collections::BTreeMap;

/// Seconds between gauge updates.
const EVERY: Seconds = 1.0;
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

/// State carried between gauge updates.
#[derive(Debug, Default)]
pub(super) struct Gauges {
    set_at: Option<Seconds>,
}

impl Gauges {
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
        set_member_counts(now, state);
    }
}

fn set_member_counts(now: Seconds, state: &RunState) {
    let overdue = now - SUSPECT * state.terms().heartbeat_seconds;
    let mut counts: BTreeMap<(&str, &str), u32> = BTreeMap::new();
    for (_, member) in state.members() {
        let health = if member.last_seen < overdue { "suspect" } else { "ready" };
        *counts.entry((role_name(member.role), health)).or_default() += 1;
    }
    for (_, lost) in state.lost_members() {
        *counts.entry((role_name(lost.member.role), "lost")).or_default() += 1;
    }

    for role in [Role::RolloutWorker, Role::Learner].map(role_name) {
        for health in ["ready", "suspect", "lost"] {
            let count = counts.get(&(role, health)).copied().unwrap_or(0);
            metric::COORDINATOR_WORKERS.with([role, health]).set(f64::from(count));
        }
    }
}
