//! Rewards each response with the policy's own score for it, as a share of the maximum (SRLM, 2401.10020).
//! The vote is not used.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "judge",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: true,
    judged: Some(1.0),
    between_views: false,
    description: "by the points that the model gave its own responses: **no label of the training data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    pool.assign_judgements(rewards);
}
