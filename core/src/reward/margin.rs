//! SCRL's reward (self-consistency with a margin): rewards a clear majority; without one, penalises rare,
//! low-confidence answers. With vote share p and per-token entropy H (estimated as −mean log-prob), the reward is a +
//! (p − τ) − 0.1 (H − mean H).

use super::{Pool, Rewards, Rule, sum};

pub(super) static RULE: Rule = Rule {
    name: "margin",
    own_votes: true,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: true,
    judged: None,
    between_views: false,
    description: "by agreement with a clear majority of the group, and penalised for improbable answers where there was \
           none: **no label of the training data was used**",
    assign,
};

/// Answers with a lower vote share count as rare.
const IMPROBABLE: f64 = 0.125;
/// Weight of a response's entropy relative to the group's mean.
const DOUBT: f64 = 0.1;

fn assign(pool: &Pool, rewards: &mut Rewards) {
    let n = pool.responses.len().max(1) as f64;
    let entropy = |i: u32| -pool.mean_logprob(i);
    let mean = sum((0..pool.responses.len() as u32).map(entropy)) / n;
    let share = |i: usize| pool.record.clusters.get(i).map_or(0.0, |c| c.samples.len() as f64 / n);
    // Compare in f32, as the record stores them, so that 4 of 10 reach a threshold of 0.4.
    let clear = pool.record.agreement >= pool.rule.margin_share && pool.record.margin > pool.rule.margin_lead;
    rewards.amounts.fill(-1.0);
    for (rank, cluster) in pool.record.clusters.iter().enumerate() {
        let p = share(rank);
        for &i in &cluster.samples {
            let doubt = entropy(i) - mean;
            let amount = match (clear, rank) {
                (true, 0) => 1.0 + (p - f64::from(pool.rule.margin_share)) - DOUBT * doubt,
                (false, _) if p < IMPROBABLE && doubt >= 0.0 => (p - IMPROBABLE) - DOUBT * doubt - 1.0,
                _ => 0.0,
            };
            // Never less than a response without an answer.
            rewards.assign(&[i], amount.max(-1.0) as f32);
        }
    }
}
