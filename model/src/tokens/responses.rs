//! Encodes and decodes responses. A response keeps the model's own markup, and has no control tokens.

use super::{TextTokenizer, literal, roles};
use crate::error::ModelError;
use serde_json::Value;
use std::ops::Range;
use std::sync::Arc;

/// Tokens, and the bytes of the text that each stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpannedTokens {
    pub ids: Vec<u32>,
    pub ranges: Vec<Range<usize>>,
}

impl TextTokenizer {
    /// Forbids only the tokens with a known role, and the special ones in `frames` that do not mark a thought.
    pub(crate) fn forbid_controls(&mut self, frames: &str) -> Result<(), ModelError> {
        let added = self.inner.get_added_tokens_decoder();
        let controls = added.iter().filter(|(_, token)| roles::is_control(token, frames));
        let mut forbidden = self.forbidden_by_role.clone();
        forbidden.extend(controls.map(|(id, _)| *id));
        forbidden.retain(|id| (*id as usize) < self.vocab_size && !self.stop.contains(id));
        forbidden.sort_unstable();
        forbidden.dedup();
        self.forbidden = forbidden;
        self.declare_controls_special()
    }

    /// Only a special token is left out of a response's text, and stays text where a user spells it.
    fn declare_controls_special(&mut self) -> Result<(), ModelError> {
        let mut undeclared = Vec::from_iter(self.inner.get_added_tokens_decoder());
        undeclared.retain(|(id, token)| {
            let has_role = self.stop.contains(id) || self.forbidden.contains(id);
            has_role && !token.special && token.content.starts_with('<')
        });
        for (id, token) in undeclared {
            let special = token.special(true);
            let added = Arc::make_mut(&mut self.inner).add_special_tokens([special.clone()]);
            added.map_err(|error| ModelError::Tokenizer(error.to_string()))?;
            let specials = Arc::make_mut(&mut self.specials);
            specials.insert(specials.partition_point(|(other, _)| *other < id), (id, special));
            self.literal = Arc::default();
        }
        Ok(())
    }

    /// Makes the special token with which `text` begins a stop token, and if it was one, the one that ends labels.
    pub(crate) fn end_turns_with(&mut self, text: &str) {
        let found = self.specials.iter().find(|(_, token)| text.trim_start().starts_with(&token.content));
        let Some(&(id, _)) = found.filter(|(id, _)| (*id as usize) < self.vocab_size) else { return };
        match self.stop.iter().position(|&stop| stop == id) {
            Some(at) => self.stop[..=at].rotate_right(1),
            // A base model may never have learned it.
            None => self.stop.push(id),
        }
    }

    fn is_special(&self, id: u32) -> bool {
        self.specials.binary_search_by_key(&id, |(id, _)| *id).is_ok()
    }

    fn is_forbidden(&self, id: u32) -> bool {
        self.forbidden.binary_search(&id).is_ok() || id as usize >= self.vocab_size
    }

    fn is_control(&self, id: u32) -> bool {
        self.is_special(id) && (self.stop.contains(&id) || self.is_forbidden(id))
    }

    pub(crate) fn decode_response(&self, ids: &[u32]) -> Result<String, ModelError> {
        let content = Vec::from_iter(ids.iter().copied().filter(|&id| !self.is_control(id)));
        self.decode(&content, false)
    }

    pub(super) fn list_control_spellings(&self) -> Vec<String> {
        let controls = self.specials.iter().filter(|(id, _)| self.is_control(*id));
        controls.map(|(_, token)| token.content.clone()).collect()
    }

    pub(crate) fn encode_response(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        let controls = self.list_control_spellings();
        self.check_response(match literal::shield(&text.into(), &controls, &controls)? {
            Some(Value::String(shielded)) => self.make_literal_encoder()?.encode(&shielded)?,
            _ => self.encode(text)?,
        })
    }

    pub(crate) fn encode_plain_response(&self, text: &str) -> Result<SpannedTokens, ModelError> {
        let is_literal = self.specials.iter().any(|(_, token)| text.contains(&token.content));
        let tokenizer = if is_literal { &self.make_literal_encoder()?.tokenizer } else { &*self.inner };
        let encoding = tokenizer.encode(text, false).map_err(|error| ModelError::Tokenizer(error.to_string()))?;
        let ranges = encoding.get_offsets().iter().map(|&(start, end)| start..end).collect();
        Ok(SpannedTokens { ids: self.check_response(encoding.get_ids().to_vec())?, ranges })
    }

    /// A text can still need a forbidden token, such as that for an unknown character.
    fn check_response(&self, ids: Vec<u32>) -> Result<Vec<u32>, ModelError> {
        let ids = self.checked(ids)?;
        let Some(&id) = ids.iter().find(|&&id| self.is_forbidden(id)) else { return Ok(ids) };
        let token = self.inner.id_to_token(id).unwrap_or_default();
        Err(ModelError::Prompt(format!("its response needs the token {token:?}, which the model may not write")))
    }
}
