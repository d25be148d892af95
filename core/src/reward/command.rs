//! Rewards from the user's program, `rollout.reward_command`. The coordinator runs it; this module bounds its output.

use super::{Pool, Rewards, Rule};
use crate::vote::VoteRecord;

pub(super) static RULE: Rule = Rule {
    name: "command",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "by a program of the user's (`rollout.reward_command`): whether it knew labels is for its author to say",
    assign,
};

/// Leaves all rewards at 0; the program supplies them later.
fn assign(_: &Pool, _: &mut Rewards) {}

/// Caps the program's reward for a response without an answer at 0, and at the lowest reward of any response with an
/// answer (INV-9).
pub fn bounded(vote: &VoteRecord, mut rewards: Vec<f32>) -> Vec<f32> {
    let mut missing = vec![true; rewards.len()];
    let mut most = 0.0f32;
    for &i in vote.clusters.iter().flat_map(|cluster| &cluster.samples) {
        if let (Some(missing), Some(reward)) = (missing.get_mut(i as usize), rewards.get(i as usize)) {
            *missing = false;
            most = most.min(*reward);
        }
    }
    for (reward, _) in rewards.iter_mut().zip(missing).filter(|(_, missing)| *missing) {
        *reward = reward.min(most);
    }
    rewards
}
