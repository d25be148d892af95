//! Every answer is paid the share p of the pool that gave it, as p^γ (EvoLMM, 2511.16672; γ is `vote.soft_power`).

use super::{Payment, Pool, Rule};

pub(super) static RULE: Rule = Rule {
    name: "soft",
    own_votes: false,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: false,
    judged: None,
    between_views: false,
    paid: "by how many answers of the group agreed with it: **no label of the training data was used**",
    pay,
};

fn pay(pool: &Pool, payment: &mut Payment) {
    if !pool.votes.outcome.pays() {
        return;
    }
    // The largest last: an answer without a unit may match several clusters of a teacher.
    for cluster in pool.votes.clusters.iter().rev() {
        let share = cluster.samples.len() as f64 / f64::from(pool.votes.pool());
        payment.pay(pool.answering(&cluster.key), share.powf(pool.rule.soft_power.into()) as f32);
    }
}
