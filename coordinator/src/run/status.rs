//! The run as JSON for `/status`.

use super::actor::Actor;
use super::command::RunEnd;
use super::gauges::role_name;
use quorum_core::TaskKind;
use quorum_scheduler::{Member, Phase};
use quorum_store::record::text::phase_fields;
use quorum_votes::evaluate::metrics_by_version;
use serde_json::{Value, json};

impl Actor {
    /// The run's status, and the reason if it failed or was halted.
    fn standing(&self) -> (&'static str, Option<String>) {
        match &*self.end.borrow() {
            None => ("running", None),
            Some(end @ (RunEnd::Failed(reason) | RunEnd::FailedForGood(reason) | RunEnd::Halted(reason))) => {
                (end.word(), Some(reason.clone()))
            }
            Some(end) => (end.word(), None),
        }
    }

    fn members(&self) -> Vec<Value> {
        let held = self.state.held();
        let leases = |id: &str| held.get(id).copied().unwrap_or(0);
        self.state.members().map(|(id, member)| self.describe_member(id, member, leases(id))).collect()
    }

    fn lost_members(&self) -> Vec<Value> {
        let mut described = Vec::new();
        for (id, lost) in self.state.lost_members() {
            let mut fields = self.describe_member(id, &lost.member, 0);
            fields["tokens_per_second"] = 0.0.into();
            fields["lost_seconds_ago"] = (self.epoch.now() - lost.lost_at).into();
            described.push(fields);
        }
        described
    }

    fn describe_member(&self, id: &str, m: &Member, leases: usize) -> Value {
        let now = self.epoch.now();
        let (whence, relay) = self.weights.fanout.whence(id);
        json!({
            "id": id,
            "role": role_name(m.role),
            "rank": m.rank,
            "pid": m.pid,
            "version": m.version,
            "instruction_set": m.instruction_set,
            "leases": leases,
            "delivered": m.delivered,
            "tokens_per_second": m.tokens_per_second,
            "generated_tokens": m.generated_tokens,
            "metrics_address": m.metrics_address,
            "relay": relay,
            "weights": whence.map(|w| json!({
                "version": w.version,
                "from": if w.source.is_empty() { "coordinator" } else { w.source.as_str() },
                "transport": w.transport,
                "bytes": w.bytes,
                "seconds": w.seconds,
                "hops": w.hops,
            })),
            "joined_seconds_ago": now - m.joined,
            "last_seen_seconds_ago": now - m.last_seen,
            "host": m.host,
            "starting": m.starting,
        })
    }

    pub(super) fn status(&self) -> Value {
        let (tasks, pending, leased, open) = self.state.counts();
        let steps = self.state.terms().steps;
        let committed = self.state.committed();
        let (state, reason) = self.standing();
        let tally = &self.observed.tally;
        let pace = tally.pace.newest().map(|newest| {
            let [wait, sample, train] = newest.parts.map(|(_, seconds)| seconds);
            json!({
                "step_seconds": newest.seconds,
                "sample_seconds": sample,
                "wait_seconds": wait,
                "train_seconds": train,
                "tokens_per_second": newest.tokens_per_second,
                "seconds_left": tally.pace.seconds_left(self.state.terms(), committed),
            })
        });
        let tasks_per_row = match (self.state.phase(), self.inputs.sample_only) {
            (Phase::Evaluate { .. }, _) => TaskKind::EVALUATION.len(),
            (Phase::Answer, Some(kind)) => kind.task_kinds().len().max(1),
            _ => 1,
        };
        let questions = self.state.terms().questions;
        let evaluations = metrics_by_version(&self.evaluations, questions);
        json!({
            "run_id": self.epoch.run_id,
            "rewinds": tally.rewinds,
            "run_dir": self.dir.path().display().to_string(),
            "epoch": self.epoch.number,
            "config_digest": self.inputs.config_digest,
            "state": state,
            "reason": reason,
            "phase": self.state.phase().describe(),
            "doing": phase_fields(self.state.phase()),
            "complete": self.state.phase() == Phase::Complete,
            "steps": steps,
            "committed": committed,
            "pace": pace,
            "waiting": self.waiting_for().map(|w| json!({
                "for": w.whom, "seconds": w.seconds, "limit_seconds": w.limit, "text": w.text(), "lost": w.lost,
            })),
            "serving_version": self.state.served(),
            "versions_held": self.weights.held(),
            "learner": {
                "ranks": self.state.terms().ranks,
                "formed": self.state.group_formed(),
                "missing": self.state.missing_ranks(),
                "generation": self.state.generation(),
            },
            "tasks": { "all": tasks, "pending": pending, "leased": leased, "open": open },
            "rows": { "all": tasks / tasks_per_row, "done": (tasks - open) / tasks_per_row },
            "test_seconds_left": tally.pace.seconds_left_in_test(),
            "final_check": tally.final_check,
            "repeating": self.observed.repeating,
            "teacher": tally.teacher.to_json(),
            "samples": tally.samples,
            "quarantined": tally.quarantined,
            "seconds": self.epoch.run_seconds(),
            "members": self.members(),
            "lost_members": self.lost_members(),
            "evaluations": evaluations,
            "last_step": tally.last_step,
        })
    }
}
