//! Rewards each answer with p^γ, where p is its share of the votes (EvoLMM, 2511.16672; γ is `vote.soft_power`).

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "soft",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "by how many answers of the group agreed with it: **no label of the training data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    if !pool.votes.outcome.has_winner() {
        return;
    }
    // Assign the largest cluster last so that it wins: an answer without a unit may match several of a teacher's
    // clusters.
    for cluster in pool.votes.clusters.iter().rev() {
        let share = cluster.samples.len() as f64 / f64::from(pool.votes.pool());
        rewards.assign(pool.find_responses(&cluster.key), share.powf(pool.rule.soft_power.into()) as f32);
    }
}
