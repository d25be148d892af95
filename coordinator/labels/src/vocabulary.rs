//! What the model of a run can have sampled.

use quorum_core::types::{Completion, Finish};

/// What a response can consist of.
#[derive(Debug, Clone, Default)]
pub struct Vocabulary {
    /// Token ids are below it.
    pub size: usize,
    /// Never sampled; ascending.
    pub forbidden: Vec<u32>,
    /// Each ends a response.
    pub stop: Vec<u32>,
}

/// Why the model cannot have sampled a response.
#[derive(Debug, thiserror::Error)]
pub enum Impossible {
    #[error(
        "sample {sample} has token {token}, which the model never samples (its vocabulary has {size} tokens, some of them forbidden)"
    )]
    Token { sample: u32, token: u32, size: usize },
    /// `found`: where its first stop token is.
    #[error("sample {sample} has finish {finish:?} after {tokens} tokens, but its first stop token is {found}")]
    End { sample: u32, finish: Finish, tokens: usize, found: String },
}

impl Vocabulary {
    /// Whether the model can have sampled these tokens, and ended where it did.
    pub(super) fn takes(&self, c: &Completion) -> Result<(), Impossible> {
        let impossible = |t: &&u32| **t as usize >= self.size || self.forbidden.binary_search(t).is_ok();
        if let Some(&token) = c.tokens.iter().find(impossible) {
            return Err(Impossible::Token { sample: c.sample, token, size: self.size });
        }
        let end = c.tokens.iter().position(|t| self.stop.contains(t));
        let wanted = (c.finish == Finish::Stop).then(|| c.tokens.len() - 1);
        if end != wanted && !self.stop.is_empty() {
            let found = end.map_or("missing".to_owned(), |at| format!("number {}", at + 1));
            return Err(Impossible::End { sample: c.sample, finish: c.finish, tokens: c.tokens.len(), found });
        }
        Ok(())
    }
}
