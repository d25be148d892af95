//! The tokens of responses. Control tokens frame a conversation, and are never a part of a response. All other special
//! tokens are the model's own markup, such as tags, boxes and thoughts.

use super::Processor;
use crate::error::ModelError;
use crate::spec::ImageLayout;
use crate::tokens::SpannedTokens;
use serde_json::json;

/// More rows and columns of tiles than any tokenizer has tokens for.
const LARGEST_GRID: [usize; 2] = [16, 16];
/// A message that no template writes by itself.
const STAND_IN: &str = "¿?";

impl Processor {
    /// The same processor, which forbids only control tokens, and keeps markup in responses.
    pub(crate) fn with_template_controls(mut self) -> Result<Self, ModelError> {
        if !self.is_contrastive() {
            let end_of_turn = self.write_end_of_turn().unwrap_or_default();
            self.tokenizer.end_turns_with(&end_of_turn);
            self.tokenizer.forbid_controls(&self.write_frames())?;
            self.always_opens_response = self.ends_like_a_prompt(&end_of_turn).unwrap_or(false);
        }
        Ok(self)
    }

    /// Whether the last word after the stop tokens is also the last one of a prompt, such as `Assistant:`.
    fn ends_like_a_prompt(&self, end_of_turn: &str) -> Option<bool> {
        let tokens = self.tokenizer.encode(end_of_turn).ok()?;
        let after_stop = tokens.rsplit(|token| self.stop_tokens().contains(token)).next()?;
        let text = self.decode(after_stop, false).ok()?;
        let prompt = self.render_prompt(None, STAND_IN, 0).ok()?;
        Some(prompt.trim_end().ends_with(text.split_whitespace().last()?))
    }

    /// What the chat template writes after a response.
    fn write_end_of_turn(&self) -> Option<String> {
        let turn = |role: &str| json!({"role": role, "content": self.plain(STAND_IN)});
        let text = self.render_finished(&json!([turn("user"), turn("assistant")])).ok()?;
        text.split(STAND_IN).nth(2).map(str::to_owned)
    }

    /// What the chat template writes around turns, and the image layout around images.
    fn write_frames(&self) -> String {
        let turn = |role: &str| json!({"role": role, "content": self.plain(STAND_IN)});
        let conversations = [json!([turn("user")]), json!([turn("system"), turn("user")])];
        // A template may refuse a system turn or an image.
        let mut frames = String::from_iter(conversations.iter().filter_map(|messages| self.render(messages).ok()));
        frames.extend(self.render_prompt(None, super::IMAGE_MARK, 1));
        if let ImageLayout::Tiled { markup, .. } = self.layout {
            frames += &markup(LARGEST_GRID);
        }
        frames
    }

    /// The text of a response, without its stop token.
    pub fn decode_response(&self, ids: &[u32]) -> Result<String, ModelError> {
        self.tokenizer.decode_response(ids)
    }

    /// The tokens of a response. The spelling of a control token stays text, and that of markup becomes its token.
    pub fn encode_response(&self, text: &str) -> Result<Vec<u32>, ModelError> {
        self.tokenizer.encode_response(text)
    }

    /// The tokens of a response that has no markup, so that every special token's spelling stays text.
    pub fn encode_plain_response(&self, text: &str) -> Result<SpannedTokens, ModelError> {
        self.tokenizer.encode_plain_response(text)
    }
}
