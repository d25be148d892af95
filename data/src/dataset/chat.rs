//! Conversations as cells: `messages` (role, content), `conversations` (from, value), and content in parts.
//! From them come one question, its images and its worked response.
//!
//! In a conversation, the question is the first user turn. A system turn or a `system` column becomes the system
//! message. A finished assistant's turn is the worked response for SFT. If the turn is only a beginning, such as
//! `<think>` or "The answer is", the model continues it, and the run says so. A column `assistant_prefill` gives such a
//! beginning explicitly. Only SFT reads later questions, and a conversation that ends with a follow-up question is
//! skipped. Lists that pandas wrote as text are parsed, and so are prompts that already contain a chat template.

use super::cells::{Cell, wrong};
use super::markup;
use super::name::{folded, quoted};
use super::prefill::is_unfinished;
use crate::fault::Fault;
use crate::prompt::IMAGE_PLACEHOLDER;

const ROLE: [&str; 2] = ["role", "from"];
const CONTENT: [&str; 3] = ["content", "value", "text"];

/// The fields of one record, extracted from a conversation.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Conversation {
    pub system: String,
    /// The first turn of the user.
    pub question: String,
    /// Images that stand in the turns themselves, in order.
    pub images: Vec<Cell>,
    /// The assistant's reply to the question.
    pub response: Option<String>,
    /// The beginning of that reply instead, if the conversation ends inside it.
    pub prefill: Option<String>,
    /// Whether the conversation is meant as a prompt, and still has a finished reply.
    pub has_stray_reply: bool,
    /// All turns from that reply on.
    pub rest: Vec<Cell>,
    /// Questions after the first.
    pub more: usize,
    /// Image placeholders in the turns after the question.
    pub later_images: usize,
    /// It was text that a chat template had rendered.
    pub rendered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    System,
    User,
    Assistant,
}

pub(super) fn is_turn(cell: &Cell) -> bool {
    matches!(cell.any(&ROLE), Some(Cell::Text(_))) && CONTENT.iter().any(|key| cell.get(key).is_some())
}

pub(super) fn turn(role: &str, content: Cell) -> Cell {
    Cell::Map(vec![("role".into(), Cell::Text(role.into())), ("content".into(), content)])
}

/// The turns of a cell that is a conversation.
pub(super) fn turns(cell: &Cell) -> Option<Vec<Cell>> {
    let items = cell.items();
    let all = |is: fn(&Cell) -> bool| !items.is_empty() && items.iter().all(is);
    if all(is_turn) {
        return Some(items.to_vec());
    }
    // `datasets` stores a Sequence of structs as a struct of lists.
    if let (Some(Cell::List(roles)), Some(Cell::List(contents))) = (cell.any(&ROLE), cell.any(&CONTENT)) {
        return roles.iter().zip(contents).map(|(role, content)| Some(turn(role.as_str()?, content.clone()))).collect();
    }
    let pair = |item: &Cell| ["user", "human", "assistant"].map(|role| Some(turn(role, item.any(&[role])?.clone())));
    let is_part = |item: &Cell| {
        item.any(&["text", "image", "image_url"]).is_some() || item.get("type").and_then(Cell::as_str) == Some("image")
    };
    match items {
        _ if is_turn(cell) => Some(vec![cell.clone()]),
        _ if all(|item| item.any(&["user", "human"]).is_some()) => {
            Some(items.iter().flat_map(pair).flatten().collect())
        }
        _ if all(is_part) => Some(vec![turn("user", cell.clone())]),
        [only] => turns(only),
        _ => turns(cell.any(&["messages", "conversations"])?),
    }
}

/// Whether text begins as a list of turns does.
fn resembles_turns(text: &str) -> bool {
    let key = text.trim_start().strip_prefix('[').and_then(|rest| rest.trim_start().strip_prefix('{'));
    key.and_then(|key| key.split(['\'', '"']).nth(1)).is_some_and(|key| ROLE.contains(&key) || key == "content")
}

/// The text of a cell, or the assistant's turn if it is a conversation.
pub(super) fn answered(column: &str, cell: &Cell) -> Result<Option<String>, Fault> {
    let Some(mut turns) = turns(&cell.parsed()) else { return cell.text(column) };
    // A completion may consist of the assistant's turn alone.
    turns.insert(0, turn("user", Cell::Null));
    Conversation::read(column, &turns).map(|conversation| conversation.response)
}

impl Conversation {
    /// The conversation in a question's cell. Plain text is one turn of the user.
    pub fn from_cell(column: &str, cell: &Cell) -> Result<Self, Fault> {
        let mut this = match turns(&cell.parsed()) {
            Some(turns) => Self::read(column, &turns)?,
            // As a question it would show the assistant's answer to the model.
            None if cell.as_str().is_some_and(resembles_turns) => {
                return Err(wrong(column, "holds a conversation that cannot be parsed; is it cut off?"));
            }
            None => Self { question: cell.text(column)?.unwrap_or_default(), ..Self::default() },
        };
        // TRL and verl continue the assistant's turn in a column of this name.
        let mut is_prompt = folded(column) == "prompt";
        if let Some(turns) = markup::rendered(&this.question) {
            let mut inner = Self::read(column, &turns)?;
            let trimmed = this.question.trim_end();
            if let Some(reply) = inner.response.as_mut() {
                // A reply that no mark closes ends the text, and a continuation follows its white space.
                is_prompt = trimmed.ends_with(reply.as_str());
                reply.extend(this.question.strip_prefix(trimmed).filter(|_| is_prompt));
            }
            append(&mut this.system, &inner.system);
            let response = this.response.or(inner.response);
            this = Self { system: this.system, images: this.images, response, rendered: true, ..inner };
        }
        if this.question.trim().is_empty() {
            return Err(Fault::new(Fault::MISSING_FIELD, format!("no question in column `{column}`")));
        }
        if this.more == 0 {
            this.prefill = this.response.take_if(|reply| is_unfinished(reply, is_prompt));
            this.has_stray_reply = is_prompt && this.response.as_ref().is_some_and(|reply| !reply.trim().is_empty());
        }
        Ok(this)
    }

    /// Fails on a role or part that we cannot show, no turn of the user, or a question that follows an answer.
    fn read(column: &str, list: &[Cell]) -> Result<Self, Fault> {
        let mut this = Self::default();
        let mut roles_seen: Vec<Role> = Vec::new();
        for turn in list {
            let role = role(column, turn)?;
            if role != Role::Assistant && this.response.is_none() {
                let text = read_turn(column, turn, &mut this.images)?;
                let is_system = role == Role::System && !text.contains(IMAGE_PLACEHOLDER);
                append(if is_system { &mut this.system } else { &mut this.question }, &text);
            } else {
                this.rest.push(turn.clone());
                let text = read_turn(column, turn, &mut Vec::new());
                this.later_images += text.as_ref().map_or(0, |text| text.matches(IMAGE_PLACEHOLDER).count());
                this.more += usize::from(role == Role::User);
                if this.response.is_none() {
                    this.response = Some(text?);
                }
            }
            roles_seen.push(role);
        }
        if !roles_seen.contains(&Role::User) {
            return Err(wrong(column, "has no user turn"));
        }
        if this.more > 0 && roles_seen.last() == Some(&Role::User) {
            let reason = "ends with a question that follows an answer; a prompt of several turns is not read";
            return Err(wrong(column, reason));
        }
        Ok(this)
    }
}

pub(super) fn role(column: &str, turn: &Cell) -> Result<Role, Fault> {
    let name = turn.any(&ROLE).and_then(Cell::as_str).unwrap_or_default();
    match name.to_ascii_lowercase().as_str() {
        "system" | "developer" => Ok(Role::System),
        "user" | "human" => Ok(Role::User),
        "assistant" | "gpt" | "model" | "chatgpt" | "bot" => Ok(Role::Assistant),
        _ => Err(wrong(column, &format!("has a turn of `{}`; system, user and assistant are read", quoted(name)))),
    }
}

pub(super) fn append(to: &mut String, paragraph: &str) {
    to.extend([if to.is_empty() || paragraph.is_empty() { "" } else { "\n\n" }, paragraph]);
}

/// The text of a turn's content, `<image>` where a part is one.
pub(super) fn read_turn(column: &str, turn: &Cell, images: &mut Vec<Cell>) -> Result<String, Fault> {
    let parts = match turn.any(&CONTENT).unwrap_or(&Cell::Null) {
        Cell::Null => &[],
        Cell::List(parts) => parts.as_slice(),
        one => std::slice::from_ref(one),
    };
    let text = |part: &Cell| match part {
        Cell::Text(plain) => Ok(plain.clone()),
        Cell::Number(number) => Ok(number.clone()),
        Cell::Map(_) => read_part(column, part, images),
        _ => Err(wrong(column, "has a turn whose content is neither text nor a list of parts")),
    };
    let text = parts.iter().map(text).collect();
    images.extend(turn.any(&["images", "image"]).cloned());
    text
}

fn read_part(column: &str, part: &Cell, images: &mut Vec<Cell>) -> Result<String, Fault> {
    let part_text = || part.any(&["text", "content", "value"]).and_then(Cell::as_str).map(str::to_string);
    let implied = || ["image", "image_url", "video", "audio"].into_iter().find(|key| part.any(&[key]).is_some());
    match part.get("type").and_then(Cell::as_str).or_else(implied) {
        Some("image" | "image_url" | "input_image") => {
            let cell = part.any(&["image", "image_url", "url", "path", "bytes", "base64", "data"]);
            let cell = cell.or_else(|| part.any(&["source", "value"]));
            images.extend(cell.map(|cell| cell.get("url").unwrap_or(cell).clone()));
            Ok(IMAGE_PLACEHOLDER.to_string())
        }
        Some("text" | "input_text") | None => part_text().ok_or_else(|| wrong(column, "has a part without text")),
        Some(other) => Err(wrong(column, &format!("has a part of type `{}`; text and image are read", quoted(other)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn read(value: Value) -> Result<Conversation, Fault> {
        Conversation::from_cell("messages", &value.into())
    }

    #[test]
    fn turns_become_a_question_and_a_response() {
        let llava = json!([{"from": "human", "value": "<image>\nq"}, {"from": "gpt", "value": "a"}, {"from": "human", "value": "q2"}, {"from": "gpt", "value": "b"}]);
        let expected = Conversation {
            question: "<image>\nq".into(),
            response: Some("a".into()),
            more: 1,
            ..Conversation::default()
        };
        assert_eq!(Conversation { rest: Vec::new(), ..read(llava).unwrap() }, expected);
        let parts = json!([
            {"role": "system", "content": "Be brief."},
            {"role": "user", "content": [{"type": "image", "text": null}, {"type": "text", "text": "Why "}, {"type": "image_url", "image_url": {"url": "a.png"}}, "now?"]},
        ]);
        let read_parts = read(parts).unwrap();
        assert_eq!((&*read_parts.system, &*read_parts.question), ("Be brief.", "<image>Why <image>now?"));
        assert_eq!((read_parts.images, read_parts.response), (vec![Cell::Text("a.png".into())], None));
    }

    #[test]
    fn what_cannot_be_shown_is_named() {
        let cases = [
            (json!([{"role": "tool", "content": "x"}]), "a turn of `tool`"),
            (json!([{"role": "assistant", "content": "x"}]), "no user turn"),
            (json!([{"role": "user", "content": [{"type": "video", "video": "a.mp4"}]}]), "a part of type `video`"),
            (
                json!([{"role": "user", "content": "1"}, {"role": "assistant", "content": "2"}, {"role": "user", "content": "3"}]),
                "follows an answer",
            ),
        ];
        for (value, part) in cases {
            let reason = read(value).unwrap_err().reason;
            assert!(reason.contains(part) && reason.contains("`messages`"), "{reason}");
        }
        for other in [json!([]), json!(["a"]), json!([{"path": "a.png"}]), json!([{"role": "user"}])] {
            assert!(turns(&other.clone().into()).is_none(), "{other}");
        }
    }
}
