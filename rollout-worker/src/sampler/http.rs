//! JSON over HTTP to a server in the same trust zone.

use quorum_cluster::foreign::printable;
use quorum_core::text::one_line;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Size limit of a response, in bytes: the ids and log-probs of one group.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Characters of the server's error text that a message quotes.
const MAX_QUOTED_CHARS: usize = 400;

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError {
    /// A 4xx status: retrying would not help.
    Refused { status: u16, reason: String },
    /// A 5xx status: the server failed while it worked on the request. A retry may succeed.
    Internal(String),
    /// No complete response, or one with an unexpected status: a retry may succeed.
    Failed(String),
}

/// A client of one server.
pub struct Http {
    client: reqwest::Result<Client>,
    base: String,
    key: Option<String>,
}

impl Http {
    /// `base` is `http://HOST:PORT`, and only names a server that has a `socket`. `key` is sent as a bearer token.
    pub fn new(base: &str, socket: Option<PathBuf>, key: Option<&str>) -> Self {
        let mut client = quorum_cluster::http::plain_client().no_proxy().redirect(Policy::none());
        if let Some(socket) = socket {
            client = client.unix_socket(socket);
        }
        let client = client.connect_timeout(CONNECT_TIMEOUT).build();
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
    pub async fn get(&self, path: &str, timeout: Duration) -> Result<Value, CallError> {
        self.call(Method::GET, path, String::new(), timeout).await
    }

    /// Sends `body`; an empty response becomes `null`, and one that is not JSON becomes a string.
    ///
    /// # Errors
    /// The server refuses, or its response is not complete within `timeout`.
    pub async fn post(&self, path: &str, body: &Value, timeout: Duration) -> Result<Value, CallError> {
        self.call(Method::POST, path, body.to_string(), timeout).await
    }

    async fn call(&self, method: Method, path: &str, body: String, timeout: Duration) -> Result<Value, CallError> {
        let failed = |reason: String| CallError::Failed(format!("{path}: {reason}"));
        let client = self.client.as_ref().map_err(|e| failed(one_line(e)))?;
        let mut request = client.request(method, format!("{}{path}", self.base));
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let request = request.header(CONTENT_TYPE, "application/json").body(body);

        let (status, bytes) = match tokio::time::timeout(timeout, send(request)).await {
            Ok(answer) => answer.map_err(failed)?,
            Err(_) => return Err(failed(format!("no answer after {} s", timeout.as_secs()))),
        };
        if status.is_success() {
            return Ok(parse_body(&bytes));
        }

        let reason = printable(error_message(&bytes).trim(), MAX_QUOTED_CHARS);
        if status.is_client_error() {
            return Err(CallError::Refused { status: status.as_u16(), reason });
        }
        let reason = format!("{path}: status {}: {reason}", status.as_u16());
        if status.is_server_error() { Err(CallError::Internal(reason)) } else { Err(CallError::Failed(reason)) }
    }
}

/// Sends a request and reads its whole response.
async fn send(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let mut response = request.send().await.map_err(|e| one_line(&e.without_url()))?;
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|e| format!("the answer is torn: {}", one_line(&e)))? {
        if bytes.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Err("the answer is torn: length limit exceeded".to_owned());
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok((response.status(), bytes))
}

fn parse_body(body: &[u8]) -> Value {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Value::Null;
    }
    serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into())
}

/// The message in the body of an error response. Servers put it in different JSON fields, or send plain text.
fn error_message(body: &[u8]) -> String {
    let Ok(json) = serde_json::from_slice::<Value>(body) else {
        return String::from_utf8_lossy(body).into_owned();
    };
    let fields = ["/error/message", "/error", "/error_message", "/message", "/detail"];
    let message = fields.iter().find_map(|field| json.pointer(field)?.as_str());
    message.map_or_else(|| json.to_string(), str::to_owned)
}
