//! The texts of one prompt, which may end inside the assistant's turn.

use serde_json::{Value, json};

/// The role of a last message that the model continues. No chat template ever sees it.
const PREFILL_ROLE: &str = "quorum_prefill";
const THOUGHT: &str = "<think>";

/// The texts of one prompt.
#[derive(Debug, Clone, Copy, Default)]
pub struct Turns<'a> {
    /// `None` takes the system prompt of the template options, if any.
    pub system: Option<&'a str>,
    /// The user's turn, with `<image>` where each image goes.
    pub text: &'a str,
    /// The beginning of the assistant's turn.
    pub prefill: Option<&'a str>,
    /// In supervised training: the rest of the assistant's turn.
    pub response: Option<&'a str>,
    /// The turns after that response, the user's and the assistant's alternately. The prompt is then all that precedes
    /// the last response.
    pub later: &'a [String],
}

impl Turns<'_> {
    /// The same chat up to its response of that index.
    #[must_use]
    pub fn cut_after(self, response: usize) -> Self {
        Self { later: self.later.get(..2 * response).unwrap_or(self.later), ..self }
    }

    /// The `<image>` marks in the user's turns.
    pub fn count_images(&self) -> usize {
        let later_questions = self.later.iter().step_by(2).map(String::as_str);
        later_questions.chain([self.text]).map(|text| text.matches(super::IMAGE_MARK).count()).sum()
    }
}

pub(super) fn make_prefill_message(prefill: &str) -> Value {
    json!({"role": PREFILL_ROLE, "content": prefill})
}

/// The other messages and the prefill, if the conversation ends with one.
pub(super) fn split_prefill(messages: &Value) -> Option<(Value, &str)> {
    let (last, earlier) = messages.as_array()?.split_last()?;
    let prefill = last["content"].as_str().filter(|_| last["role"] == PREFILL_ROLE)?;
    Some((earlier.into(), prefill))
}

/// Puts the prefill after a generation prompt, as the template would write a turn that begins so.
pub(super) fn append_prefill(prompt: &str, prefill: &str) -> String {
    // A template may open the thought itself, or write an empty one, and it must not be opened twice.
    let own_thought = prompt.rfind(THOUGHT).map(|at| prompt.split_at(at));
    let is_empty =
        |thought: &str| matches!(&*String::from_iter(thought.split_whitespace()), "<think>" | "<think></think>");
    let prompt = match own_thought {
        Some((before, thought)) if prefill.contains(THOUGHT) && is_empty(thought) => before,
        _ => prompt,
    };
    let needs_space = prompt.ends_with(':') && !prefill.starts_with(char::is_whitespace);
    format!("{prompt}{}{prefill}", if needs_space { " " } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefill_follows_the_generation_prompt() {
        assert_eq!(append_prefill("assistant\n", "Well.\n<think>"), "assistant\nWell.\n<think>");
        assert_eq!(append_prefill("Assistant:", "Well,"), "Assistant: Well,");
        assert_eq!(append_prefill("assistant\n<think>\n", "<think>\nWell"), "assistant\n<think>\nWell");
        assert_eq!(append_prefill("assistant\n<think>\n", "Well"), "assistant\n<think>\nWell");
        assert_eq!(append_prefill("Use <think>.\nassistant\n", "<think>"), "Use <think>.\nassistant\n<think>");
    }
}
