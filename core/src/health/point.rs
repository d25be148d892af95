//! Inputs of the health rules: a step's metrics, read from its line of metrics.jsonl, and the results of a held-out
//! evaluation.

use serde_json::Value;

/// Metrics of one step; `None` where they do not apply (a supervised step has no votes, a step that trained no token
/// has no entropy).
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Point {
    /// Groups that voted.
    pub groups: Option<f64>,
    /// Prompts of the step that were quarantined instead.
    pub quarantined: Option<f64>,
    /// Number of responses in all groups.
    pub samples: Option<f64>,
    /// Mean share of a group's samples in its largest cluster.
    pub agreement: Option<f64>,
    /// Mean entropy of a group's votes, nats.
    pub vote_entropy: Option<f64>,
    /// Mean number of different answers in a group.
    pub distinct: Option<f64>,
    /// Share of responses with an answer.
    pub answered: Option<f64>,
    /// Groups with fewer answers than `vote.min_votes`.
    pub no_majority: Option<f64>,
    /// Groups below `vote.band_low`.
    pub below_band: Option<f64>,
    /// Groups whose largest clusters are equal.
    pub tie: Option<f64>,
    /// Groups that are unanimous or above `vote.band_high`.
    pub unanimous: Option<f64>,
    /// Share of groups whose largest cluster is the step's most frequent answer.
    pub common_answer: Option<f64>,
    /// Number of distinct majority answers among the step's groups.
    pub majorities: Option<f64>,
    /// Among prompts also sampled without their images, the share with the same majority.
    pub blind: Option<f64>,
    /// Groups that the learner dropped for having no reward signal, including quarantined ones.
    pub dropped: Option<f64>,
    /// Groups whose rewards differ, and so have non-zero advantages.
    pub used: Option<f64>,
    /// Share of the step's prompts that hold no question.
    pub blank: Option<f64>,
    /// Mean token entropy of the policy in nats: over all responses if the run records that, else over the trained
    /// ones.
    pub entropy: Option<f64>,
    /// Mean response length, tokens.
    pub length: Option<f64>,
    /// Share of responses cut off at the limit.
    pub truncated: Option<f64>,
    /// Mean token KL against the reference, nats.
    pub kl: Option<f64>,
    /// Gradient batches skipped because a number was not finite.
    pub nonfinite: Option<f64>,
    /// Largest difference between rollout and learner log-probs, nats.
    pub mismatch: Option<f64>,
    /// Groups in which that difference exceeds `learner.max_mismatch_nats`.
    pub mismatched: Option<f64>,
    /// The mean reward.
    pub reward: Option<f64>,
    /// The standard deviation of the responses' rewards.
    pub reward_std: Option<f64>,
    /// The version that the step rolled back to, if it was a rollback.
    pub rollback_to: Option<u64>,
    /// With a schema, the share of responses that have a fitting value for every field.
    pub valid: Option<f64>,
}

impl Point {
    /// Parses a line of metrics.jsonl. Also accepts lines from older releases, which wrote 0 where a step had nothing
    /// to measure.
    pub fn from_metrics(metrics: &Value) -> Self {
        let get = |key: &str| metrics.get(key).and_then(Value::as_f64);
        let votes = |outcome: &str| get(&format!("votes_{outcome}"));
        let outcomes = ["used", "zero_variance", "no_majority", "below_threshold", "above_band", "tie"];
        let groups: f64 = outcomes.iter().filter_map(|o| votes(o)).sum();
        let trained = get("tokens") != Some(0.0) && get("ratio_max") != Some(0.0);
        let length = get("response_length_mean").filter(|tokens| *tokens > 0.0);
        Self {
            groups: (groups > 0.0).then_some(groups),
            quarantined: get("groups_quarantined"),
            samples: get("samples").filter(|n| *n > 0.0),
            agreement: get("agreement_mean").filter(|_| groups > 0.0),
            vote_entropy: get("vote_entropy_mean").filter(|_| get("answered_ratio") != Some(0.0)),
            distinct: get("distinct_answers_mean"),
            answered: get("answered_ratio").filter(|_| groups > 0.0),
            no_majority: votes("no_majority"),
            below_band: votes("below_threshold"),
            tie: votes("tie"),
            unanimous: votes("zero_variance").map(|n| n + votes("above_band").unwrap_or(0.0)),
            common_answer: get("common_answer_ratio").filter(|_| get("answered_ratio") != Some(0.0)),
            majorities: get("distinct_majorities"),
            blind: get("blind_agreement_ratio"),
            dropped: get("groups_dropped"),
            used: get("groups_used"),
            blank: get("blank_questions_ratio"),
            entropy: get("entropy_sampled").or_else(|| get("entropy").filter(|_| trained)),
            length,
            truncated: get("truncated_ratio").filter(|_| length.is_some()),
            kl: get("kl").filter(|_| trained),
            nonfinite: get("nonfinite"),
            mismatch: get("mismatch_nats"),
            mismatched: get("groups_mismatched"),
            reward: get("reward_mean"),
            reward_std: get("reward_std"),
            rollback_to: get("rollback_to").map(|version| version as u64),
            valid: get("valid_ratio"),
        }
    }

    /// Mean number of samples per group.
    pub(super) fn group_size(&self) -> Option<f64> {
        self.samples.zip(self.groups).map(|(samples, groups)| samples / groups)
    }
}

/// One held-out evaluation.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Probe {
    /// The evaluated policy version.
    pub version: u64,
    /// Number of questions.
    pub n: f64,
    /// Accuracy of greedy answers, 0–1.
    pub greedy: f64,
    /// Mean accuracy of samples, 0–1.
    pub mean: f64,
}

/// Sum of a metric over the steps that have it; `None` if none has.
pub(super) fn sum(points: &[Point], get: impl Fn(&Point) -> Option<f64>) -> Option<f64> {
    points.iter().filter_map(get).filter(|v| v.is_finite()).reduce(|a, b| a + b)
}

/// Mean of a metric over the steps that have it.
pub(super) fn mean(points: &[Point], get: impl Fn(&Point) -> Option<f64>) -> Option<f64> {
    let values: Vec<f64> = points.iter().filter_map(get).filter(|v| v.is_finite()).collect();
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}

/// Maximum of a metric over the steps that have it.
pub(super) fn largest(points: &[Point], get: impl Fn(&Point) -> Option<f64>) -> Option<f64> {
    points.iter().filter_map(get).filter(|v| v.is_finite()).reduce(f64::max)
}

/// A count as a share of the groups of these steps.
pub(super) fn share(points: &[Point], get: impl Fn(&Point) -> Option<f64>) -> Option<f64> {
    let groups = sum(points, |p| p.groups)?;
    sum(points, get).map(|n| n / groups)
}

/// Total number of groups in these steps.
pub(super) fn groups(points: &[Point]) -> f64 {
    sum(points, |p| p.groups).unwrap_or(0.0)
}
