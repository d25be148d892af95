//! `[judge]`: how the policy scores its own responses.

use serde::{Deserialize, Serialize};

/// `[judge]`: for `rollout.reward = "judge"`.
/// The policy scores each of its own responses, given the question and images.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct JudgeSection {
    /// Judge prompt, with {question} (including its images) and {response}. It must ask for a final "Score: N" or a
    /// number in `\boxed{}`. Empty = a five-point rubric after arXiv 2401.10020.
    pub prompt: String,
    /// Judgements per response; the reward is their mean. They dominate a step's sampling cost.
    pub samples: u32,
    /// Maximum score, which maps to a reward of 1.
    pub points: u32,
    /// Sampling temperature of judgements. Above 0.
    pub temperature: f32,
    /// Maximum length of a judgement. One that is truncated before its score is ignored.
    pub max_new_tokens: u32,
}

impl Default for JudgeSection {
    fn default() -> Self {
        Self { prompt: String::new(), samples: 3, points: 5, temperature: 0.7, max_new_tokens: 512 }
    }
}
