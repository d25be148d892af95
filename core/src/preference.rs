//! Direct preference optimisation (DPO, 2305.18290): of two responses to a prompt, the policy learns to favour the
//! better one, measured against the start model.

use crate::objective::{ObjectiveError, SequenceLoss, Stats, k3};
use serde::{Deserialize, Serialize};

/// Settings of the objective.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DpoRule {
    /// β: how much of a lead over the start model counts as one nat.
    pub beta: f32,
    /// Share of the pairs that are taken to be the wrong way round.
    pub label_smoothing: f32,
    /// Weight of the better response's mean log-loss, which keeps it likely.
    pub sft_weight: f32,
}

impl Default for DpoRule {
    fn default() -> Self {
        Self { beta: 0.1, label_smoothing: 0.0, sft_weight: 0.0 }
    }
}

/// One response of a pair: its token log-probs in nats, under the weights being trained and under the start model.
#[derive(Debug, Clone, Copy)]
pub struct Judged<'a> {
    pub logp: &'a [f32],
    pub reference: &'a [f32],
}

impl Judged<'_> {
    /// log π(response) − log π_ref(response).
    fn lead(&self) -> f64 {
        self.logp.iter().zip(self.reference).map(|(p, r)| f64::from(*p) - f64::from(*r)).sum()
    }

    fn loss(&self, value: f64, slope: f64) -> SequenceLoss {
        let n = self.logp.len();
        let kl_sum = self.reference.iter().zip(self.logp).map(|(r, p)| k3(f64::from(*r) - f64::from(*p)).0).sum();
        SequenceLoss {
            policy: value,
            kl: 0.0,
            grad: vec![slope as f32; n],
            stats: Stats {
                sequences: 1,
                tokens: n as u64,
                ratio_sum: n as f64,
                ratio_max: 1.0,
                kl_sum,
                ..Stats::default()
            },
        }
    }
}

/// log(1 + e^x) without overflow.
fn softplus(x: f64) -> f64 {
    x.max(0.0) + (-x.abs()).exp().ln_1p()
}

/// Returns both responses' gradients, with the pair's whole loss assigned to `better`.
/// `pairs` is the number of pairs in the gradient batch.
///
/// # Errors
/// Log-probs of different lengths.
pub fn dpo(
    better: Judged<'_>,
    worse: Judged<'_>,
    rule: &DpoRule,
    pairs: f64,
) -> Result<[SequenceLoss; 2], ObjectiveError> {
    for one in [better, worse] {
        let want = one.logp.len();
        let got = one.reference.len();
        if got != want {
            return Err(ObjectiveError::Length { what: "reference log-probs", got, want });
        }
    }
    let beta = f64::from(rule.beta);
    let wrong = f64::from(rule.label_smoothing);
    let margin = beta * (better.lead() - worse.lead());
    // −(1 − ε) log σ(m) − ε log σ(−m); its slope is σ(m) − (1 − ε).
    let loss = (1.0 - wrong) * softplus(-margin) + wrong * softplus(margin);
    let slope = beta * (1.0 / (1.0 + (-margin).exp()) - (1.0 - wrong));
    let n = better.logp.len().max(1) as f64;
    let sft = f64::from(rule.sft_weight) / n;
    let logp_sum: f64 = better.logp.iter().map(|p| f64::from(*p)).sum();
    Ok([better.loss((loss - sft * logp_sum) / pairs, (slope - sft) / pairs), worse.loss(0.0, -slope / pairs)])
}
