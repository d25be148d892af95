//! Members join the run, send heartbeats, and leave or are lost. Their leases end with them, or at the deadline.

use super::Seconds;
use super::members::{Beat, Member, Refusal, describe_process};
use super::phase::{MISSED_HEARTBEATS, Phase};
use super::run::RunState;
use quorum_proto::v1::Role;

/// Leases and members that expired in one tick.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Expired {
    /// Number of leases past their deadline.
    pub deadline: u64,
    /// Number of leases whose holder was lost.
    pub lost: u64,
    /// Members that were lost, with their process ids (0 if not reported).
    pub members: Vec<(String, u32)>,
}

impl RunState {
    pub fn members(&self) -> impl Iterator<Item = (&String, &Member)> {
        self.members.iter()
    }

    pub fn is_member(&self, id: &str) -> bool {
        self.members.get(id).is_some()
    }

    /// The member with this process id, if any.
    pub fn member_of_pid(&self, pid: u32) -> Option<String> {
        self.members.find_by_pid(pid)
    }

    /// Number of rollout workers that are not barred.
    pub(super) fn worker_count(&self) -> usize {
        self.members.count(Role::RolloutWorker)
    }

    /// Whether at most one worker is eligible for prompts.
    pub(super) fn is_single_worker(&self) -> bool {
        self.worker_count() <= 1
    }

    /// Formats a member's id and process id for messages.
    pub(super) fn describe_member(&self, id: &str) -> String {
        let pid = self.members.get(id).map_or(0, |member| member.pid);
        describe_process(id, pid)
    }

    /// Admits a process that joins or rejoins. Each learner rank is held by at most one process.
    pub fn join(&mut self, now: Seconds, id: &str, member: Member) -> Result<(), Refusal> {
        if id.is_empty() {
            return Err(Refusal::Forbidden("caller_id is empty".into()));
        }
        let is_learner = member.role == Role::Learner;
        if is_learner {
            self.admit_rank(id, member.rank)?;
            self.record_progress(now);
        }

        // A process that rejoins under the same id has lost its work in progress.
        self.remove(now, id);
        self.members.insert(id, member);
        if is_learner {
            self.record_rank_joined();
        } else if let Some(turns) = &mut self.turns {
            turns.mark_awake(id);
        }
        self.update_exclusions();
        Ok(())
    }

    /// Updates a member's last-seen time.
    pub fn touch(&mut self, now: Seconds, id: &str) -> Result<(), Refusal> {
        self.members.touch(id, now).map(|_| ())
    }

    /// Records a member's policy version, its tokens per second (`rate`) and its `total` of generated tokens.
    pub fn heartbeat(&mut self, now: Seconds, id: &str, version: u64, rate: f64, total: u64) -> Result<Beat, Refusal> {
        let member = self.members.touch(id, now)?;
        member.version = version;
        member.tokens_per_second = if rate.is_finite() { rate.max(0.0) } else { 0.0 };
        member.generated_tokens = total;

        let cancelled = std::mem::take(&mut member.cancelled);
        let stop = (self.phase == Phase::Complete).then(|| "the run is complete".to_owned());
        Ok(Beat { cancelled, stop })
    }

    /// Removes a member that left or whose process died. Returns the number of revoked leases.
    pub fn remove(&mut self, now: Seconds, id: &str) -> u64 {
        let Some(member) = self.members.remove(id) else { return 0 };
        if let Some(turns) = &mut self.turns {
            turns.mark_gone(now, id);
        }
        if member.role == Role::Learner {
            self.record_rank_gone(now, member.rank);
        } else if member.unfit.is_none() && self.worker_count() == 0 {
            self.workers_gone_at = now;
        }

        let revoked = self.revoke_leases("worker gone", |_, lease| lease.holder == id);
        self.update_exclusions();
        revoked.len() as u64
    }

    /// Extends all deadlines after the coordinator itself stalled for `seconds`, so that no member is blamed for it.
    pub fn forgive(&mut self, seconds: Seconds) {
        self.members.forgive(seconds);
        self.board.extend(seconds);
        for since in [&mut self.progress_at, &mut self.learner_gone_at, &mut self.workers_gone_at] {
            *since += seconds;
        }
    }

    /// Removes silent members and revokes overdue leases (INV-7).
    pub fn tick(&mut self, now: Seconds) -> Expired {
        let max_silence = MISSED_HEARTBEATS * self.terms.heartbeat_seconds;
        let members = self.members.silent_since(now - max_silence);
        let mut lost = 0;
        for (id, _) in &members {
            lost += self.remove(now, id);
        }

        let overdue = self.revoke_leases("expired", |_, lease| lease.deadline < now);
        for (lease, holder) in &overdue {
            if let Some(member) = self.members.get_mut(holder) {
                member.cancelled.push(*lease);
            }
        }
        Expired { deadline: overdue.len() as u64, lost, members }
    }
}
