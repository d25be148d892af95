//! What a worker returns for one prompt.

use crate::types::{Completion, Finish};
use crate::vote::VoteRecord;
use serde::{Deserialize, Serialize};

/// All responses to one prompt of one step, with their vote.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Group {
    pub step: u64,
    /// Index of the prompt in its step, `0..prompts_per_step`; defines the canonical order.
    pub slot: u32,
    /// Row of the prompt in its data set.
    pub prompt: u64,
    /// Policy version that sampled it.
    pub version: u64,
    pub completions: Vec<Completion>,
    pub vote: VoteRecord,
    /// The reward of each completion.
    pub rewards: Vec<f32>,
}

impl Group {
    /// Counts the tokens of all responses.
    pub fn count_tokens(&self) -> u64 {
        self.completions.iter().map(|response| response.tokens.len() as u64).sum()
    }

    /// Counts the responses that hit the length limit.
    pub fn count_truncated(&self) -> u32 {
        self.completions.iter().filter(|response| response.finish == Finish::Length).count() as u32
    }
}
