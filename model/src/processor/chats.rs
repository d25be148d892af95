//! Turns the texts of a chat into messages, and finds the tokens that the chat template writes for a response.

use super::turns::make_prefill_message;
use super::{IMAGE_MARK, Processor, Turns, blind};
use crate::error::ModelError;
use quorum_core::text::{count, restore_mentions};
use serde_json::{Value, json};

/// A template may end a prompt with a few tokens that a finished turn has otherwise, such as an empty thought.
const MOST_REPLACED_TOKENS: usize = 8;

/// The tokens of a finished chat, with one token for each image.
struct SplitChat {
    prompt: Vec<u32>,
    last_response: Vec<u32>,
}

impl Processor {
    /// What the chat template writes for the last response of `turns`, including the end of its turn.
    ///
    /// # Errors
    /// The template refuses the chat, or does not write the response as a continuation of its prompt.
    pub fn tokenize_last_response(&self, turns: Turns) -> Result<Vec<u32>, ModelError> {
        Ok(self.split_chat(turns)?.last_response)
    }

    /// The prompt's tokens, with one for each image.
    pub(super) fn tokenize_prompt(&self, turns: Turns, images: usize) -> Result<Vec<u32>, ModelError> {
        self.check_images(turns, images)?;
        match turns.response {
            Some(_) => Ok(self.split_chat(turns)?.prompt),
            None => self.conversation_ids(&self.list_prompt_messages(turns)),
        }
    }

    /// The chat is tokenised as a whole, because a token may span the end of the prompt and the response's beginning.
    fn split_chat(&self, turns: Turns) -> Result<SplitChat, ModelError> {
        if self.always_opens_response {
            let problem = "it begins another response after the last one, which the model would learn; write that \
                           beginning inside {% if add_generation_prompt %}";
            return Err(ModelError::Template(problem.to_owned()));
        }
        let asked = self.conversation_ids(&self.list_prompt_messages(turns))?;
        let messages = self.list_messages(turns).into();
        let mut prompt = self.tokenizer.encode_conversation(&messages, |messages| self.render_finished(messages))?;
        let shared = std::iter::zip(&asked, &prompt).take_while(|(one, other)| one == other).count();
        let mut last_response = prompt.split_off(shared);

        let has_image = last_response.iter().any(|&token| Some(token) == self.image_token);
        if last_response.is_empty() || has_image || asked.len() - shared > MOST_REPLACED_TOKENS {
            let problem = "it does not write a response as a continuation of its prompt, so the model cannot learn one";
            return Err(ModelError::Template(problem.to_owned()));
        }
        // The model must learn to stop even if the template ends a turn with plain text.
        if !last_response.iter().any(|token| self.stop_tokens().contains(token)) {
            last_response.extend(self.stop_tokens().first());
        }
        Ok(SplitChat { prompt, last_response })
    }

    pub(super) fn render_finished(&self, messages: &Value) -> Result<String, ModelError> {
        self.template.render(messages, false, &self.options.variables(self.tokenizer.named()))
    }

    pub(super) fn check_images(&self, turns: Turns, images: usize) -> Result<(), ModelError> {
        let marks = turns.count_images();
        if marks != images {
            let problem = format!(
                "it has {} but {}; write {IMAGE_MARK} once where each image goes",
                count(marks as u64, &format!("{IMAGE_MARK} mark")),
                count(images as u64, "image")
            );
            return Err(ModelError::Prompt(problem));
        }
        if images > 0 && self.images.is_none() && self.own_tokens.is_none() {
            return Err(blind());
        }
        Ok(())
    }

    /// The messages before the last response, or before the one that is to be sampled.
    pub(super) fn list_prompt_messages(&self, turns: Turns) -> Value {
        let mut messages = self.list_messages(turns);
        if turns.response.is_some() {
            messages.pop();
        }
        messages.extend(turns.prefill.filter(|_| turns.later.is_empty()).map(make_prefill_message));
        messages.into()
    }

    pub(super) fn list_messages(&self, turns: Turns) -> Vec<Value> {
        let system = turns.system.or(self.options.system.as_deref());
        let mut messages = Vec::from_iter(system.map(|text| json!({"role": "system", "content": self.plain(text)})));
        messages.push(self.make_question(turns.text));
        if let Some(response) = turns.response {
            messages.push(self.make_response(&format!("{}{response}", turns.prefill.unwrap_or_default())));
        }
        for [question, response] in turns.later.as_chunks().0 {
            messages.extend([self.make_question(question), self.make_response(response)]);
        }
        messages
    }

    fn make_question(&self, text: &str) -> Value {
        let content = if text.contains(IMAGE_MARK) { interleave(text) } else { self.plain(&restore_mentions(text)) };
        json!({"role": "user", "content": content})
    }

    /// Data that was prepared for another trainer may spell the stop token after each response, where it is no text.
    fn make_response(&self, text: &str) -> Value {
        let spellings = self.stop_tokens().iter().filter_map(|&token| self.decode(&[token], false).ok());
        let mut stripped = spellings.filter_map(|spelling| text.trim_end().strip_suffix(&spelling));
        let content = stripped.find(|rest| !rest.is_empty()).unwrap_or(text);
        json!({"role": "assistant", "content": self.plain(content)})
    }
}

/// Text and image parts in the order of the marks.
fn interleave(text: &str) -> Value {
    let mut parts = Vec::new();
    for (i, piece) in text.split(IMAGE_MARK).enumerate() {
        if i > 0 {
            parts.push(json!({"type": "image"}));
        }
        if !piece.is_empty() {
            parts.push(json!({"type": "text", "text": restore_mentions(piece)}));
        }
    }
    Value::from(parts)
}
