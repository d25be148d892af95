//! Reads the vote in a chat model's reply. Refusals, markup and thoughts never become answers. Pure.

mod markup;
mod mentions;
mod refusal;
mod short;
#[cfg(test)]
mod tests;

pub use markup::strip_markup;

use super::ballot::Ballot;
use super::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_core::answer::extract_by;
use quorum_data::Record;
use quorum_data::schema::FieldKind;
use serde_json::{Map, Value};

/// With a higher `rollout.max_new_tokens`, the user expects sentences, such as captions.
const SHORT_TOKENS: u32 = 32;
/// A longer reply is not searched for a listed answer, in bytes.
const LONGEST_PROSE: usize = 4000;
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
        _ if refusal::declines(&text) || refusal::gives_up(&text) => Err(describe_refusal(&text)),
        _ => Err(format!("`{}` is no JSON object", printable(&text, QUOTED))),
    }
}

/// What a local model's response gives as the value of a text field, without a sentence around it. Other rows'
/// responses stay as they are.
pub(super) fn find_value(record: &Record, response: &str) -> Option<String> {
    if record.field.as_ref().is_none_or(|question| question.field.kind != FieldKind::Text) {
        return Some(response.to_owned());
    }
    if refusal::declines(response) || refusal::gives_up(response) {
        return None;
    }
    match pattern!(r"^(?:The [a-z' ]{1,60}|It) (?:is|was|reads):? ([^a-z].*)$").captures(response.trim()) {
        Some(sentence) => Some(sentence[1].trim_end_matches('.').trim_matches(['"', '*']).to_owned()),
        None => Some(response.to_owned()),
    }
}

impl Ballot {
    /// Builds a ballot from the reply of a chat endpoint.
    pub fn from_reply(inputs: &RunInputs, record: &Record, reply: &str) -> Self {
        let text = strip_markup(reply);
        let vote = &inputs.config.vote;
        if vote.extract.whole {
            return read_whole_reply(inputs, record, &text).unwrap_or_else(Self::abstention);
        }
        match extract_by(&text, &vote.extract, vote.rules) {
            Some(answer) => {
                // A student whose prompt opens a thought cannot imitate a response that never closes one.
                let response = Some(text).filter(|_| !vote.open_thought);
                Self::of(inputs, record, [(answer, 1.0)]).with_response(inputs, response)
            }
            None if refusal::declines(&text) => Self::abstention(describe_refusal(&text)),
            None => Self::abstention(format!("`{}` has no final answer", printable(&text, QUOTED))),
        }
    }
}

/// Reads a reply that should be the answer alone. The error says why it is no vote.
fn read_whole_reply(inputs: &RunInputs, record: &Record, text: &str) -> Result<Ballot, String> {
    let vote_for = |answer: &str| Ballot::of(inputs, record, [(answer.to_owned(), 1.0)]);
    let choices = inputs.choices(record);
    let wants_json = choices.is_empty() && record.question.to_lowercase().contains("json");
    let text = unwrap_answer(inputs, text, wants_json)?;
    let as_written = vote_for(&text);
    // A list may have an answer such as `I cannot tell`.
    if text.is_empty() || !choices.is_empty() && as_written.answer().is_some() {
        return Ok(as_written);
    }
    if refusal::declines(&text) {
        return Err(describe_refusal(&text));
    }
    if !choices.is_empty() {
        let choices = choices.synonyms();
        let searched = if text.len() <= LONGEST_PROSE { text.as_str() } else { "" };
        let affirmed = Vec::from_iter(mentions::find_affirmed(searched, &choices));
        return match affirmed[..] {
            [only] => Ok(vote_for(&choices[only][0])),
            [] if refusal::gives_up(&text) => Err(describe_refusal(&text)),
            [] => Err(format!("`{}` is none of the choices", printable(&text, QUOTED))),
            _ => Err(format!("`{}` names several of the choices", printable(&text, QUOTED))),
        };
    }
    if refusal::gives_up(&text) {
        return Err(describe_refusal(&text));
    }
    let limit = inputs.config.rollout.max_new_tokens;
    let answer =
        if limit <= SHORT_TOKENS && !wants_json { short::find_short_answer(&text) } else { Some(text.clone()) };
    let fitting = answer.filter(|answer| answer.split_whitespace().count() <= limit as usize);
    fitting.map(|answer| vote_for(&answer)).ok_or_else(|| {
        format!(
            "`{}` is no short answer; give --choices, or raise rollout.max_new_tokens above {} for longer answers",
            printable(&text, QUOTED),
            limit.max(SHORT_TOKENS)
        )
    })
}

/// Takes the answer out of its box, tags, code fence or JSON object. The error says why there is none.
fn unwrap_answer(inputs: &RunInputs, text: &str, wants_json: bool) -> Result<String, String> {
    let vote = &inputs.config.vote;
    let extracted = extract_by(text, &vote.extract, vote.rules).unwrap_or_default();
    let text = markup::strip_tags(markup::strip_fence(&extracted));
    let answer = match markup::find_json(text) {
        _ if wants_json => Some(text.to_owned()),
        Some(json) => markup::read_json(&json),
        None if text.starts_with("{\"") => None,
        None => Some(text.to_owned()),
    };
    let answer = answer.ok_or_else(|| format!("`{}` holds no single answer", printable(text, QUOTED)))?;
    Ok(answer.trim().to_owned())
}

fn describe_refusal(text: &str) -> String {
    format!("it refused: {}", printable(text, QUOTED))
}
