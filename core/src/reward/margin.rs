//! SCRL's reward (self-consistency with a margin): a clear majority is paid; without one, answers that hardly anybody gave, and gave with doubt, are punished.
//! Each by its share p of the votes and its entropy H per token (estimated as −mean log-prob): a + (p − τ) − 0.1 (H − mean H).

use super::{Payment, Pool, Rule, sum};

pub(super) static RULE: Rule = Rule {
    name: "margin",
    own_votes: true,
    needs_views: false,
    needs_labels: false,
    by_vote: true,
    reads_responses: true,
    judged: None,
    between_views: false,
    paid: "by agreement with a clear majority of the group, and penalised for improbable answers where there was none: **no label of the training data was used**",
    pay,
};

/// Shares below this are improbable answers.
const IMPROBABLE: f64 = 0.125;
/// Weight of the entropy against the group's mean.
const DOUBT: f64 = 0.1;

fn pay(pool: &Pool, payment: &mut Payment) {
    let n = pool.responses.len().max(1) as f64;
    let entropy = |i: u32| -pool.certainty(i);
    let mean = sum((0..pool.responses.len() as u32).map(entropy)) / n;
    let share = |i: usize| pool.record.clusters.get(i).map_or(0.0, |c| c.samples.len() as f64 / n);
    // Compared as the record has them, in 32 bits: 4 of 10 reach a share of 0.4.
    let clear = pool.record.agreement >= pool.rule.margin_share && pool.record.margin > pool.rule.margin_lead;
    payment.amounts.fill(-1.0);
    for (place, cluster) in pool.record.clusters.iter().enumerate() {
        let p = share(place);
        for &i in &cluster.samples {
            let doubt = entropy(i) - mean;
            let amount = match (clear, place) {
                (true, 0) => 1.0 + (p - f64::from(pool.rule.margin_share)) - DOUBT * doubt,
                (false, _) if p < IMPROBABLE && doubt >= 0.0 => (p - IMPROBABLE) - DOUBT * doubt - 1.0,
                _ => 0.0,
            };
            // Never less than a response without an answer.
            payment.pay(&[i], amount.max(-1.0) as f32);
        }
    }
}
