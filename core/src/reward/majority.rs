//! MM-UPT's reward. A response gets 1 if it gives the majority answer, and 0 otherwise.

use super::{Pool, Rewards, Rule};

pub(super) static RULE: Rule = Rule {
    name: "majority",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: false,
    judged: None,
    between_views: false,
    description: "by agreement with the group's own majority answer: **no label of the training data was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    if let Some(key) = &pool.votes.majority {
        rewards.assign(pool.find_responses(key), 1.0);
    }
}
