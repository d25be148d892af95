//! Importance-weight corrections for the mismatch between the sampler and the learner's policy.

use serde::{Deserialize, Serialize};

/// What becomes of a token that the policy would have sampled with another probability than the sampler did: an engine
/// of another arithmetic, or older weights.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Correction {
    /// Nothing.
    None,
    /// Its loss is multiplied by the ratio of both probabilities, which the cap bounds (truncated importance sampling,
    /// TIS).
    #[default]
    Truncated,
    /// The same, but where the ratio is above the cap or below the floor, the token teaches nothing (MIS; with both
    /// bounds IcePop).
    Masked,
}

impl Correction {
    /// Returns the weight of a token's loss, given `ratio` = policy probability / sampler probability.
    pub fn weight(self, ratio: f64, cap: f64, floor: f64) -> f64 {
        match self {
            Self::None => 1.0,
            Self::Truncated => ratio.min(cap),
            Self::Masked if ratio > cap || ratio < floor => 0.0,
            Self::Masked => ratio,
        }
    }
}
