//! Rewards confidence regardless of the answer: the mean of KL(uniform ‖ policy) over a response's tokens, in nats
//! (self-certainty, 2502.18581; the only reward of Intuitor, 2505.19590).

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "self_certainty",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: false,
    reads_responses: true,
    judged: Some(1e3),
    between_views: false,
    description: "for certainty, whatever the answer: **no label of the training data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    pool.assign_judgements(rewards);
}
