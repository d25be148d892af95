//! A supervised baseline: rewards 1 for an answer that matches the label. Without a label, all rewards are 0.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "ground_truth",
    own_votes: false,
    needs_views: false,
    needs_labels: true,
    by_vote: false,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "by comparison with the reference answers of the training data: this run **used labels**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    let Some(label) = pool.label.and_then(|label| pool.rule.grader().label(label)) else { return };
    for cluster in pool.record.clusters.iter().filter(|cluster| label.accepts_cluster(cluster)) {
        rewards.assign(&cluster.samples, 1.0);
    }
}
