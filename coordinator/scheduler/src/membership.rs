//! Members join the run, send heartbeats, and leave or are lost. Their leases end with them, or at the deadline.

use super::Seconds;
use super::members::{Beat, Member, Refusal, describe_process};
use super::phase::{MISSED_HEARTBEATS, Phase};
use super::run::RunState;
use bytes::Bytes;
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
            self.admit_rank(now, id, member.rank)?;
            self.record_progress(now);
        } else if self.worker_count() == 0 {
            // The time without any worker does not count against this one.
            self.worker_starting_at = now;
        }

        // A process that rejoins under the same id has lost its work in progress.
        self.remove(now, id);
        if is_learner {
            self.make_way_for_rank(member.rank);
        }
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
        let is_learner = member.role == Role::Learner;
        member.last_heartbeat = now;
        member.version = version;
        member.tokens_per_second = if rate.is_finite() { rate.max(0.0) } else { 0.0 };
        member.generated_tokens = total;

        let cancelled = std::mem::take(&mut member.cancelled);
        let stop = (self.phase == Phase::Complete).then(|| "the run is complete".to_owned());
        Ok(Beat { cancelled, stop, is_rank_lost: is_learner && self.is_rank_lost() })
    }

    /// Records whether a member is still starting. That has deadlines of its own, so the run's clock stops meanwhile.
    pub fn record_starting(&mut self, now: Seconds, id: &str, is_starting: bool) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.starting = is_starting;
        if !is_starting || member.unfit.is_some() {
            return;
        }
        if member.role == Role::Learner {
            self.learner_gone_at = self.learner_gone_at.max(now);
            self.record_progress(now);
        } else {
            self.worker_starting_at = now;
        }
    }

    /// Keeps the metrics page that a member has sent.
    pub fn record_metrics_page(&mut self, id: &str, packed: Bytes) {
        if let Some(member) = self.members.get_mut(id) {
            member.metrics_page = packed;
        }
    }

    /// Removes a member that left or whose process died. Returns the number of revoked leases.
    pub fn remove(&mut self, now: Seconds, id: &str) -> u64 {
        let lost_role = self.lost.remove(id).map(|lost| lost.member.role);
        let role = self.members.get(id).map(|member| member.role).or(lost_role);
        let revoked = self.take_out(now, id);
        if role == Some(Role::Learner) {
            self.dissolve_group();
        }
        revoked
    }

    /// Takes a member off the list, and returns the number of revoked leases.
    fn take_out(&mut self, now: Seconds, id: &str) -> u64 {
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
        let clocks =
            [&mut self.progress_at, &mut self.learner_gone_at, &mut self.workers_gone_at, &mut self.worker_starting_at];
        if self.earlier_members_until > 0.0 {
            self.earlier_members_until += seconds;
        }
        for since in clocks.into_iter().chain(self.lost.values_mut().map(|lost| &mut lost.lost_at)) {
            *since += seconds;
        }
    }

    /// Removes silent members and revokes overdue leases (INV-7).
    pub fn tick(&mut self, now: Seconds) -> Expired {
        let max_silence = MISSED_HEARTBEATS * self.terms.heartbeat_seconds;
        let members = self.members.silent_since(now - max_silence);
        let mut lost = 0;
        for (id, _) in &members {
            if let Some(member) = self.members.get(id).cloned() {
                self.remember_lost(now, id, member);
            }
            lost += self.take_out(now, id);
        }
        self.forget_long_lost(now);

        let overdue = self.revoke_leases("expired", |_, lease| lease.deadline < now);
        for (lease, holder) in &overdue {
            if let Some(member) = self.members.get_mut(holder) {
                member.cancelled.push(*lease);
            }
        }
        Expired { deadline: overdue.len() as u64, lost, members }
    }
}
