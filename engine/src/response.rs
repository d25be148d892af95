//! Responses in the making: books each drawn token, and says when a response ends.

use crate::types::Sample;
use quorum_core::seed::{SampleKey, Stream};
use quorum_core::types::{Finish, Sampling, Span};

/// One response.
pub struct Row {
    pub tokens: Vec<u32>,
    pub finish: Option<Finish>,
    pub spans: Vec<Span>,
    pub blocked: Option<u32>,
    logprobs: Vec<f32>,
    stream: Stream,
}

impl Row {
    pub fn new(key: &SampleKey) -> Self {
        Self {
            tokens: Vec::new(),
            finish: None,
            spans: Vec::new(),
            blocked: None,
            logprobs: Vec::new(),
            stream: Stream::for_sample(key),
        }
    }

    /// The number in [0, 1) that draws the next token.
    pub fn uniform(&mut self) -> f64 {
        self.stream.uniform(self.tokens.len() as u64)
    }

    /// Books a drawn token; one of `stop` ends the response.
    pub fn push(&mut self, stop: &[u32], sampling: &Sampling, token: u32, logprob: f32) {
        self.tokens.push(token);
        self.logprobs.push(logprob);
        if stop.contains(&token) {
            self.finish = Some(Finish::Stop);
        } else if self.tokens.len() >= sampling.max_new_tokens as usize {
            self.finish = Some(Finish::Length);
        }
    }
}

impl From<Row> for Sample {
    fn from(row: Row) -> Self {
        Self {
            tokens: row.tokens,
            logprobs: row.logprobs,
            finish: row.finish.unwrap_or(Finish::Length),
            spans: row.spans,
            blocked: row.blocked,
        }
    }
}
