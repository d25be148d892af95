//! Deadlines for the run's waits, and messages that name the late process when a deadline passes.

use super::Seconds;
use super::lost::Absence;
use super::members::describe_process;
use super::phase::Phase;
use super::run::RunState;
use super::unusable::ONE_BUILD;
use super::waiting::list_ranks;
use quorum_proto::v1::Role;

/// The run times out, naming the lease holders, after this many lease durations without an accepted answer.
const MAX_LEASES_WITHOUT_ANSWER: f64 = 5.0;

impl RunState {
    /// Returns an error message if a wait has timed out.
    /// `launched` lists this coordinator's children as (name, process id).
    pub fn late(&self, now: Seconds, launched: &[(String, u32)]) -> Option<String> {
        if self.phase == Phase::Complete {
            return None;
        }

        if self.needs_learner() && !self.group_formed() {
            let absence = self.describe_absence(Role::Learner, self.learner_gone_at, launched);
            let timed_out = now - absence.since > absence.limit;
            return timed_out.then(|| self.describe_missing_ranks(&absence, launched));
        }
        if self.group_formed() && self.is_blocked_on_learner() {
            let timed_out = now - self.progress_at > self.terms.step_seconds;
            return timed_out.then(|| self.describe_stalled_learner());
        }

        // Workers cannot be late while they have no tasks, or no weights to sample from.
        if self.board.open_count() == 0 || self.lacking().is_some() {
            return None;
        }
        if self.worker_count() == 0 {
            let absence = self.describe_absence(Role::RolloutWorker, self.without_workers_since(), launched);
            let timed_out = now - absence.since > absence.limit;
            return timed_out.then(|| self.describe_missing_workers(&absence, launched));
        }
        let limit = MAX_LEASES_WITHOUT_ANSWER * self.terms.lease_seconds;
        let timed_out = now - self.progress_at.max(self.worker_starting_at) > limit;
        timed_out.then(|| self.describe_stalled_workers(limit))
    }

    /// Whether the learner must load weights or train before the run can go on.
    fn is_blocked_on_learner(&self) -> bool {
        !self.serves_committed_version() || self.is_learners_turn() || matches!(self.phase, Phase::Train { .. })
    }

    fn describe_missing_ranks(&self, absence: &Absence, launched: &[(String, u32)]) -> String {
        let ranks = self.terms.ranks;
        let missing = self.missing_ranks();
        let problem = match ranks {
            0 | 1 => "no learner has joined".to_owned(),
            _ if missing.len() == 1 => format!("learner rank {} of {ranks} has not joined its group", missing[0]),
            _ => format!("learner ranks {} of {ranks} have not joined their group", list_ranks(&missing)),
        };
        let how_to_start = match ranks {
            0 | 1 => "start one with `learner --coordinator URL`, or use --workers N".to_owned(),
            n => format!("start all with `mpirun -n {n} learner --coordinator URL`, or use --workers N --ranks {n}"),
        };
        let advice = describe_late_children(launched, "learner").unwrap_or(how_to_start);
        self.describe_join_timeout(absence, &problem, &advice)
    }

    fn describe_missing_workers(&self, absence: &Absence, launched: &[(String, u32)]) -> String {
        if let Some((_, reason)) = self.members.barred_workers().next() {
            let limit = self.terms.join_seconds;
            return format!(
                "{reason}; no other rollout worker has joined for {limit:.0} s (cluster.join_seconds sets the \
                 limit). {ONE_BUILD}"
            );
        }
        let how_to_start = "start one with `rollout-worker --coordinator URL`, or use --workers N".to_owned();
        let advice = describe_late_children(launched, "worker").unwrap_or(how_to_start);
        self.describe_join_timeout(absence, "no rollout worker has joined", &advice)
    }

    fn describe_join_timeout(&self, absence: &Absence, problem: &str, advice: &str) -> String {
        let limit = absence.limit;
        let phase = self.phase.describe();
        match &absence.lost {
            None => format!("{problem} for {limit:.0} s while {phase}; {advice} (cluster.join_seconds sets the limit)"),
            Some(lost) => format!(
                "{lost} was lost, and {problem} for {limit:.0} s while {phase}; {advice} (the limit is the lost \
                 process's --reconnect-seconds, or cluster.join_seconds if that is longer)"
            ),
        }
    }

    /// Blames the learner ranks at the lowest version, which are all ranks if none is behind.
    fn describe_stalled_learner(&self) -> String {
        let lowest_version = self.members.learners().map(|(_, member)| member.version).min();
        let behind = self.members.learners().filter(|(_, member)| Some(member.version) == lowest_version);
        let who = self.list_members(behind.map(|(id, _)| id));
        let limit = self.terms.step_seconds;
        let phase = self.phase.describe();
        format!(
            "learner {who} has made no progress for {limit:.0} s while {phase} (cluster.step_seconds sets the limit)"
        )
    }

    /// Blames the lease holders, or all workers if none holds a lease.
    fn describe_stalled_workers(&self, limit: Seconds) -> String {
        let holders = self.board.holders();
        let who = if holders.is_empty() {
            let workers = self.members.iter().filter(|(_, member)| member.role == Role::RolloutWorker);
            format!("{}, none asks for work", self.list_members(workers.map(|(id, _)| id)))
        } else {
            self.list_members(holders.iter())
        };
        let phase = self.phase.describe();
        format!(
            "no answer has arrived for {limit:.0} s while {phase}; late: {who} (cluster.lease_seconds sets the limit)"
        )
    }

    fn list_members<'a>(&self, ids: impl Iterator<Item = &'a String>) -> String {
        ids.map(|id| self.describe_member(id)).collect::<Vec<_>>().join(", ")
    }
}

/// Names the launched children of this `kind` as late. Returns `None` if none were launched.
fn describe_late_children(launched: &[(String, u32)], kind: &str) -> Option<String> {
    let children = launched.iter().filter(|(name, _)| name.starts_with(kind));
    let names: Vec<String> = children.map(|(name, pid)| describe_process(name, *pid)).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!("late: {}; see its log in RUN_DIR/logs", names.join(", ")))
}
