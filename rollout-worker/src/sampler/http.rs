//! JSON over HTTP to a server in the same trust zone.

use bytes::Bytes;
use http::{Method, Request, header};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use quorum_cluster::foreign::printable;
use serde_json::Value;
use std::time::Duration;

/// Longest wait for a connection.
const CONNECT: Duration = Duration::from_secs(10);
/// Largest answer, bytes: ids and log-probs of one group.
const LARGEST: usize = 256 << 20;
/// What is shown of an error's text, characters.
const SHOWN: usize = 400;

/// Why a call has no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError {
    /// The server understood it and says no: it would do so again.
    Refused { status: u16, reason: String },
    /// It did not come back whole: another try may.
    Failed(String),
}

/// One server.
pub struct Http {
    client: Client<HttpConnector, Full<Bytes>>,
    base: String,
    authorization: Option<String>,
}

impl Http {
    /// Of `http://HOST:PORT`; `key` is sent as bearer token.
    pub fn new(base: &str, key: Option<&str>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT));
        connector.set_nodelay(true);
        Self {
            client: Client::builder(TokioExecutor::new()).build(connector),
            base: base.trim_end_matches('/').into(),
            authorization: key.map(|key| format!("Bearer {key}")),
        }
    }

    /// Where it is.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Reads a page.
    ///
    /// # Errors
    /// As [`Self::post`].
    pub async fn get(&self, path: &str, limit: Duration) -> Result<Value, CallError> {
        self.call(Method::GET, path, Bytes::new(), limit).await
    }

    /// Sends `body`; an answer without a body is `null`, one that is no JSON a string.
    ///
    /// # Errors
    /// The server says no, or does not answer whole within `limit`.
    pub async fn post(&self, path: &str, body: &Value, limit: Duration) -> Result<Value, CallError> {
        self.call(Method::POST, path, Bytes::from(body.to_string()), limit).await
    }

    async fn call(&self, method: Method, path: &str, body: Bytes, limit: Duration) -> Result<Value, CallError> {
        let failed = |reason: String| CallError::Failed(format!("{path}: {reason}"));
        let mut request = Request::builder();
        if let Some(value) = &self.authorization {
            request = request.header(header::AUTHORIZATION, value);
        }
        let request = request
            .method(method)
            .uri(format!("{}{path}", self.base))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Full::new(body))
            .map_err(|e| failed(e.to_string()))?;
        let answer = async {
            let answer = self.client.request(request).await.map_err(|e| format!("{:#}", anyhow::Error::new(e)))?;
            let (status, body) = (answer.status(), Limited::new(answer.into_body(), LARGEST));
            let bytes = body.collect().await.map_err(|e| format!("the answer is torn: {e}"))?.to_bytes();
            Ok::<_, String>((status, bytes))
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
        let said = read.map_or_else(|_| String::from_utf8_lossy(&bytes).into_owned(), |json| complaint(&json));
        let reason = printable(said.trim(), SHOWN);
        match status.is_client_error() {
            true => Err(CallError::Refused { status: status.as_u16(), reason }),
            false => Err(failed(format!("status {}: {reason}", status.as_u16()))),
        }
    }
}

/// The words in an error's JSON, wherever it has them.
fn complaint(json: &Value) -> String {
    let places = ["/error/message", "/error", "/error_message", "/message", "/detail"];
    let words = places.iter().find_map(|place| json.pointer(place)?.as_str());
    words.map_or_else(|| json.to_string(), str::to_owned)
}
