//! A confidence-only baseline: each response with an answer is rewarded with the geometric mean probability of its
//! tokens.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "entropy",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "for being certain, whatever the answer: a comparison, not meant for use; **no label of the training data \
           was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    for &i in pool.record.clusters.iter().flat_map(|cluster| &cluster.samples) {
        rewards.assign(&[i], pool.mean_logprob(i).exp() as f32);
    }
}
