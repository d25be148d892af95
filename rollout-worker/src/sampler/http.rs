//! JSON over HTTP to a server in the same trust zone.

use quorum_cluster::foreign::printable;
use quorum_core::text::one_line;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Method};
use serde_json::Value;
use std::time::Duration;

/// Timeout for connecting.
const CONNECT: Duration = Duration::from_secs(10);
/// Size limit of a response, in bytes: the ids and log-probs of one group.
const LARGEST: usize = 256 << 20;
/// Characters of the server's error text that a message quotes.
const SHOWN: usize = 400;

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError {
    /// A 4xx status: retrying would not help.
    Refused { status: u16, reason: String },
    /// No complete response, or a server error: a retry may succeed.
    Failed(String),
}

/// A client of one server.
pub struct Http {
    client: reqwest::Result<Client>,
    base: String,
    key: Option<String>,
}

impl Http {
    /// `base` is `http://HOST:PORT`; `key` is sent as a bearer token.
    pub fn new(base: &str, key: Option<&str>) -> Self {
        let client = quorum_cluster::http::plain_client().no_proxy().redirect(Policy::none());
        let client = client.connect_timeout(CONNECT).build();
        Self { client, base: base.trim_end_matches('/').into(), key: key.map(str::to_owned) }
    }

    /// The server's URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// As [`Self::post`].
    pub async fn get(&self, path: &str, limit: Duration) -> Result<Value, CallError> {
        self.call(Method::GET, path, String::new(), limit).await
    }

    /// Sends `body`; an empty response becomes `null`, and one that is not JSON becomes a string.
    ///
    /// # Errors
    /// The server refuses, or its response is not complete within `limit`.
    pub async fn post(&self, path: &str, body: &Value, limit: Duration) -> Result<Value, CallError> {
        self.call(Method::POST, path, body.to_string(), limit).await
    }

    async fn call(&self, method: Method, path: &str, body: String, limit: Duration) -> Result<Value, CallError> {
        let failed = |reason: String| CallError::Failed(format!("{path}: {reason}"));
        let client = self.client.as_ref().map_err(|e| failed(one_line(e)))?;
        let mut request = client.request(method, format!("{}{path}", self.base));
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let answer = async {
            let sent = request.header(CONTENT_TYPE, "application/json").body(body).send().await;
            let mut response = sent.map_err(|e| one_line(&e.without_url()))?;
            let mut bytes = Vec::new();
            while let Some(chunk) =
                response.chunk().await.map_err(|e| format!("the answer is torn: {}", one_line(&e)))?
            {
                if bytes.len() + chunk.len() > LARGEST {
                    return Err("the answer is torn: length limit exceeded".to_owned());
                }
                bytes.extend_from_slice(&chunk);
            }
            Ok((response.status(), bytes))
        };
        let (status, bytes) = match tokio::time::timeout(limit, answer).await {
            Ok(answer) => answer.map_err(failed)?,
            Err(_) => return Err(failed(format!("no answer after {} s", limit.as_secs()))),
        };
        if status.is_success() && bytes.iter().all(u8::is_ascii_whitespace) {
            return Ok(Value::Null);
        }
        let read = serde_json::from_slice::<Value>(&bytes);
        if status.is_success() {
            return Ok(read.unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into()));
        }
        let message = read.map_or_else(|_| String::from_utf8_lossy(&bytes).into_owned(), |json| complaint(&json));
        let reason = printable(message.trim(), SHOWN);
        match status.is_client_error() {
            true => Err(CallError::Refused { status: status.as_u16(), reason }),
            false => Err(failed(format!("status {}: {reason}", status.as_u16()))),
        }
    }
}

/// The message in a JSON error; servers put it in different fields.
fn complaint(json: &Value) -> String {
    let fields = ["/error/message", "/error", "/error_message", "/message", "/detail"];
    let message = fields.iter().find_map(|field| json.pointer(field)?.as_str());
    message.map_or_else(|| json.to_string(), str::to_owned)
}
