//! GRPO's advantages, which say how much better each response is than the others of its group. By default, an advantage
//! is the reward minus the group's mean, divided by the group's standard deviation.

use serde::{Deserialize, Serialize};

/// What a reward is compared with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Baseline {
    /// The mean of the group.
    #[default]
    Mean,
    /// The mean of the group's other responses (RLOO).
    LeaveOneOut,
}

/// How rewards become advantages.
#[derive(Debug, Clone, PartialEq)]
pub struct AdvantageRule {
    pub baseline: Baseline,
    /// Advantages are divided by the sample standard deviation plus this number. With `None`, they are not divided at
    /// all, as in Dr. GRPO.
    pub epsilon: Option<f32>,
}

impl Default for AdvantageRule {
    fn default() -> Self {
        Self { baseline: Baseline::Mean, epsilon: Some(1e-6) }
    }
}

/// Returns one advantage for each reward. The advantages sum to about 0 (INV-6). If all rewards are equal, each
/// advantage is exactly 0.
pub fn advantages(rewards: &[f32], rule: &AdvantageRule) -> Vec<f32> {
    let n = rewards.len();
    if n < 2 || rewards.iter().all(|r| *r == rewards[0]) {
        return vec![0.0; n];
    }
    let sum: f64 = rewards.iter().map(|r| f64::from(*r)).sum();
    let mean = sum / n as f64;
    let squares: f64 = rewards.iter().map(|r| (f64::from(*r) - mean).powi(2)).sum();
    let deviation = (squares / (n - 1) as f64).sqrt();
    let scale = rule.epsilon.map_or(1.0, |epsilon| 1.0 / (deviation + f64::from(epsilon)));
    let factor = match rule.baseline {
        Baseline::Mean => scale,
        // r − (sum − r)/(n − 1) = (r − mean)·n/(n − 1).
        Baseline::LeaveOneOut => scale * n as f64 / (n - 1) as f64,
    };
    rewards.iter().map(|r| ((f64::from(*r) - mean) * factor) as f32).collect()
}
