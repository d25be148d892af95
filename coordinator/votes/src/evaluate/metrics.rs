//! The figures of an evaluation, and their form in JSON.

use super::{Obstacle, RewardGain, RewardMetrics};
use crate::interval::{DIFFERENCE, SCORE, interval};
use quorum_core::health::Probe;
use serde::{Deserialize, Serialize};

/// One version's evaluation metrics. Ratios are in 0..=1, with 95 % intervals over rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EvalMetrics {
    pub greedy: f64,
    pub mean: f64,
    pub mean_cool: f64,
    pub vote: f64,
    pub n: u64,
    pub greedy_interval: [f64; 2],
    pub mean_interval: [f64; 2],
    pub mean_cool_interval: [f64; 2],
    pub vote_interval: [f64; 2],
    /// Share of sampled responses cut off by the length limit.
    pub truncated: f64,
    /// With a schema: the share of greedy responses that are a JSON object with a fitting value for every field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<f64>,
    /// With a schema: each field's greedy accuracy. The other metrics are then means over each image's fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<FieldAccuracy>,
    /// With several test sets: each one's greedy accuracy. The other metrics cover all of their questions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sets: Vec<FieldAccuracy>,
    /// In a run with reward functions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reward: Option<RewardMetrics>,
}

/// The greedy accuracy on one field, or on one test set.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FieldAccuracy {
    pub name: String,
    /// Rows that have a label for it.
    pub n: u64,
    pub greedy: f64,
    pub greedy_interval: [f64; 2],
}

impl FieldAccuracy {
    pub(super) fn from_scores(name: &str, scores: &[f64]) -> Self {
        Self {
            name: name.to_owned(),
            n: scores.len() as u64,
            greedy: average(scores),
            greedy_interval: interval(scores, SCORE),
        }
    }
}

impl EvalMetrics {
    /// False if only the reward functions can tell right from wrong: the rows have no labels, or Quorum's grader finds
    /// no right answer.
    pub fn has_accuracy(&self) -> bool {
        self.greedy > 0.0 || self.mean > 0.0 || !self.reward.is_some_and(|reward| reward.decides)
    }

    /// These metrics as input to the health assessment of `version`.
    pub fn probe(&self, version: u64) -> Probe {
        Probe { version, n: self.n as f64, greedy: self.greedy, mean: self.mean }
    }
}

/// A difference of two ratios, with its 95 % paired interval over questions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Gain {
    pub change: f64,
    pub interval: [f64; 2],
}

impl Gain {
    /// The mean of paired differences; `None` if there are none.
    pub fn from_differences(differences: &[f64]) -> Option<Self> {
        if differences.is_empty() {
            return None;
        }
        Some(Self { change: average(differences), interval: interval(differences, DIFFERENCE) })
    }
}

/// `+1.9 [0.5, 3.3]`, in points.
impl std::fmt::Display for Gain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [low, high] = self.interval.map(|v| 100.0 * v);
        write!(f, "{:+.1} [{low:.1}, {high:.1}]", 100.0 * self.change)
    }
}

/// The change in each metric between two versions.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Gains {
    pub greedy: Gain,
    pub mean: Gain,
    pub mean_cool: Gain,
    pub vote: Gain,
    /// With a schema, the gain in format: the change in [`EvalMetrics::valid`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<Gain>,
    /// With a schema, the gain in content: that of `greedy` on the images for which both versions wrote a valid object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub where_valid: Option<Gain>,
    /// In a run with reward functions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reward: Option<RewardGain>,
    /// The part of the change in `greedy` that comes from answers that became readable or much shorter.
    #[serde(default)]
    pub in_form: f64,
    /// What may keep the test from showing a gain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
}

impl Gains {
    /// Whether greedy accuracy, or a reward that decides, rose by more than chance explains.
    pub fn shows_gain(&self) -> bool {
        let decisive = self.reward.filter(|reward| reward.decides).map_or(self.greedy, |reward| reward.gain);
        decisive.interval[0] > 0.0
    }
}

pub(super) fn ratio(part: usize, whole: usize) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

/// The mean, or 0 if there are no values.
pub fn average(values: &[f64]) -> f64 {
    if values.is_empty() { 0.0 } else { values.iter().sum::<f64>() / values.len() as f64 }
}

/// The mean over questions with its 95 % interval. Treats the values as scores, or as differences if any is negative.
pub fn mean_with_interval(values: &[f64]) -> (f64, [f64; 2]) {
    let largest = values.iter().fold(1.0, |largest, value| value.abs().max(largest));
    let range = if values.iter().any(|value| *value < 0.0) { DIFFERENCE } else { SCORE };
    (average(values), interval(values, range.map(|end| end * largest)))
}
