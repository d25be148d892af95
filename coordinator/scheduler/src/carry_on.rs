//! Takes a learner rank back after an outage, without its loading a checkpoint or repeating a step.
//!
//! Within one epoch, a lost rank may return until another process joins as a learner. A restarted coordinator knows no
//! rank, so it goes by the weights that the caller holds.

use super::Seconds;
use super::members::{Member, Refusal};
use super::phase::Phase;
use super::run::RunState;
use quorum_proto::v1::{HeldWeights, Role};

impl RunState {
    /// Admits a learner rank that wants to continue with the weights that it holds. Idempotent.
    ///
    /// # Errors
    /// [`Refusal::Rejoin`] with the reason why it must join afresh.
    pub fn carry_on(&mut self, now: Seconds, id: &str, member: Member, held: &HeldWeights) -> Result<(), Refusal> {
        if let Some(reason) = self.find_obstacle_to_carrying_on(id, &member, held) {
            return Err(Refusal::Rejoin(format!("`{id}` cannot carry on, because {reason}: join again")));
        }
        if self.is_member(id) {
            return self.touch(now, id);
        }

        self.lost.remove(id);
        self.group.is_inherited |= self.group.founders.is_none();
        self.group.arrived.insert(member.rank, id.to_owned());
        self.group.formed = true;
        self.group.generation += 1;
        self.members.insert(id, Member { version: held.version, ..member });
        if self.group_formed() {
            self.record_founders();
        }
        self.record_progress(now);
        Ok(())
    }

    /// Whether the learner began in an earlier epoch, whose unrecorded checkpoints this coordinator has removed.
    pub fn has_inherited_learner(&self) -> bool {
        self.group.is_inherited
    }

    fn find_obstacle_to_carrying_on(&self, id: &str, member: &Member, held: &HeldWeights) -> Option<&'static str> {
        if member.role != Role::Learner || member.rank >= self.terms.ranks.max(1) {
            return Some("it is no rank of this run's learner");
        }
        if self.members.holder_of_rank(member.rank).is_some_and(|holder| holder != id) {
            return Some("another learner has taken its place");
        }
        match &self.group.founders {
            Some(founders) if founders.contains(id) => None,
            Some(_) => Some("the learner has changed meanwhile"),
            None => self.find_obstacle_after_restart(held),
        }
    }

    fn find_obstacle_after_restart(&self, held: &HeldWeights) -> Option<&'static str> {
        if self.turns.is_some() {
            return Some("it shares its GPUs with servers whose state is unknown");
        }
        if self.terms.max_lag > 0 && self.lacking().is_some() {
            return Some("the workers need older weights");
        }

        let committed_digest = self.digest(self.committed);
        let holds_committed = held.version == self.committed && committed_digest == Some(&held.digest);
        let holds_next = held.version == self.committed + 1
            && committed_digest == Some(&held.previous_digest)
            && self.phase == Phase::Train { step: self.committed };
        if holds_committed || holds_next { None } else { Some("its weights are not those of the last committed step") }
    }
}
