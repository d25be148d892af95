//! Rewards 1 for the answer with the highest total confidence (weighted self-consistency).
//! Ties go to the first cluster.

use super::{Pool, Rewards, Rule, sum};

pub(super) static RULE: Rule = Rule {
    name: "confidence_weighted",
    own_votes: true,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "by agreement with the answer that the group gave with the most certainty: **no label of the training data \
           was used**",
    assign,
};

fn assign(pool: &Pool, rewards: &mut Rewards) {
    let weight = |samples: &[u32]| sum(samples.iter().map(|&i| pool.mean_logprob(i).exp()));
    let weighed = pool.record.clusters.iter().map(|cluster| (weight(&cluster.samples), cluster));
    let most = weighed.reduce(|best, next| if next.0 > best.0 { next } else { best });
    if let Some((_, cluster)) = most {
        rewards.assign(&cluster.samples, 1.0);
    }
}
