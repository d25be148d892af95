//! A control: rewards each sample that has an answer by a fair coin flip, so any gain from training is not due to the
//! reward.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "random",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "at random: a control run, not meant for use",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    for &i in pool.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
        let amount = if (rewards.uniform)(i) < 0.5 { 1.0 } else { 0.0 };
        rewards.assign(&[i], amount);
    }
}
