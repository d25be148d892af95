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
use quorum_data::schema::{ReplyFields, Schema};
use serde_json::{Map, Value};

/// How many characters of a reply a message quotes.
const QUOTED: usize = 80;
/// In words.
const LONGEST_REFUSAL: usize = 40;

/// The regular expression of a constant pattern, compiled on first use.
macro_rules! pattern {
    ($source:expr) => {{
        static PATTERN: std::sync::LazyLock<regex::Regex> =
            std::sync::LazyLock::new(|| regex::Regex::new($source).expect("the pattern is a constant"));
        &*PATTERN
    }};
}
pub(crate) use pattern;

/// The JSON object in a reply to a schema. The error says why there is none.
///
/// # Errors
/// The model refuses, or writes no whole object.
pub fn find_object(reply: &str) -> Result<Map<String, Value>, String> {
    let text = strip_markup(reply);
    match markup::find_json(markup::strip_fence(&text)) {
        Some(Value::Object(object)) => Ok(object),
        _ => Err(describe_no_object(&text)),
    }
}

/// The values that a reply gives the fields of a schema.
///
/// # Errors
/// As for [`find_object`].
pub fn find_fields(schema: &Schema, reply: &str) -> Result<ReplyFields, String> {
    // In a reply that is nothing but an object, whatever looks like markup is a part of a value.
    let is_bare = serde_json::from_str::<Map<String, Value>>(reply).is_ok();
    let text = if is_bare { reply.to_owned() } else { strip_markup(reply) };
    let Some(mut fields) = schema.read_reply(&text) else { return Err(describe_no_object(&text)) };
    let preface = text.split('{').next().unwrap_or_default().trim();
    if preface.contains("example") && refusal::is_refusal(preface) {
        return Err(describe_refusal(preface));
    }
    for field in schema.fields.iter().filter(|field| field.is_free_text()) {
        if let Some(text) =
            fields.values.get(&field.name).and_then(Value::as_str).filter(|text| is_refusal_for_value(text))
        {
            let refusal = describe_refusal(text);
            fields.values.shift_remove(&field.name);
            // Beside a refusal, null says nothing about the image.
            if fields.is_blank(schema) {
                return Err(refusal);
            }
            fields.faults.push(refusal);
        }
    }
    if let Some(refusal) = find_refusal(schema, &fields, &text) {
        return Err(describe_refusal(refusal));
    }
    Ok(fields)
}

/// A refusal before, inside or after an object that has nothing from the image.
fn find_refusal<'a>(schema: &Schema, fields: &ReplyFields, text: &'a str) -> Option<&'a str> {
    if !fields.has_only_defaults(schema) {
        return None;
    }
    let is_blank = fields.is_blank(schema);
    let mut parts = text.split(['{', '}', '[', ']', '"', '`']).map(str::trim);
    parts.find(|part| refusal::voids_defaults(part, is_blank))
}

fn describe_no_object(text: &str) -> String {
    if refusal::is_refusal(text) {
        describe_refusal(text)
    } else {
        format!("`{}` is no JSON object", printable(text, QUOTED))
    }
}

/// Whether a text field's value is a model's refusal. A title such as `I Can't Help Myself` is none, and neither is a
/// long text that happens to have such words.
pub(crate) fn is_refusal_for_value(text: &str) -> bool {
    let words = text.split_whitespace().count();
    let capitalised = text.split_whitespace().filter(|word| word.starts_with(char::is_uppercase)).count();
    // `Sorry for the delay` may be what the image says.
    let is_about_task =
        !text.is_ascii() || pattern!(r"(?i)\b(i|ai|images?|picture|photo|unable|can'?t|cannot)\b").is_match(text);
    words <= LONGEST_REFUSAL && 2 * capitalised <= words && is_about_task && refusal::is_refusal(text)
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
