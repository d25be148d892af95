//! A client of OpenAI-compatible chat completions, with the retries that the API's documentation asks for.

use quorum_cluster::logging;
use quorum_core::text::one_line;
use reqwest::blocking::{Client, ClientBuilder};
use reqwest::redirect::Policy;
use serde_json::{Value, json};
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

const CALL: Duration = Duration::from_secs(120);
/// Size limit of a response, in bytes.
const LARGEST: u64 = 10 << 20;
/// Retries, with pauses that double from one second, so that they outlast a per-minute rate limit.
pub(super) const RETRIES: u32 = 6;
/// The longest `Retry-After` that is waited for.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// One model at one endpoint.
pub(super) struct Chat {
    /// Built on first use, since a blocking client must not be built inside an async task.
    client: LazyLock<reqwest::Result<Client>>,
    pub url: String,
    model: String,
    key: Option<String>,
    /// Whether it accepts `temperature: 0`. Reasoning models do not.
    greedy: AtomicBool,
    /// For a whole request, up to the last byte of the reply.
    timeout: Duration,
}

/// An HTTP response.
pub(super) struct Reply {
    pub status: u16,
    /// Without the key, should the endpoint quote it.
    pub body: String,
    /// The body, if it is JSON.
    pub json: Value,
    retry_after: Option<Duration>,
}

/// Why there is no reply.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unanswered {
    #[error("asks to wait {} s; try again then", .0.as_secs())]
    Busy(Duration),
    #[error("does not answer ({0})")]
    Silent(String),
}

impl Unanswered {
    fn silent(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::Silent(one_line(error))
    }
}

impl Reply {
    /// The text of the first message: a string, or a list of parts, without the reasoning parts.
    pub fn text(&self) -> Option<String> {
        let content = &self.json["choices"][0]["message"]["content"];
        let Some(parts) = content.as_array() else { return content.as_str().map(str::to_owned) };
        let texts = parts.iter().filter(|part| matches!(part["type"].as_str(), None | Some("text" | "output_text")));
        Some(texts.filter_map(|part| part["text"].as_str().or(part.as_str())).collect())
    }

    /// Whether the account has used up its quota, which has the status code of a rate limit but is permanent.
    pub fn is_out_of_quota(&self) -> bool {
        ["code", "type"].iter().any(|field| self.json["error"][field] == "insufficient_quota")
    }

    fn is_transient(&self) -> bool {
        matches!(self.status, 408 | 409 | 429 | 500..) && !self.is_out_of_quota()
    }
}

/// The pause that a `Retry-After` header asks for, in seconds or as a date.
fn retry_after(header: &str, now: SystemTime) -> Option<Duration> {
    match header.trim().parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(header).ok()?.duration_since(now).ok(),
    }
}

impl Chat {
    /// `url` may end in `/chat/completions`. Redirects are not followed: what is sent goes to this host alone.
    pub fn new(url: &str, model: &str, key: Option<String>) -> Self {
        let client = || ClientBuilder::from(quorum_cluster::http::client()).redirect(Policy::none()).build();
        let url = format!("{}/chat/completions", url.trim_end_matches('/').trim_end_matches("/chat/completions"));
        let key = key.map(|key| key.trim().to_owned()).filter(|key| !key.is_empty());
        Self { client: LazyLock::new(client), url, model: model.to_owned(), key, greedy: true.into(), timeout: CALL }
    }

    /// Sends a request with these `fields`, retrying transient failures up to `retries` times. Returns the last reply.
    pub fn ask(&self, fields: &Value, retries: u32) -> Result<Reply, Unanswered> {
        let mut answer = self.post(fields);
        for retry in 0..retries {
            let pause = match &answer {
                Ok(reply) if reply.is_transient() => reply.retry_after.unwrap_or_default(),
                Ok(_) => break,
                Err(_) => Duration::ZERO,
            };
            if pause > LONGEST_PAUSE {
                return Err(Unanswered::Busy(pause));
            }
            // So that requests which were turned away together do not return together.
            let jitter = Duration::from_millis(RandomState::new().hash_one(retry) % 250);
            std::thread::sleep(pause.max(Duration::from_secs(1 << retry)) + jitter);
            answer = self.post(fields);
        }
        answer
    }

    fn post(&self, fields: &Value) -> Result<Reply, Unanswered> {
        let client = self.client.as_ref().map_err(|e| Unanswered::silent(e))?;
        let mut request = client.post(&self.url).timeout(self.timeout).header("content-type", "application/json");
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let (mut body, greedy) = (fields.clone(), self.greedy.load(Ordering::Relaxed));
        body["model"] = json!(self.model);
        if greedy {
            body["temperature"] = 0.into();
        }
        let mut answer = request.body(body.to_string()).send().map_err(|e| Unanswered::silent(&e.without_url()))?;
        let mut bytes = Vec::new();
        answer.by_ref().take(LARGEST + 1).read_to_end(&mut bytes).map_err(|e| Unanswered::silent(&e))?;
        if bytes.len() as u64 > LARGEST {
            return Err(Unanswered::Silent(format!("the reply exceeds {LARGEST} bytes")));
        }
        let (status, mut body) = (answer.status().as_u16(), String::from_utf8_lossy(&bytes).into_owned());
        if greedy && matches!(status, 400 | 422) && body.to_lowercase().contains("temperature") {
            if self.greedy.swap(false, Ordering::Relaxed) {
                logging::notify(&format!("{} refuses temperature 0, so its answers may vary", self.model));
            }
            return self.post(fields);
        }
        // A short key is a placeholder, and may be part of any word.
        if let Some(key) = self.key.as_ref().filter(|key| key.len() >= 8) {
            body = body.replace(key, "(the key)");
        }
        let header = |name| retry_after(answer.headers().get(name)?.to_str().ok()?, SystemTime::now());
        let retry_after = header("retry-after-ms").map(|pause| pause / 1000).or_else(|| header("retry-after"));
        Ok(Reply { status, json: serde_json::from_str(&body).unwrap_or_default(), body, retry_after })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_trickles_in_times_out() {
        use std::io::Write;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let mut stream = listener.accept().unwrap().0;
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 200\r\n\r\n");
            while stream.write_all(b" ").is_ok() {
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        let chat = Chat { timeout: Duration::from_millis(500), ..Chat::new(&url, "model", None) };
        assert!(matches!(chat.ask(&json!({}), 0), Err(Unanswered::Silent(_))));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let headers = ["20", "Thu, 01 Jan 1970 00:01:00 GMT", "-1", "soon"];
        let seconds = headers.map(|header| Some(retry_after(header, SystemTime::UNIX_EPOCH)?.as_secs()));
        assert_eq!(seconds, [Some(20), Some(60), None, None]);
    }
}
