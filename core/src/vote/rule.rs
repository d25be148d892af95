//! The settings of the vote.

use crate::answer::{ExtractRule, Grader, Notation, closes_thought, extract};
use serde::{Deserialize, Serialize};

/// What a response that hit the length limit counts for in training.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Truncated {
    /// Like any other response.
    #[default]
    AsVoted,
    /// As having no answer.
    Punish,
    /// It votes and is rewarded, but its tokens are masked from the loss.
    Mask,
}

/// What happens when two clusters lead with the same count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TiePolicy {
    /// Drop the group.
    #[default]
    Drop,
    /// The first answer in canonical order wins.
    First,
}

/// `[vote]`: which votes count.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct VoteRule {
    /// Minimum number of responses with an answer.
    pub min_votes: u32,
    /// Drop groups in which a smaller share of the responses has an answer.
    pub min_answered: f32,
    /// What happens when two answers lead with the same count.
    pub tie: TiePolicy,
    /// Drop groups whose agreement (the majority's share) is below this.
    pub band_low: f32,
    /// Drop groups whose agreement is above this.
    pub band_high: f32,
    /// Also apply these filters to rewards that do not use the vote: "expected", "entropy", "self_certainty", "judge",
    /// "command", "function" and the baselines.
    pub gate_all: bool,
    /// Exponent of the "soft" reward, above 0. EvoLMM uses 0.7.
    pub soft_power: f32,
    /// For the "margin" reward: τ, the minimum share of a rewarded majority.
    pub margin_share: f32,
    /// For the "margin" reward: δ, the share that its lead must exceed.
    pub margin_lead: f32,
    /// How answers are compared. Try it with `quorum grade`.
    pub notation: Notation,
    /// Responses begin inside a thought, and have no answer until `</think>`.
    /// A run takes this from the model's chat template; set it for `grade` and `vote`.
    pub open_thought: bool,
    /// Shell command that extracts answers instead of `vote.extract`. It reads one JSON line per group and replies
    /// `{"answers": [...]}` within `rollout.reward_seconds` (docs/training/rewards.md).
    pub extract_command: String,
    /// Where an answer may stand if there is no `\boxed{…}`.
    pub extract: ExtractRule,
}

impl VoteRule {
    /// The final answer of a response.
    pub fn answer(&self, text: &str) -> Option<String> {
        extract(text, &self.extract).filter(|_| !self.open_thought || closes_thought(text))
    }

    /// Compares the answers to a question without choices.
    pub fn grader(&self) -> Grader {
        self.notation.into()
    }

    /// Whether a user program (`extract_command`) extracts the answers.
    pub fn by_program(&self) -> bool {
        !self.extract_command.trim().is_empty()
    }
}

impl Default for VoteRule {
    fn default() -> Self {
        Self {
            min_votes: 2,
            min_answered: 0.5,
            tie: TiePolicy::Drop,
            band_low: 0.0,
            band_high: 1.0,
            gate_all: false,
            soft_power: 1.0,
            margin_share: 0.375,
            margin_lead: 0.125,
            notation: Notation::default(),
            open_thought: false,
            extract_command: String::new(),
            extract: ExtractRule::default(),
        }
    }
}
