//! A client of OpenAI-compatible chat completions, for voters and judges. It adapts its requests to what the server
//! takes, and retries as the table in `failure.rs` says.
//!
//! Replies are stored as they came, and `quorum_votes::reply` reads their votes each time. A failed request is retried
//! for a minute. If only that row is at fault, it is skipped, and the next command sends it again. A wrong key, a lack
//! of credit or a lasting rate limit stops the command.

// These macros panic when the stream is closed, and a process must outlive its readers.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod completion;
mod failure;
mod fields;
mod http;
#[cfg(test)]
mod tests;

pub use completion::{Completion, Usage, read_stored_completion};
pub use failure::{Action, Failure};
pub use fields::Fields;
pub use http::{check_encryption, is_loopback};

use completion::{parse_body, read_completion};
use failure::Event;
use http::Connection;
use quorum_cluster::logging::notify;
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// As many retries as the table of failures allows.
pub const RETRIES: u32 = u32::MAX;
/// The longest `Retry-After` that is waited for.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// How a voter or a judge uses its endpoint.
pub struct ChatSettings {
    /// The name of the environment variable that holds the API key.
    pub key_variable: String,
    pub timeout: Duration,
    pub fields: Fields,
    /// What the user can do about a rate limit that outlasts the retries.
    pub rate_remedy: &'static str,
    /// What the user can do about a timeout.
    pub timeout_remedy: &'static str,
}

/// What is asked.
pub struct ChatRequest {
    pub messages: Value,
    /// A JSON Schema for the reply. It is left out if the server refuses it.
    pub schema: Option<Value>,
}

/// One model at one endpoint.
pub struct Chat {
    connection: Connection,
    model: String,
    settings: ChatSettings,
    learnt: Mutex<Learnt>,
}

/// What the requests so far have shown about the endpoint.
struct Learnt {
    fields: Fields,
    has_replied: bool,
    /// Whether a request has used up its retries since the last reply.
    seems_down: bool,
    /// Whether the user has been told that requests are being retried.
    has_announced_retries: bool,
    usage: Usage,
}

impl Chat {
    pub fn new(url: &str, model: &str, settings: ChatSettings) -> Self {
        let connection = Connection::new(url, std::env::var(&settings.key_variable).ok(), settings.timeout);
        let learnt = Learnt {
            fields: settings.fields.clone(),
            has_replied: false,
            seems_down: false,
            has_announced_retries: false,
            usage: Usage::default(),
        };
        Self { connection, model: model.to_owned(), settings, learnt: Mutex::new(learnt) }
    }

    /// The URL that requests go to.
    pub fn url(&self) -> &str {
        &self.connection.url
    }

    /// The fields that the first request has.
    pub fn fields(&self) -> &Fields {
        &self.settings.fields
    }

    /// The tokens of all requests so far, including those that brought no usable reply.
    pub fn usage(&self) -> Usage {
        self.learnt().usage
    }

    fn learnt(&self) -> MutexGuard<'_, Learnt> {
        self.learnt.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the request until it brings a finished reply, or the table of failures gives up on it. It is retried at
    /// most `most_retries` times.
    pub fn ask(&self, request: &ChatRequest, most_retries: u32) -> Result<Completion, Failure> {
        let mut fields = self.learnt().fields.clone();
        let shared_limit = fields.limit;
        let full_limit = self.settings.fields.limit;
        let cut_off = match self.ask_with(request, &mut fields, most_retries, None) {
            Err(failure) if failure.event == Event::CutOff => failure,
            outcome => return outcome,
        };
        if shared_limit == full_limit || fields.limit < shared_limit {
            return Err(cut_off);
        }
        // The limit was lowered for another request, which may have left less room than this one.
        fields.limit = full_limit;
        match self.ask_with(request, &mut fields, most_retries, shared_limit) {
            Err(_) if fields.limit <= shared_limit => Err(cut_off),
            outcome => outcome,
        }
    }

    /// Adapts `fields` as it goes, and gives up once their token limit is one that has proved `too_low`.
    fn ask_with(
        &self,
        request: &ChatRequest,
        fields: &mut Fields,
        most_retries: u32,
        too_low: Option<u64>,
    ) -> Result<Completion, Failure> {
        let has_schema = request.schema.is_some();
        let mut retries = 0;
        loop {
            let failure = match self.send(request, fields) {
                Ok(completion) => {
                    self.learn(fields);
                    return Ok(completion);
                }
                Err(failure) => failure,
            };
            if fields.is_extra_refused(&failure) {
                return Err(Failure { event: Event::ExtraField, ..failure });
            }
            if let Some(adapted) = fields.adapt(&failure, has_schema) {
                *fields = adapted;
                if too_low.is_some() && fields.limit <= too_low {
                    return Err(failure);
                }
                continue;
            }
            if retries < self.allowed_retries(&failure).min(most_retries) {
                self.pause(&failure, retries)?;
                retries += 1;
                continue;
            }
            match fields.drop_schema(&failure) {
                Some(plain) if has_schema && !self.learnt().has_replied => *fields = plain,
                _ if failure.action() == Action::Refuse => return Ok(Completion::Refusal(failure.description)),
                _ => {
                    self.learnt().seems_down |= failure.may_be_outage();
                    return Err(failure);
                }
            }
        }
    }

    /// What the user can do about a failure.
    pub fn remedy(&self, failure: &Failure) -> String {
        let is_version = |part: &str| part.starts_with("v1");
        let url_remedy = match self.url().split('/').skip(3).any(is_version) {
            true => "check the URL",
            false => "add /v1 to the URL (for Azure, use /openai/v1)",
        };
        let remedy = failure.remedy().replace("{url}", url_remedy);
        let remedy = remedy.replace("{key}", &format!("put its key in {}", self.settings.key_variable));
        remedy.replace("{rate}", self.settings.rate_remedy).replace("{timeout}", self.settings.timeout_remedy)
    }

    fn send(&self, request: &ChatRequest, fields: &Fields) -> Result<Completion, Failure> {
        let mut body = json!({"model": self.model, "messages": request.messages});
        fields.add_to(&mut body, request.schema.as_ref());
        let response = self.connection.post(&body)?;
        let body = parse_body(&response.body);
        self.learnt().usage.add(&body);
        read_completion(response.status, &body)
            .map_err(|failure| Failure { retry_after: response.retry_after, ..failure })
    }

    fn learn(&self, working: &Fields) {
        let mut learnt = self.learnt();
        let is_first = !learnt.has_replied;
        learnt.has_replied = true;
        learnt.seems_down = false;
        for note in learnt.fields.learn(working, is_first) {
            notify(&format!("{} {note}", self.model));
        }
    }

    /// Once one request has waited out its retries, the next ones get fewer, so that an outage shows soon.
    fn allowed_retries(&self, failure: &Failure) -> u32 {
        if failure.may_be_outage() && self.learnt().seems_down { failure.retries() / 3 } else { failure.retries() }
    }

    /// Waits before a retry, unless the server asks for too long a pause.
    fn pause(&self, failure: &Failure, retries: u32) -> Result<(), Failure> {
        let asked = failure.retry_after.unwrap_or_default();
        if asked > LONGEST_PAUSE {
            return Err(Failure::new(Event::LongPause, format!("asks to wait {} s", asked.as_secs())));
        }
        if !std::mem::replace(&mut self.learnt().has_announced_retries, true) {
            notify(&format!("{} {}; trying again", self.model, failure.description));
        }
        // So that requests which were turned away together do not return together.
        let jitter = Duration::from_millis(RandomState::new().hash_one(retries) % 250);
        std::thread::sleep(asked.max(Duration::from_secs(1 << retries)) + jitter);
        Ok(())
    }
}
