//! `[forgetting]` and `[replay]`: how a run checks and keeps what the start model knew.

use serde::{Deserialize, Serialize};

/// `[forgetting]`: other questions than the task's, which the start model and the trained one answer at the end of a
/// run and in `compare` (docs/training/evaluation.md). They never affect the weights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ForgettingSection {
    /// Check what else the training changed. Without questions of your own, this needs a pretrained VLM, and at the
    /// end of a run also LoRA.
    pub check: bool,
    /// Your own questions, instead of the bundled ones: a file or folder in any format of `data.train`, with the usual
    /// column names. Rows with an answer count as known answers.
    pub questions: String,
}

impl Default for ForgettingSection {
    fn default() -> Self {
        Self { check: true, questions: String::new() }
    }
}

/// `[replay]`: rows on which the model learns to keep the start model's own answers to general questions, so that it
/// forgets less (docs/training/other-models.md). It is for self-training and supervised training.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ReplaySection {
    /// Share of each step's rows that are replayed, at most 0.9; 0 = off. They are added to the step's
    /// `rollout.prompts_per_step` rows, and there is at least one.
    pub share: f32,
    /// Where the replayed questions come from, in turn: "own" (general questions about your training images),
    /// "bundled" (generated images of words and shapes), or the path of a file or folder of questions.
    pub sources: Vec<String>,
}

impl Default for ReplaySection {
    fn default() -> Self {
        Self { share: 0.0, sources: vec![Self::OWN.to_owned(), Self::BUNDLED.to_owned()] }
    }
}

impl ReplaySection {
    /// The source that asks general questions about the training images.
    pub const OWN: &str = "own";
    /// The source whose images and questions come with Quorum.
    pub const BUNDLED: &str = "bundled";

    /// Whether a source names a file or folder.
    pub fn is_path(source: &str) -> bool {
        source != Self::OWN && source != Self::BUNDLED
    }

    /// How many replayed rows join a step of `prompts` rows.
    pub fn count_rows(&self, prompts: u32) -> u32 {
        if self.share <= 0.0 {
            return 0;
        }
        let rows = prompts as f32 * self.share / (1.0 - self.share);
        (rows.round() as u32).max(1)
    }
}
