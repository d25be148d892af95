//! Reads the body of a chat completion, in the dialects of the providers. Pure.

use super::failure::{Event, Failure};
use quorum_cluster::foreign::printable;
use quorum_votes::reply::strip_markup;
use serde_json::{Value, json};

/// How a `finish_reason` begins if a filter ended the reply, in lower case.
const FILTER_REASONS: [&str; 6] =
    ["content_filter", "refusal", "safety", "prohibited_content", "recitation", "blocklist"];
/// The fields in which an error repeats the request, whose words must not be taken for the error's.
const ECHOES: [&str; 2] = ["input", "flagged_input"];

/// A finished reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Completion {
    Text(String),
    /// Why the model or a content filter does not answer.
    Refusal(String),
}

/// The tokens that an endpoint says it has used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub input: u64,
    /// Thinking included.
    pub output: u64,
}

impl Usage {
    pub(crate) fn add(&mut self, body: &Value) {
        let tokens = |name: &str| body["usage"][name].as_u64().unwrap_or(0);
        let input = tokens("prompt_tokens");
        // Gemini counts thinking only in the total.
        let output = tokens("completion_tokens").max(tokens("total_tokens").saturating_sub(input));
        self.input = self.input.saturating_add(input);
        self.output = self.output.saturating_add(output);
    }
}

/// The body as JSON, without the list that Gemini puts around an error. Any other body becomes a string.
pub(crate) fn parse_body(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(Value::Array(mut items)) if items.len() == 1 => items.remove(0),
        Ok(body) => body,
        Err(_) => text.trim().into(),
    }
}

pub(crate) fn read_completion(status: u16, body: &Value) -> Result<Completion, Failure> {
    if status != 200 {
        return Err(describe_error(status, body));
    }
    let choice = &body["choices"][0];
    // OpenRouter sends status 200 before the model runs, and reports a later error in the body.
    if let Some(holder) = [body, choice].into_iter().find(|holder| !holder["error"].is_null()) {
        let code = &holder["error"]["code"];
        let code = code.as_u64().or_else(|| code.as_str()?.parse().ok());
        let reported = code.and_then(|code| u16::try_from(code).ok()).filter(|code| (400..600).contains(code));
        let failure = describe_error(reported.unwrap_or(status), holder);
        let lacks_status = failure.event == Event::Status(status);
        return Err(if lacks_status { Failure { event: Event::Status(500), ..failure } } else { failure });
    }
    if !body["choices"].is_array() && body != "" {
        let description = format!("answers `{}`, which is no chat completion", printable(&error_message(body), 120));
        return Err(Failure::new(Event::NoCompletion, description));
    }
    if let Some(why) = choice["message"]["refusal"].as_str().filter(|why| !why.is_empty()) {
        return Ok(Completion::Refusal(printable(why, 200)));
    }
    let finish_reason = choice["finish_reason"].as_str().unwrap_or_default();
    let text = message_text(&choice["message"]["content"]);
    match finish_reason.to_lowercase().as_str() {
        reason if FILTER_REASONS.iter().any(|filter| reason.starts_with(filter)) => {
            Ok(Completion::Refusal(printable(finish_reason, 200)))
        }
        "length" | "model_length" | "max_tokens" => Err(Failure::new(Event::CutOff, "was cut off by the token limit")),
        "error" | "abort" | "insufficient_system_resource" => Err(Failure::new(Event::Empty, "broke off its reply")),
        _ if !strip_markup(&text).is_empty() => Ok(Completion::Text(text)),
        reason => match find_misplaced_object(&choice["message"]) {
            Some(object) if reason == "stop" => Ok(Completion::Text(object.to_owned())),
            _ => Err(Failure::new(Event::Empty, "gave an empty reply")),
        },
    }
}

/// The text of a reply that another program has stored, from the chat completions or the Responses API. The error says
/// why there is none.
///
/// # Errors
/// The request failed, was refused or was cut off.
pub fn read_stored_completion(status: u16, body: &Value) -> Result<String, String> {
    // A program may have asked for the fields as the arguments of a tool.
    let choice = &body["choices"][0];
    if let Some([call]) = choice["message"]["tool_calls"].as_array().map(Vec::as_slice)
        && let Some(arguments) = call["function"]["arguments"].as_str()
        && choice["finish_reason"] != "length"
    {
        return Ok(arguments.to_owned());
    }
    match read_completion(status, convert_response(body).as_ref().unwrap_or(body)) {
        Ok(Completion::Text(text)) => Ok(text),
        Ok(Completion::Refusal(why)) => Err(format!("it refused: {why}")),
        Err(failure) => Err(format!("the endpoint {}", failure.description)),
    }
}

/// A body of OpenAI's Responses API as a chat completion.
fn convert_response(body: &Value) -> Option<Value> {
    let message = body["output"].as_array()?.iter().rfind(|item| item["type"] == "message");
    let content = message.map_or(&Value::Null, |message| &message["content"]);
    let refusal = content.as_array().into_iter().flatten().find_map(|part| part["refusal"].as_str());
    let finish_reason = match body["incomplete_details"]["reason"].as_str() {
        Some("content_filter") => "content_filter",
        _ if body["status"] == "incomplete" => "length",
        _ => "stop",
    };
    let choice = json!({"finish_reason": finish_reason, "message": {"content": content, "refusal": refusal}});
    Some(json!({"error": body["error"], "choices": [choice]}))
}

/// A model that is held to a schema cannot end its thinking, so some servers take its answer for thoughts. An object
/// among other words may be a draft, and does not count.
fn find_misplaced_object(message: &Value) -> Option<&str> {
    let mut thoughts = ["reasoning_content", "reasoning"].into_iter().filter_map(|key| message[key].as_str());
    thoughts.find(|text| serde_json::from_str::<Value>(text).is_ok_and(|value| value.is_object()))
}

/// The text of a message's content: a string, or a list of parts, without the reasoning parts.
fn message_text(content: &Value) -> String {
    let Some(parts) = content.as_array() else { return content.as_str().unwrap_or_default().to_owned() };
    let texts = parts.iter().filter(|part| matches!(part["type"].as_str(), None | Some("text" | "output_text")));
    texts.filter_map(|part| part["text"].as_str().or(part.as_str())).collect()
}

fn describe_error(status: u16, body: &Value) -> Failure {
    let mut body = body.clone();
    remove_echoes(&mut body);
    let description = format!("answers {status} `{}`", printable(&error_message(&body), 300));
    let details = body.to_string().to_lowercase();
    // OpenAI's reasoning models can report a cut-off as an error.
    let event = if details.contains("model output limit was reached") { Event::CutOff } else { Event::Status(status) };
    Failure { details, ..Failure::new(event, description) }
}

fn error_message(body: &Value) -> String {
    let error = &body["error"];
    let places = [&error["message"], error, &body["message"], &body["detail"], body];
    let message = places.into_iter().find_map(Value::as_str).map_or_else(|| body.to_string(), str::to_owned);
    // OpenRouter passes on what the model's provider said.
    match error["metadata"]["raw"].as_str() {
        Some(cause) => format!("{message}: {cause}"),
        None => message,
    }
}

fn remove_echoes(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !ECHOES.contains(&name.as_str()));
            fields.values_mut().for_each(remove_echoes);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_echoes),
        _ => {}
    }
}
