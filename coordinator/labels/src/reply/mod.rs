//! Reads the vote in a chat model's reply. Refusals, markup and thoughts never become answers. Pure.

mod markup;
mod mentions;
mod refusal;
mod short;
#[cfg(test)]
mod tests;
mod vote;

pub use markup::strip_markup;

use quorum_cluster::foreign::printable;
use quorum_data::Record;
use serde_json::{Map, Value};

/// How many characters of a reply a message quotes.
const QUOTED: usize = 80;

/// The regular expression of a constant pattern, compiled on first use.
macro_rules! pattern {
    ($source:expr) => {{
        static PATTERN: std::sync::LazyLock<regex::Regex> =
            std::sync::LazyLock::new(|| regex::Regex::new($source).expect("the pattern is a constant"));
        &*PATTERN
    }};
}
use pattern;

/// The JSON object in a reply to a schema. The error says why there is none.
///
/// # Errors
/// The model refuses, or writes no whole object.
pub fn find_object(reply: &str) -> Result<Map<String, Value>, String> {
    let text = strip_markup(reply);
    match markup::find_json(markup::strip_fence(&text)) {
        Some(Value::Object(object)) => Ok(object),
        _ if refusal::is_refusal(&text) => Err(describe_refusal(&text)),
        _ => Err(format!("`{}` is no JSON object", printable(&text, QUOTED))),
    }
}

/// What a local model's response gives as the value of a text field, without a sentence around it. Other rows'
/// responses stay as they are.
pub(super) fn find_value(record: &Record, response: &str) -> Option<String> {
    if record.field.as_ref().is_none_or(|question| !question.field.is_free_text()) {
        return Some(response.to_owned());
    }
    if refusal::is_refusal(response) {
        return None;
    }
    match pattern!(r"^(?:The [a-z' ]{1,60}|It) (?:is|was|reads):? ([^a-z].*)$").captures(response.trim()) {
        Some(sentence) => Some(sentence[1].trim_end_matches('.').trim_matches(['"', '*']).to_owned()),
        None => Some(response.to_owned()),
    }
}

fn describe_refusal(text: &str) -> String {
    format!("it refused: {}", printable(text, QUOTED))
}
