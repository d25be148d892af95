//! The optional fields of a request, and how they change when a server refuses one. Pure.

use super::failure::{Action, Event, Failure};
use serde_json::{Map, Value, json};

/// The token limit's two names. Ollama and Mistral know only the first, and OpenAI's reasoning models only the second.
const LIMIT_NAMES: [&str; 2] = ["max_tokens", "max_completion_tokens"];
/// A limit that a server finds too large is halved, down to this.
const LOWEST_LIMIT: u64 = 32;

const ABOUT_SCHEMA: &[&str] =
    &["response_format", "response format", "schema", "structured output", "json mode", "guided", "grammar"];
const ABOUT_CONTEXT: &[&str] = &["maximum context length", "max_model_len", "max_new_tokens", "maxoutputtokens"];
const NEEDS_TOP_P: &[&str] = &["top_p must be 1", "invalid_request_greedy_sampling"];
const TOO_LARGE: &[&str] =
    &["too large", "too high", "less than", "at most", "maximum", "exceed", "range", "between", "<=", " > "];

/// The fields that a request has beside the model and the messages.
#[derive(Debug, Clone, PartialEq)]
pub struct Fields {
    /// Whether to send `temperature: 0`, which reasoning models refuse.
    is_greedy: bool,
    /// Whether to send `top_p: 1` with it. Some of Mistral's models need that, and Anthropic refuses both together.
    sends_top_p: bool,
    /// Whether to send a question's JSON Schema as `response_format`.
    uses_schema: bool,
    pub(crate) limit: Option<u64>,
    /// Whether the limit has the second of `LIMIT_NAMES`.
    is_renamed: bool,
    /// The user's fields. They replace Quorum's, and null removes one.
    extra: Map<String, Value>,
}

impl Fields {
    /// A token limit among the `extra` fields replaces `limit`, and is sent under the name that the server takes.
    pub fn new(mut limit: Option<u64>, mut extra: Map<String, Value>) -> Self {
        for name in LIMIT_NAMES {
            if let Some(given) = extra.shift_remove(name) {
                limit = given.as_u64();
            }
        }
        let is_greedy = !extra.contains_key("temperature");
        let uses_schema = !extra.contains_key("response_format");
        Self { is_greedy, sends_top_p: false, uses_schema, limit, is_renamed: false, extra }
    }

    /// The user's fields, without a token limit.
    pub fn extra(&self) -> &Map<String, Value> {
        &self.extra
    }

    fn limit_name(&self) -> &'static str {
        LIMIT_NAMES[usize::from(self.is_renamed)]
    }

    pub(crate) fn add_to(&self, body: &mut Value, schema: Option<&Value>) {
        if self.is_greedy {
            body["temperature"] = 0.into();
        }
        if self.sends_top_p {
            body["top_p"] = 1.into();
        }
        if let Some(limit) = self.limit {
            body[self.limit_name()] = limit.into();
        }
        if let Some(schema) = schema.filter(|_| self.uses_schema) {
            body["response_format"] =
                json!({"type": "json_schema", "json_schema": {"name": "answer", "strict": true, "schema": schema}});
        }
        for (name, value) in self.extra.iter().filter(|(_, value)| !value.is_null()) {
            body[name] = value.clone();
        }
    }

    /// The fields to try next, if the error names one that can be changed. Each change can be made only a few times.
    pub(crate) fn adapt(&self, failure: &Failure, has_schema: bool) -> Option<Self> {
        // Rate limits count the tokens that the reply may have.
        let lower_limit_helps = failure.count_excess_tokens().is_some_and(|excess| Some(excess) < self.limit);
        if !lower_limit_helps && !may_be_about_fields(failure) {
            return None;
        }
        let mut next = self.clone();
        let names_limit = self.limit.is_some() && failure.mentions(&[self.limit_name()]);
        if lower_limit_helps || failure.mentions(ABOUT_CONTEXT) || names_limit && failure.mentions(TOO_LARGE) {
            next.limit = Some(self.limit.map(|limit| limit / 2).filter(|&half| half >= LOWEST_LIMIT)?);
        } else if names_limit && !self.is_renamed {
            next.is_renamed = true;
        } else if has_schema && self.uses_schema && failure.mentions(ABOUT_SCHEMA) {
            next.uses_schema = false;
        } else if !self.sends_top_p && !self.extra.contains_key("top_p") && failure.mentions(NEEDS_TOP_P) {
            next.sends_top_p = true;
        } else if self.is_greedy && failure.mentions(&["temperature"]) {
            next.is_greedy = false;
        } else {
            return None;
        }
        Some(next)
    }

    /// The fields without the schema, if that may be the cause of an error that does not say what is wrong.
    pub(crate) fn drop_schema(&self, failure: &Failure) -> Option<Self> {
        let is_vague =
            may_be_about_fields(failure) && failure.action() == Action::Skip && !failure.mentions(&["image"]);
        (self.uses_schema && is_vague).then(|| Self { uses_schema: false, ..self.clone() })
    }

    /// Whether the server refuses one of the user's own fields.
    pub(crate) fn is_extra_refused(&self, failure: &Failure) -> bool {
        let words = Vec::from_iter(failure.details.split(|c: char| !c.is_alphanumeric() && c != '_'));
        let is_named = |(name, value): (&String, &Value)| !value.is_null() && words.contains(&&*name.to_lowercase());
        let is_rejection = matches!(failure.event, Event::Status(400 | 422)) && failure.action() == Action::Skip;
        is_rejection && self.extra.iter().any(is_named)
    }

    /// Takes over the changes with which a request has succeeded, and returns a note on each that the user may notice.
    /// A lower limit is taken over only from the first reply, because later it is one long prompt that needs it.
    pub(crate) fn learn(&mut self, working: &Self, is_first: bool) -> Vec<String> {
        let mut notes = Vec::new();
        if self.is_greedy && !working.is_greedy {
            self.is_greedy = false;
            notes.push("refuses temperature 0, so its answers may vary".to_owned());
        }
        if self.uses_schema && !working.uses_schema {
            self.uses_schema = false;
            notes.push("refuses a JSON Schema, so it is asked only in words".to_owned());
        }
        if let Some(limit) = working.limit.filter(|_| is_first && working.limit < self.limit) {
            self.limit = Some(limit);
            notes.push(format!("refuses a higher token limit, so its replies may have {limit} tokens"));
        }
        if let Some(limit) = working.limit.filter(|_| working.limit > self.limit) {
            self.limit = Some(limit);
            notes.push(format!("takes a token limit of {limit} with shorter requests"));
        }
        self.sends_top_p |= working.sends_top_p;
        self.is_renamed |= working.is_renamed;
        notes
    }
}

fn may_be_about_fields(failure: &Failure) -> bool {
    matches!(failure.event, Event::Status(400 | 404 | 422 | 500 | 501)) && failure.action() != Action::Refuse
}
