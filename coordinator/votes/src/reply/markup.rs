//! Removes what a chat model puts around its answer: thoughts, special tokens, code fences and JSON.

use super::pattern;
use serde_json::{Map, Value};

/// Wrappers are stripped until none is left, but a hostile reply must not take long.
pub(super) const DEEPEST_MARKUP: usize = 64;
/// The marks that open and close a thought, in the chat templates of various models.
const THOUGHTS: [(&str, &str); 11] = [
    ("<think>", "</think>"),
    ("<thinking>", "</thinking>"),
    ("<thought>", "</thought>"),
    ("<reasoning>", "</reasoning>"),
    ("<seed:think>", "</seed:think>"),
    ("◁think▷", "◁/think▷"),
    ("[THINK]", "[/THINK]"),
    ("<|begin_of_thought|>", "<|end_of_thought|>"),
    ("<|START_THINKING|>", "<|END_THINKING|>"),
    ("<|channel>", "<channel|>"),
    ("<|channel|>analysis", "<|channel|>final<|message|>"),
];
/// The keys under which models put the answer in a JSON object of their own making, the likeliest first.
const ANSWER_KEYS: [&str; 9] =
    ["answer", "final_answer", "label", "class", "category", "choice", "name", "prediction", "result"];
/// Keys whose value is never the answer.
const OTHER_KEYS: [&str; 8] =
    ["error", "refusal", "reason", "reasoning", "thought", "thoughts", "explanation", "confidence"];

/// The part of a reply that is meant for the user: no thoughts and no special tokens. It is empty if the model has
/// only thought.
pub fn strip_markup(reply: &str) -> String {
    let mut text = reply;
    for (open, close) in THOUGHTS {
        if let Some((_, after)) = text.rsplit_once(close) {
            text = after;
        }
        if let Some((before, _)) = text.split_once(open) {
            text = before;
        }
    }

    // A server that misses the end token lets the model invent further turns.
    let end_token = pattern!(
        r"<(end_of_turn|end_of_utterance|eos|/s|turn\|)>|<[|｜](im_end|eot_id|eot|end|endoftext|end▁of▁sentence)[|｜]>"
    );
    let turn = end_token.split(text).find(|turn| !turn.trim().is_empty()).unwrap_or_default();
    let turn = turn.replace("<|begin_of_box|>", "<answer>").replace("<|end_of_box|>", "</answer>");
    let special_token = pattern!(
        r"(<\|im_start\|>|<start_of_turn>)(assistant|model)?|<[|｜][\w▁]{1,40}[|｜]>|<(s|bos|pad|unk|unused\d+)>"
    );
    special_token.replace_all(&turn, "").trim().to_owned()
}

/// The content of the last code fence, or else the whole text.
pub(super) fn strip_fence(text: &str) -> &str {
    let fenced = pattern!(r"(?s)```(?:json\b|[a-z]*[ \t]*\r?\n)?(.*?)```").captures_iter(text).last();
    fenced.and_then(|found| found.get(1)).map_or(text, |content| content.as_str().trim())
}

/// The text inside the pairs of tags that a model has made up, such as `<label>pear</label>`, or else the whole text.
pub(super) fn strip_tags(text: &str) -> &str {
    let pair = pattern!(r"(?s)^<(\w+)>(.+)</(\w+)>$");
    let mut inner = text;
    for _ in 0..DEEPEST_MARKUP {
        let tagged = pair.captures(inner).filter(|found| found[1] == found[3]);
        let Some(content) = tagged.and_then(|found| found.get(2)) else { break };
        inner = content.as_str().trim();
    }
    // Any tag that is left belongs to several pairs side by side, or to the answer itself.
    if inner.contains(['<', '>']) { text } else { inner }
}

/// Keeps only the innermost of nested `<answer>` tags.
pub(super) fn flatten_answer_tags(text: &str) -> String {
    let tags = Vec::from_iter(pattern!(r"(?i)</?answer>").find_iter(text));
    let opens = |at: usize| tags.get(at).map(|tag| !tag.as_str().starts_with("</"));
    let mut flat = String::new();
    let mut copied = 0;
    for (at, tag) in tags.iter().enumerate() {
        let is_outer = match opens(at) {
            Some(true) => opens(at + 1) == Some(true),
            _ => at.checked_sub(1).and_then(opens) == Some(false),
        };
        if is_outer {
            flat += &text[copied..tag.start()];
            copied = tag.end();
        }
    }
    flat + &text[copied..]
}

/// The JSON object that the text holds, perhaps between other words, or the list of strings that it is.
pub(super) fn find_json(text: &str) -> Option<Value> {
    if let Ok(strings) = serde_json::from_str::<Vec<String>>(text) {
        return Some(strings.into());
    }
    let start = text.find('{')?;
    let end = text.rfind('}')?;
    let object = text.get(start..=end)?;
    serde_json::from_str(object).ok()
}

/// The one answer in a JSON value, if there is one.
pub(super) fn read_json(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(is_true) => Some(is_true.to_string()),
        Value::Array(items) if items.len() == 1 => read_json(&items[0]),
        Value::Object(fields) => read_json(find_answer_field(fields)?),
        Value::Array(_) | Value::Null => None,
    }
}

fn find_answer_field(fields: &Map<String, Value>) -> Option<&Value> {
    for key in ANSWER_KEYS {
        if let Some((_, value)) = fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(key)) {
            return Some(value);
        }
    }
    let mut others = fields.iter().filter(|(name, _)| !OTHER_KEYS.contains(&name.to_lowercase().as_str()));
    let (_, only) = others.next()?;
    // In `{"pear": true}` and `{"pear": 0.9}`, the value is no answer.
    (others.next().is_none() && !only.is_boolean() && !only.is_f64()).then_some(only)
}
