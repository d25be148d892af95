//! The learner's ranks join, form a group and train together. When a rank of a formed group leaves or restarts, the
//! others are fenced: they rejoin, load the newest checkpoint and replay. While a rank is only lost, the others wait
//! for it (`carry_on`). A single-rank learner counts as formed once it has joined.

use super::Seconds;
use super::meeting::{Formation, Meeting, Rival};
use super::members::Refusal;
use super::run::RunState;
use bytes::Bytes;
use quorum_proto::v1::Role;
use std::collections::BTreeSet;

impl RunState {
    /// A counter that increases whenever a learner rank joins, leaves or is lost.
    pub fn generation(&self) -> u64 {
        self.group.generation
    }

    /// Caller ids of the joined ranks.
    pub fn learners(&self) -> Vec<String> {
        self.members.learners().map(|(id, _)| id.clone()).collect()
    }

    /// Whether all ranks have formed the group, and none is lost.
    pub fn group_formed(&self) -> bool {
        match self.terms.ranks {
            0 | 1 => self.members.holder_of_rank(0).is_some(),
            ranks => self.group.formed && self.group.arrived.len() == ranks as usize,
        }
    }

    /// Whether the group waits for a rank that may still carry on.
    pub(super) fn is_rank_lost(&self) -> bool {
        self.group.formed && !self.group_formed()
    }

    /// Ranks that have not yet requested to form the group, ascending.
    pub fn missing_ranks(&self) -> Vec<u32> {
        let ranks = 0..self.terms.ranks.max(1);
        let is_present = |rank: &u32| match self.terms.ranks {
            0 | 1 => self.members.holder_of_rank(*rank).is_some(),
            _ => self.group.arrived.contains_key(rank),
        };
        ranks.filter(|rank| !is_present(rank)).collect()
    }

    /// Handles a joined rank's request to form the group. Idempotent.
    ///
    /// # Errors
    /// The caller is not joined, or is not a learner.
    pub fn form_group(&mut self, now: Seconds, id: &str, meeting: Meeting) -> Result<Formation, Refusal> {
        let rank = self.touch_rank(now, id)?;
        if let Some(reason) = self.find_meeting_error(rank, &meeting) {
            return Ok(Formation::Refused(reason));
        }

        let group = &mut self.group;
        if rank == 0 {
            if group.formed && group.collective_id != meeting.collective_id {
                return Err(Refusal::Rejoin(format!(
                    "`{id}` has met its group with another collective id: join again"
                )));
            }
            group.collective_id = meeting.collective_id;
        }
        group.transport = meeting.transport;
        group.arrived.insert(rank, id.to_owned());

        let missing = self.missing_ranks();
        if !missing.is_empty() {
            return Ok(Formation::Pending { missing });
        }
        if !self.group.formed {
            self.group.formed = true;
            self.record_founders();
            self.record_progress(now);
        }
        // In a colocated run, a complete group still waits for the workers to free the GPUs.
        if !self.learner_may_compute(now) {
            return Ok(Formation::Pending { missing });
        }
        let members = self.group.arrived.values().cloned().collect();
        Ok(Formation::Ready { collective_id: self.group.collective_id.clone(), members })
    }

    /// Returns the reason why a rank's request is invalid, if it is.
    fn find_meeting_error(&self, rank: u32, meeting: &Meeting) -> Option<String> {
        let ranks = self.terms.ranks.max(1);
        if meeting.rank != rank {
            return Some(format!("joined as rank {rank}, asks as rank {}", meeting.rank));
        }
        if meeting.world != ranks {
            return Some(format!("this run has learner.ranks = {ranks}, the caller counts {}", meeting.world));
        }
        let others_arrived = self.group.arrived.keys().any(|other| *other != rank);
        if others_arrived && self.group.transport != meeting.transport {
            return Some(format!(
                "rank {rank} comes with transport `{}`, the others with `{}`: start all ranks with the same \
                 --transport",
                meeting.transport, self.group.transport
            ));
        }
        if meeting.transport == "nccl" && rank == 0 && meeting.collective_id.is_empty() {
            return Some("rank 0 of an NCCL group must bring the collective id".to_owned());
        }
        None
    }

    /// Checks that `rank` exists and that no caller other than `id` holds it. The holder may have been killed a moment
    /// ago, so `id` is told to try again until the holder is lost or has sent another heartbeat.
    pub(super) fn admit_rank(&mut self, now: Seconds, id: &str, rank: u32) -> Result<(), Refusal> {
        let ranks = self.terms.ranks.max(1);
        if rank >= ranks {
            return Err(Refusal::Forbidden(format!(
                "there is no learner rank {rank}: this run has learner.ranks = {ranks}"
            )));
        }
        let Some((other, holder)) = self.members.learners().find(|(other, member)| member.rank == rank && *other != id)
        else {
            self.group.rivals.remove(&rank);
            return Ok(());
        };

        let reason = match ranks {
            1 => format!("learner `{other}` has already joined; a run has one"),
            _ => format!("learner `{other}` has already joined as rank {rank} and is not lost"),
        };
        let earlier = self.group.rivals.remove(&rank).filter(|rival| rival.id == id);
        let rival = earlier.unwrap_or_else(|| Rival { id: id.to_owned(), since: now });
        if holder.last_heartbeat > rival.since + self.terms.heartbeat_seconds {
            return Err(Refusal::Forbidden(reason));
        }
        self.group.rivals.insert(rank, rival);
        Err(Refusal::Later(format!("{reason}; waiting to see whether it is still alive")))
    }

    /// Called before a learner rank joins afresh. It replaces a lost one, and no earlier rank may carry on beside it.
    pub(super) fn make_way_for_rank(&mut self, rank: u32) {
        self.lost.retain(|_, lost| lost.member.role != Role::Learner || lost.member.rank != rank);
        self.dissolve_group();
    }

    /// Called when a learner rank has joined afresh.
    pub(super) fn record_rank_joined(&mut self) {
        if let Some(turns) = &mut self.turns {
            turns.learner_loaded = false;
        }
        self.group.generation += 1;
        if self.terms.ranks <= 1 {
            self.record_founders();
        }
    }

    /// Notes the current ranks as those that may carry on after an outage.
    pub(super) fn record_founders(&mut self) {
        self.group.founders = Some(self.learners().into_iter().collect());
    }

    /// Called when a rank is lost, has left or has died.
    pub(super) fn record_rank_gone(&mut self, now: Seconds, rank: u32) {
        self.learner_gone_at = now;
        self.group.generation += 1;
        self.group.arrived.remove(&rank);
    }

    /// Ends the group for good. Removes its other ranks too, unless nothing is left to train.
    pub(super) fn dissolve_group(&mut self) {
        self.group.founders = Some(BTreeSet::new());
        self.group.is_inherited = false;
        let was_formed = std::mem::take(&mut self.group.formed);
        if was_formed && self.needs_learner() {
            self.group.arrived.clear();
            self.group.collective_id = Bytes::new();
            for id in self.learners() {
                self.members.remove(&id);
            }
        }
    }

    /// Accepts a call that any learner rank may make, and returns the caller's rank.
    ///
    /// # Errors
    /// The caller is not joined, or is not a learner.
    pub fn touch_rank(&mut self, now: Seconds, id: &str) -> Result<u32, Refusal> {
        let member = self.members.touch(id, now)?;
        match member.role {
            Role::Learner => Ok(member.rank),
            _ => Err(Refusal::Forbidden(format!("`{id}` is not the learner"))),
        }
    }

    /// Accepts a rank's request for the batch of `step`, which implies that it has the weights of version `step`.
    ///
    /// # Errors
    /// As for `touch_rank`, or the group has not formed.
    pub fn touch_learner(&mut self, now: Seconds, id: &str, step: u64) -> Result<(), Refusal> {
        self.touch_rank(now, id)?;
        self.require_group(id)?;
        if let Some(member) = self.members.get_mut(id) {
            member.version = step;
        }
        Ok(())
    }

    /// Accepts a call that only rank 0 may make, on behalf of the group.
    ///
    /// # Errors
    /// As for `touch_rank`, or the caller is not rank 0, or the group has not formed.
    pub fn touch_first(&mut self, now: Seconds, id: &str) -> Result<(), Refusal> {
        match self.touch_rank(now, id)? {
            0 => self.require_group(id),
            rank => Err(Refusal::Forbidden(format!("`{id}` is rank {rank}; only rank 0 publishes and commits"))),
        }
    }

    /// Refuses the call of a rank whose group has not formed, unless the run needs no learner any more.
    fn require_group(&self, id: &str) -> Result<(), Refusal> {
        if self.group_formed() || !self.needs_learner() {
            return Ok(());
        }
        let missing = self.missing_ranks();
        if self.is_rank_lost() {
            return Err(Refusal::Later(format!("the run waits for the lost learner ranks {missing:?}")));
        }
        Err(Refusal::Forbidden(format!(
            "`{id}` has not met its group yet (missing: {missing:?}): FormGroup comes first"
        )))
    }
}
