//! `rollout.refill`: extra groups sampled to replace those without a reward signal. Their number is derived from the
//! step's original groups in the ledger, so a replay trains on the same ones.

use super::actor::Actor;
use super::unusable::StoredGroups;
use quorum_core::Task;
use quorum_core::task::TaskKind;
use quorum_core::vote::VoteRecord;
use quorum_proto::v1;
use quorum_votes::reward::is_dropped;
use std::ops::Range;

impl Actor {
    /// Indices of a step's refill prompts, given its original groups.
    pub(super) fn find_refill_slots(&self, own: &StoredGroups) -> Range<u32> {
        let terms = self.state.terms();
        let no_signal_count = if terms.refill == 0 { 0 } else { self.list_slots_without_signal(own).count() as u32 };
        terms.leased_slots..terms.leased_slots + no_signal_count.min(terms.refill)
    }

    /// Restores the state machine's list of the open step's groups that have no reward signal. Called at startup and
    /// after a rewind.
    pub(super) async fn restore_groups_without_signal(&mut self) {
        let step = self.state.committed();
        if self.state.terms().refill == 0 || step >= self.state.terms().steps {
            return;
        }
        match self.load_groups(step).await {
            Ok(stored) => {
                let of = |prompt_index| Task { purpose: TaskKind::Train, step, slot: prompt_index };
                let tasks: Vec<Task> = self.list_slots_without_signal(&stored).map(of).collect();
                self.state.recall(self.epoch.now(), &tasks);
            }
            Err(error) => self.fail(error.to_string()).await,
        }
    }

    /// Indices of the groups without a reward signal. Unreadable groups are resampled and classified then.
    fn list_slots_without_signal<'a>(&'a self, stored: &'a StoredGroups) -> impl Iterator<Item = u32> + 'a {
        let lacks_signal = move |group: &v1::GroupMsg| {
            let vote = serde_json::from_str::<VoteRecord>(&group.vote_json);
            vote.is_ok_and(|vote| is_dropped(&self.inputs.config, &vote, &group.rewards))
        };
        stored
            .iter()
            .filter(move |(_, group)| group.as_ref().is_ok_and(lacks_signal))
            .map(|(prompt_index, _)| *prompt_index)
    }
}
