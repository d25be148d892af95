//! Conversations as cells: `messages` (role, content), `conversations` (from, value), and content in parts. From them come one question, its images and its worked response.

use super::name::quoted;
use crate::fault::Fault;
use crate::prompt::IMAGE_PLACEHOLDER;
use serde_json::{Map, Value};

/// What a conversation says of one record.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Conversation {
    /// The system turn, if any, and the first turn of the user.
    pub question: String,
    /// Images that stand in the parts themselves, in order.
    pub images: Vec<Value>,
    /// What the assistant says to it.
    pub response: Option<String>,
    /// Questions after the first, which are not read.
    pub more: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    System,
    User,
    Assistant,
}

/// Whether a list is one of turns.
pub(super) fn is_conversation(list: &[Value]) -> bool {
    let turn = |v: &Value| v.as_object().is_some_and(|o| role_of(o).is_some() && content_of(o).is_some());
    !list.is_empty() && list.iter().all(turn)
}

fn first<'a>(turn: &'a Map<String, Value>, keys: &[&str]) -> Option<&'a Value> {
    keys.iter().find_map(|key| turn.get(*key))
}

fn role_of(turn: &Map<String, Value>) -> Option<&str> {
    first(turn, &["role", "from"]).and_then(Value::as_str)
}

fn content_of(turn: &Map<String, Value>) -> Option<&Value> {
    first(turn, &["content", "value"])
}

impl Conversation {
    /// Reads the turns of column `column`.
    ///
    /// # Errors
    /// A role or part that we cannot show, no turn of the user, or a question that follows an answer.
    pub fn read(column: &str, list: &[Value]) -> Result<Self, Fault> {
        let mut this = Self::default();
        let mut said: Vec<Role> = Vec::new();
        for turn in list.iter().filter_map(Value::as_object) {
            let name = role_of(turn).unwrap_or_default();
            let role = match name.to_ascii_lowercase().as_str() {
                "system" | "developer" => Role::System,
                "user" | "human" => Role::User,
                "assistant" | "gpt" | "model" | "chatgpt" | "bot" => Role::Assistant,
                _ => {
                    let reason = format!("has a turn of `{}`; system, user and assistant are read", quoted(name));
                    return Err(wrong(column, &reason));
                }
            };
            let content = content_of(turn).unwrap_or(&Value::Null);
            let answered = said.contains(&Role::Assistant);
            match role {
                Role::System | Role::User if !answered => {
                    let text = flat(column, content, &mut this.images)?;
                    let gap = if this.question.is_empty() || text.is_empty() { "" } else { "\n\n" };
                    this.question += &format!("{gap}{text}");
                }
                Role::User => this.more += 1,
                Role::Assistant if this.response.is_none() => {
                    this.response = Some(flat(column, content, &mut Vec::new())?);
                }
                Role::System | Role::Assistant => {}
            }
            said.push(role);
        }
        if !said.contains(&Role::User) {
            return Err(wrong(column, "has no user turn"));
        }
        if this.more > 0 && said.last() == Some(&Role::User) {
            let reason = "ends with a question that follows an answer; a prompt of several turns is not read";
            return Err(wrong(column, reason));
        }
        Ok(this)
    }
}

fn wrong(column: &str, reason: &str) -> Fault {
    Fault::new(Fault::BAD_VALUE, format!("column `{column}` {reason}"))
}

/// The text of a turn's content, `<image>` where a part is one.
fn flat(column: &str, content: &Value, images: &mut Vec<Value>) -> Result<String, Fault> {
    let parts = match content {
        Value::Null => return Ok(String::new()),
        Value::String(text) => return Ok(text.clone()),
        Value::Array(parts) => parts.as_slice(),
        one => std::slice::from_ref(one),
    };
    let mut text = String::new();
    for part in parts {
        match part {
            Value::String(words) => text += words,
            Value::Object(part) => text += &of_part(column, part, images)?,
            _ => return Err(wrong(column, "has a turn whose content is neither text nor a list of parts")),
        }
    }
    Ok(text)
}

fn of_part(column: &str, part: &Map<String, Value>, images: &mut Vec<Value>) -> Result<String, Fault> {
    let some = |keys: &[&str]| keys.iter().filter_map(|k| part.get(*k)).find(|v| !v.is_null());
    let words = || some(&["text", "content", "value"]).and_then(Value::as_str).map(str::to_string);
    match part.get("type").and_then(Value::as_str) {
        Some("image" | "image_url" | "input_image") => {
            let cell = some(&["image", "image_url", "url", "path", "bytes", "base64", "data"]);
            images.extend(cell.map(|cell| cell.get("url").unwrap_or(cell).clone()));
            Ok(IMAGE_PLACEHOLDER.to_string())
        }
        Some("text" | "input_text") | None => words().ok_or_else(|| wrong(column, "has a part without text")),
        Some(other) => Err(wrong(column, &format!("has a part of type `{}`; text and image are read", quoted(other)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn read(value: Value) -> Result<Conversation, Fault> {
        let Value::Array(list) = value else { panic!("a list") };
        assert!(is_conversation(&list));
        Conversation::read("messages", &list)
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
        assert_eq!(read(llava).unwrap(), expected);
        let parts = json!([
            {"role": "system", "content": "Be brief."},
            {"role": "user", "content": [{"type": "image", "text": null}, {"type": "text", "text": "Why "}, {"type": "image_url", "image_url": {"url": "a.png"}}, "now?"]},
        ]);
        let read_parts = read(parts).unwrap();
        assert_eq!(read_parts.question, "Be brief.\n\n<image>Why <image>now?");
        assert_eq!((read_parts.images, read_parts.response), (vec![json!("a.png")], None));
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
            assert!(!is_conversation(other.as_array().unwrap()), "{other}");
        }
    }
}
