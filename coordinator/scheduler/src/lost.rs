//! Members that went silent. They may only be cut off, so the run waits for one as long as it waits for the run.

use super::Seconds;
use super::members::Member;
use super::run::RunState;
use super::waiting::has_launched;
use quorum_proto::v1::Role;

/// A lost member is listed for at least this many seconds.
const LISTED_SECONDS: Seconds = 900.0;
/// Maximum number of lost workers that are listed. The oldest go first.
const MAX_LOST: usize = 1024;

/// A member whose heartbeats stopped, and that has neither come back nor been replaced.
#[derive(Debug, Clone)]
pub struct LostMember {
    /// As it was last seen.
    pub member: Member,
    pub lost_at: Seconds,
}

impl LostMember {
    /// When it will have given up on the coordinator.
    fn deadline(&self) -> Seconds {
        self.lost_at + self.member.reconnect_seconds
    }
}

/// A wait for a member of one role.
pub(super) struct Absence {
    pub since: Seconds,
    /// The seconds after which the run gives up.
    pub limit: Seconds,
    /// The lost member that may still come back, named for messages.
    pub lost: Option<String>,
}

impl RunState {
    pub fn lost_members(&self) -> impl Iterator<Item = (&String, &LostMember)> {
        self.lost.iter()
    }

    pub(super) fn remember_lost(&mut self, now: Seconds, id: &str, member: Member) {
        if self.lost.len() >= MAX_LOST {
            let workers = self.lost.iter().filter(|(_, lost)| lost.member.role == Role::RolloutWorker);
            let oldest = workers.min_by(|(_, a), (_, b)| a.lost_at.total_cmp(&b.lost_at));
            if let Some(oldest) = oldest.map(|(id, _)| id.clone()) {
                self.lost.remove(&oldest);
            }
        }
        self.lost.insert(id.to_owned(), LostMember { member, lost_at: now });
    }

    /// Forgets the workers that were lost long ago. A learner rank is listed until another process takes its place.
    pub(super) fn forget_long_lost(&mut self, now: Seconds) {
        self.lost.retain(|_, lost| {
            lost.member.role == Role::Learner || now < lost.deadline().max(lost.lost_at + LISTED_SECONDS)
        });
    }

    /// The terms of a wait for a member with this role that began at `since`.
    /// `launched` has the coordinator's children.
    pub(super) fn describe_absence(&self, role: Role, since: Seconds, launched: &[(String, u32)]) -> Absence {
        let awaited = self
            .lost
            .iter()
            .filter(|(_, lost)| lost.member.role == role && lost.member.unfit.is_none() && lost.deadline() >= since);
        let last = awaited.max_by(|(_, a), (_, b)| a.deadline().total_cmp(&b.deadline()));
        let mut deadline = last.map_or(0.0, |(_, lost)| lost.deadline());
        // To the members on other machines, a coordinator's restart is an outage like any other.
        if !has_launched(launched, if role == Role::Learner { "learner" } else { "worker" }) {
            deadline = deadline.max(self.earlier_members_until);
        }
        let lost = last.map(|(id, lost)| lost.member.describe(id));
        Absence { since, limit: self.terms.join_seconds.max(deadline - since), lost }
    }
}
