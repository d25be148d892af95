//! `rollout.refill`: the groups of a step with those that were sampled in place of groups that pay nobody. How many there are follows from the step's own
//! groups as the ledger has them, so a replay trains on the same ones.

use super::actor::Actor;
use super::unusable::Stored;
use quorum_core::Task;
use quorum_core::purpose::Purpose;
use quorum_core::vote::VoteRecord;
use quorum_labels::pay::pays_nobody;
use quorum_proto::v1;
use std::ops::Range;

impl Actor {
    /// The further slots of a step, given its own groups.
    pub(super) fn further(&self, own: &Stored) -> Range<u32> {
        let terms = self.state.terms();
        let unpaid = if terms.refill == 0 { 0 } else { self.unpaid(own).count() as u32 };
        terms.leased_slots..terms.leased_slots + unpaid.min(terms.refill)
    }

    /// Tells the state at a start which groups of the open step pay nobody.
    pub(super) async fn recall_unpaid(&mut self) {
        let step = self.state.committed();
        if self.state.terms().refill == 0 || step >= self.state.terms().steps {
            return;
        }
        match self.stored(step).await {
            Ok(stored) => {
                let of = |slot| Task { purpose: Purpose::Train, step, slot };
                let unpaid: Vec<Task> = self.unpaid(&stored).map(of).collect();
                self.state.recall(self.epoch.now(), &unpaid);
            }
            Err(error) => self.fail(error.to_string()).await,
        }
    }

    /// Slots whose groups pay nobody. What cannot be read is sampled again, and judged then.
    fn unpaid<'a>(&'a self, stored: &'a Stored) -> impl Iterator<Item = u32> + 'a {
        let unpaid = move |group: &v1::GroupMsg| {
            let vote = serde_json::from_str::<VoteRecord>(&group.vote_json);
            vote.is_ok_and(|vote| pays_nobody(&self.material.config, &vote, &group.rewards))
        };
        stored.iter().filter(move |(_, group)| group.as_ref().is_ok_and(unpaid)).map(|(slot, _)| *slot)
    }
}
