//! Checks that a response could have been sampled by the run's model.

use crate::inputs::RunInputs;
use quorum_core::types::{Completion, Finish};

const MAX_NAMED: usize = 8;

/// The tokens that a response may contain.
#[derive(Debug, Clone, Default)]
pub struct Vocabulary {
    /// Exclusive upper bound on token ids.
    pub size: usize,
    /// Never sampled; ascending.
    pub forbidden: Vec<u32>,
    /// Tokens that end a response.
    pub stop: Vec<u32>,
}

/// Why the model cannot have sampled a response.
#[derive(Debug, thiserror::Error)]
pub enum Impossible {
    #[error(
        "sample {sample} has token {token}, which the model never samples (its vocabulary has {size} tokens, some of \
         them forbidden)"
    )]
    Token { sample: u32, token: u32, size: usize },
    /// `found`: where its first stop token is.
    #[error("sample {sample} has finish {finish:?} after {tokens} tokens, but its first stop token is {found}")]
    End { sample: u32, finish: Finish, tokens: usize, found: String },
}

impl Vocabulary {
    /// Checks that the model could have sampled these tokens and stopped where the response ends.
    pub(super) fn check(&self, response: &Completion) -> Result<(), Impossible> {
        let Completion { sample, finish, .. } = *response;
        for &token in &response.tokens {
            if token as usize >= self.size || self.forbidden.binary_search(&token).is_ok() {
                return Err(Impossible::Token { sample, token, size: self.size });
            }
        }

        let first_stop = response.tokens.iter().position(|token| self.stop.contains(token));
        let expected = (finish == Finish::Stop).then(|| response.tokens.len() - 1);
        if first_stop != expected && !self.stop.is_empty() {
            let found = first_stop.map_or("missing".to_owned(), |at| format!("number {}", at + 1));
            return Err(Impossible::End { sample, finish, tokens: response.tokens.len(), found });
        }
        Ok(())
    }
}

impl RunInputs {
    /// Names the forbidden tokens that a worker's model often wanted to write. `None` if there are none.
    pub fn describe_blocked_tokens(&self, tokens: &[u32]) -> Option<String> {
        let processor = self.processor().filter(|_| !tokens.is_empty())?;
        let name = |&token: &u32| match processor.decode(&[token], false) {
            Ok(spelling) if !spelling.is_empty() => format!("`{}`", spelling.escape_debug()),
            _ => format!("token {token}"),
        };
        let names = Vec::from_iter(tokens.iter().take(MAX_NAMED).map(name)).join(", ");
        let remedy = "check its chat template, and that eos_token_id in generation_config.json lists each token that ends a turn";
        Some(format!(
            "the model often wants to write {names}, which is forbidden, so its responses may be \
             nonsense; {remedy}"
        ))
    }
}
