//! One HTTP exchange with a chat endpoint.

use super::failure::{Event, Failure};
use quorum_core::text::{duration, one_line};
use reqwest::blocking::{Client, ClientBuilder};
use reqwest::redirect::Policy;
use serde_json::Value;
use std::io::Read;
use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// Size limit of a response, in bytes.
const LARGEST: u64 = 10 << 20;

/// Whether the URL leads to this machine. That includes `0.0.0.0`, which servers print as their address.
pub fn is_loopback(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else { return false };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host.trim_end_matches('.') == "localhost",
    }
}

/// Refuses a URL to which the key and the user's data would travel unencrypted, unless `insecure` allows that.
///
/// # Errors
/// The reason and the remedy, to follow the flag and its URL.
pub fn check_encryption(url: &str, insecure: bool) -> Result<(), &'static str> {
    if url.starts_with("https://") || is_loopback(url) || insecure {
        return Ok(());
    }
    Err("your data and key would travel unencrypted; use https, or give --insecure")
}

pub(crate) struct Connection {
    /// Built on first use, since a blocking client must not be built inside an async task.
    client: OnceLock<reqwest::Result<Client>>,
    pub url: String,
    key: Option<String>,
    /// For a whole request, up to the last byte of the reply.
    timeout: Duration,
}

pub(crate) struct Response {
    pub status: u16,
    /// Without the key, should the endpoint quote it.
    pub body: String,
    pub retry_after: Option<Duration>,
}

impl Connection {
    /// `url` may end in `/chat/completions`.
    pub fn new(url: &str, key: Option<String>, timeout: Duration) -> Self {
        let url = format!("{}/chat/completions", url.trim_end_matches('/').trim_end_matches("/chat/completions"));
        let key = key.map(|key| key.trim().to_owned()).filter(|key| !key.is_empty());
        Self { client: OnceLock::new(), url, key, timeout }
    }

    /// What is sent goes to this host alone: no redirect is followed, and what is for this machine passes no proxy.
    fn build_client(&self) -> reqwest::Result<Client> {
        let builder = ClientBuilder::from(quorum_cluster::http::client());
        let builder = builder.redirect(Policy::none()).connect_timeout(CONNECT_TIMEOUT);
        if is_loopback(&self.url) { builder.no_proxy().build() } else { builder.build() }
    }

    pub fn post(&self, body: &Value) -> Result<Response, Failure> {
        let client = self.client.get_or_init(|| self.build_client());
        let client = client.as_ref().map_err(|error| describe_silence(Event::NoConnection, error))?;
        let mut request = client.post(&self.url).timeout(self.timeout).header("content-type", "application/json");
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let began = Instant::now();
        let describe_break = |error: &(dyn std::error::Error + 'static)| match began.elapsed() >= self.timeout {
            true => Failure::new(Event::Timeout, format!("took more than {}", duration(self.timeout.as_secs_f64()))),
            false => describe_silence(Event::Dropped, error),
        };
        let mut response = request.body(body.to_string()).send().map_err(|error| {
            let error = error.without_url();
            match error.is_connect() || error.is_builder() {
                true => describe_silence(Event::NoConnection, &error),
                false => describe_break(&error),
            }
        })?;
        let mut bytes = Vec::new();
        response.by_ref().take(LARGEST + 1).read_to_end(&mut bytes).map_err(|error| describe_break(&error))?;
        if bytes.len() as u64 > LARGEST {
            return Err(Failure::new(Event::NoCompletion, format!("answers with more than {LARGEST} bytes")));
        }
        let mut body = String::from_utf8_lossy(&bytes).into_owned();
        // A short key is a placeholder, and may be part of any word.
        if let Some(key) = self.key.as_ref().filter(|key| key.len() >= 8) {
            body = body.replace(key, "(the key)");
        }
        let header = |name| parse_retry_after(response.headers().get(name)?.to_str().ok()?, SystemTime::now());
        let retry_after = header("retry-after-ms").map(|pause| pause / 1000).or_else(|| header("retry-after"));
        Ok(Response { status: response.status().as_u16(), body, retry_after })
    }
}

fn describe_silence(event: Event, error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::new(event, format!("does not answer ({})", one_line(error)))
}

/// The pause that a `Retry-After` header asks for, in seconds or as a date.
fn parse_retry_after(header: &str, now: SystemTime) -> Option<Duration> {
    match header.trim().parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(header).ok()?.duration_since(now).ok(),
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
        let outcome = Connection::new(&url, None, Duration::from_millis(500)).post(&Value::Null);
        assert_eq!(outcome.err().map(|failure| failure.event), Some(Event::Timeout));
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let headers = ["20", "Thu, 01 Jan 1970 00:01:00 GMT", "-1", "soon"];
        let seconds = headers.map(|header| Some(parse_retry_after(header, SystemTime::UNIX_EPOCH)?.as_secs()));
        assert_eq!(seconds, [Some(20), Some(60), None, None]);
    }

    #[test]
    fn every_name_of_this_machine_is_loopback() {
        for host in ["localhost", "LOCALHOST.", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0"] {
            assert!(is_loopback(&format!("http://{host}:8080/v1")), "{host}");
        }
        for host in ["localhost.example.com", "192.0.2.1", "127.0.0.1.example.com"] {
            assert!(!is_loopback(&format!("http://{host}/v1")), "{host}");
        }
    }
}
