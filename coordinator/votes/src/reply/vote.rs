//! Turns the reply of a chat endpoint into a ballot.

use super::{QUOTED, describe_refusal, markup, mentions, refusal, short, strip_markup};
use crate::ballot::Ballot;
use crate::inputs::RunInputs;
use quorum_cluster::foreign::printable;
use quorum_core::answer::extract;
use quorum_data::Record;

/// With a higher `rollout.max_new_tokens`, the user expects sentences, such as captions.
const SHORT_TOKENS: u32 = 32;

/// A longer reply is not searched for a listed answer, in bytes.
const LONGEST_PROSE: usize = 4000;

impl Ballot {
    /// Builds a ballot from the reply of a chat endpoint.
    pub fn from_reply(inputs: &RunInputs, record: &Record, reply: &str) -> Self {
        let text = markup::flatten_answer_tags(&strip_markup(reply));
        let vote = &inputs.config.vote;
        if vote.extract.whole {
            return read_whole_reply(inputs, record, &text).unwrap_or_else(Self::abstention);
        }
        match extract(&text, &vote.extract) {
            Some(answer) => {
                // A student whose prompt opens a thought cannot imitate a response that never closes one.
                let response = if vote.open_thought { None } else { Some(text) };
                Self::from_answers(inputs, record, [(answer, 1.0)]).with_response(inputs, response)
            }
            None if refusal::declines(&text) => Self::abstention(describe_refusal(&text)),
            None => Self::abstention(format!("`{}` has no final answer", printable(&text, QUOTED))),
        }
    }
}

/// Reads a reply that should be the answer alone. The error says why it is no vote.
fn read_whole_reply(inputs: &RunInputs, record: &Record, text: &str) -> Result<Ballot, String> {
    let vote_for = |answer: &str| Ballot::from_answers(inputs, record, [(answer.to_owned(), 1.0)]);
    let choices = inputs.choices(record);
    let wants_json = choices.is_empty() && record.question.to_lowercase().contains("json");
    let mut text = unwrap_answer(inputs, text, wants_json)?;
    if !wants_json {
        text = unwrap_further(inputs, text, |text| !choices.is_empty() && vote_for(text).answer().is_some());
    }

    let as_written = vote_for(&text);
    // A list may have an answer such as `I cannot tell`.
    let is_listed = !choices.is_empty() && as_written.answer().is_some();
    if text.is_empty() || is_listed {
        return Ok(as_written);
    }
    if refusal::declines(&text) {
        return Err(describe_refusal(&text));
    }

    let answer = if choices.is_empty() {
        find_free_answer(&text, inputs.config.rollout.max_new_tokens, wants_json)?
    } else {
        find_listed_answer(&text, &choices.synonyms())?
    };
    Ok(vote_for(&answer))
}

/// The name of the one choice that the text affirms. The error says why there is none.
fn find_listed_answer(text: &str, choices: &[Vec<String>]) -> Result<String, String> {
    let searched = if text.len() <= LONGEST_PROSE { text } else { "" };
    let affirmed = Vec::from_iter(mentions::find_affirmed(searched, choices));
    match affirmed[..] {
        [only] => Ok(choices[only][0].clone()),
        [] if refusal::gives_up(text) => Err(describe_refusal(text)),
        [] => Err(format!("`{}` is none of the choices", printable(text, QUOTED))),
        _ => Err(format!("`{}` names several of the choices", printable(text, QUOTED))),
    }
}

/// The answer to a question without choices. The error says why there is none.
fn find_free_answer(text: &str, token_limit: u32, wants_json: bool) -> Result<String, String> {
    if refusal::gives_up(text) {
        return Err(describe_refusal(text));
    }
    let wants_few_words = token_limit <= SHORT_TOKENS && !wants_json;
    let answer = if wants_few_words { short::find_short_answer(text) } else { Some(text.to_owned()) };
    match answer {
        Some(answer) if answer.split_whitespace().count() <= token_limit as usize => Ok(answer),
        _ => Err(format!(
            "`{}` is no short answer; give --choices, or raise rollout.max_new_tokens above {} for longer answers",
            printable(text, QUOTED),
            token_limit.max(SHORT_TOKENS)
        )),
    }
}

/// Takes an answer out of the markup that stands inside other markup, as in `{"answer": "\\boxed{pear}"}`.
fn unwrap_further(inputs: &RunInputs, mut text: String, is_listed: impl Fn(&str) -> bool) -> String {
    for _ in 0..markup::DEEPEST_MARKUP {
        let bare = short::strip_emphasis(&text);
        match unwrap_answer(inputs, &bare, false) {
            Ok(inner) if inner != bare && !inner.is_empty() && !is_listed(&text) => text = inner,
            _ => break,
        }
    }
    text
}

/// Takes the answer out of its box, tags, code fence or JSON object. The error says why there is none.
fn unwrap_answer(inputs: &RunInputs, text: &str, wants_json: bool) -> Result<String, String> {
    let vote = &inputs.config.vote;
    let extracted = extract(text, &vote.extract).unwrap_or_default();
    let text = markup::strip_tags(markup::strip_fence(&extracted));
    if wants_json {
        return Ok(text.trim().to_owned());
    }
    let answer = match markup::find_json(text) {
        Some(json) => markup::read_json(&json),
        // An object that is broken or cut off.
        None if text.starts_with("{\"") => None,
        None => Some(text.to_owned()),
    };
    let answer = answer.ok_or_else(|| format!("`{}` holds no single answer", printable(text, QUOTED)))?;
    Ok(answer.trim().to_owned())
}
