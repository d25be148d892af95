//! Reads all turns of a chat, for SFT.
//!
//! A row's images belong to the whole chat. So its questions are joined into one text while the images are placed.

use super::cells::{Cell, wrong};
use super::chat::{Conversation, Role, append, read_turn, role, turns};
use crate::fault::Fault;
use std::iter::zip;

/// Stands between two questions. Unicode reserves it for use inside programs.
pub(super) const NEXT_QUESTION: char = '\u{fdd0}';
/// A response with one of these keys is more than its text.
const UNREAD_KEYS: [&str; 5] = ["tool_calls", "function_call", "reasoning", "reasoning_content", "thinking"];
/// With these keys, other trainers leave a response out of the loss.
const WEIGHT_KEYS: [&str; 4] = ["weight", "loss", "train", "training"];

/// Joins the later questions and their images to the chat's first, and returns all of its responses.
pub(super) fn take_responses(column: &str, chat: &mut Conversation) -> Result<Vec<String>, Fault> {
    let mut responses = Vec::new();
    for turns in std::mem::take(&mut chat.rest).chunk_by(|a, b| role(column, a).ok() == role(column, b).ok()) {
        let mut text = String::new();
        let mut images = Vec::new();
        for turn in turns {
            check_keys(column, turn)?;
            append(&mut text, &read_turn(column, turn, &mut images)?);
        }
        match role(column, &turns[0])? {
            Role::System => return Err(wrong(column, "has a system turn after a response")),
            Role::Assistant if text.trim().is_empty() => return Err(wrong(column, "has an empty response")),
            Role::Assistant if !images.is_empty() => return Err(wrong(column, "has an image in a response")),
            Role::Assistant => responses.push(text),
            Role::User => {
                chat.question += &format!("{NEXT_QUESTION}{text}");
                chat.images.extend(images);
            }
        }
    }
    chat.more = 0;
    chat.later_images = 0;
    chat.prefill = None;
    Ok(responses)
}

/// A column of responses may hold one turn of the assistant.
pub(super) fn check_completion(column: &str, cell: &Cell) -> Result<(), Fault> {
    match turns(&cell.parsed()).as_deref() {
        None => Ok(()),
        Some([turn]) => check_keys(column, turn),
        Some(_) => Err(wrong(column, "has several turns; put the whole chat into one column `messages`")),
    }
}

fn check_keys(column: &str, turn: &Cell) -> Result<(), Fault> {
    let read = |key: &str| turn.get(key).filter(|cell| !cell.is_missing());
    let is_set = |key: &&str| read(key).is_some_and(|cell| cell.is_scalar() || !cell.items().is_empty());
    let is_off = |key: &&str| {
        let text = read(key).and_then(|cell| cell.text(key).ok()?).unwrap_or_default();
        text.eq_ignore_ascii_case("false") || text.parse() == Ok(0.0)
    };
    match UNREAD_KEYS.into_iter().find(is_set).or_else(|| WEIGHT_KEYS.into_iter().find(is_off)) {
        Some(key) => {
            Err(wrong(column, &format!("has a turn with `{key}`; SFT learns all responses, and only their text")))
        }
        None => Ok(()),
    }
}

/// Cuts the later questions off the joined text, and returns them alternately with their responses.
pub(super) fn split_off(question: &mut String, responses: Vec<String>) -> Vec<String> {
    let mut questions = question.splitn(responses.len() + 1, NEXT_QUESTION);
    let first_length = questions.next().map_or(0, str::len);
    let turns = zip(questions, responses).flat_map(|(question, response)| [question.to_owned(), response]).collect();
    question.truncate(first_length);
    turns
}
