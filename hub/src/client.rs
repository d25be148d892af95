//! The calls of the hub's HTTP API that a download needs: a revision's commit, its list of files, and a file.

use super::environment::{Hub, Token};
use super::name::Name;
use super::progress::Progress;
use quorum_cluster::logging;
use quorum_core::text::one_line;
use reqwest::header::{HeaderMap, LINK, LOCATION, RANGE, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Response, StatusCode, Url};
use serde::Deserialize;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Retries after a transient failure, with pauses that double from `FIRST_PAUSE`.
const RETRIES: u32 = 5;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// A hub that answers with an error is there, and gets longer to recover: 25 s in all.
const OUTAGE_FACTOR: u32 = 8;
/// The longest wait for a rate limit to reset. The hub counts requests in windows of five minutes.
const MAX_RESET: Duration = Duration::from_secs(600);
const MAX_REDIRECTS: u32 = 10;

/// Why a download failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the cache lacks `{0}`")]
    NotCached(String),
    /// `code` is the hub's `X-Error-Code`, such as `GatedRepo`.
    #[error("status {status} for {path}")]
    Status { status: StatusCode, code: String, path: String },
    /// The hub refused the token, and does not give the repository without one.
    #[error("the hub refuses the token in {} (it has expired or is invalid)", .0.source)]
    TokenRefused(Token),
    #[error("nothing came from the hub for {:.0} s", .0.as_secs_f64())]
    Silent(Duration),
    /// With the time until the limit resets, if the hub names it.
    #[error("the hub's rate limit is reached")]
    RateLimited(Option<Duration>),
    #[error("{}", one_line(.0))]
    Unreachable(#[from] reqwest::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Other(String),
}

impl Failure {
    fn is_transient(&self) -> bool {
        match self {
            Self::Status { status, .. } => matches!(status.as_u16(), 408 | 500..),
            Self::RateLimited(reset) => reset.is_none_or(|reset| reset <= MAX_RESET),
            Self::Unreachable(error) => !error.is_builder(),
            Self::Silent(_) => true,
            Self::NotCached(_) | Self::TokenRefused(_) | Self::Io(_) | Self::Other(_) => false,
        }
    }
}

/// An entry of a repository's tree.
#[derive(Deserialize)]
pub(super) struct Entry {
    #[serde(rename = "type")]
    pub kind: String,
    pub path: String,
    /// Git's id of the content.
    pub oid: String,
    #[serde(default)]
    pub size: u64,
    pub lfs: Option<Lfs>,
}

/// A file that is stored outside of Git.
#[derive(Deserialize)]
pub(super) struct Lfs {
    /// SHA-256 of the content.
    pub oid: String,
}

/// One repository on the hub.
pub(super) struct Repository<'a> {
    client: reqwest::Client,
    endpoint: Url,
    token: Option<Token>,
    /// The hub has refused the token, so it is no longer sent.
    token_refused: AtomicBool,
    read_timeout: Duration,
    is_dataset: bool,
    id: String,
    progress: &'a Progress,
}

impl<'a> Repository<'a> {
    pub fn new(hub: &Hub, name: &Name, progress: &'a Progress) -> Result<Self, Failure> {
        let invalid = || Failure::Other(format!("HF_ENDPOINT={} is not a URL; give https://HOST", hub.endpoint));
        Ok(Self {
            endpoint: Url::parse(&hub.endpoint).ok().filter(Url::has_host).ok_or_else(invalid)?,
            client: quorum_cluster::http::client().redirect(Policy::none()).build()?,
            token: hub.token.clone(),
            token_refused: AtomicBool::new(false),
            read_timeout: hub.read_timeout,
            is_dataset: name.data,
            id: name.id(),
            progress,
        })
    }

    /// Repeats `call` after transient failures, and after a rate limit has reset. `call` gets the longest silence that
    /// it may wait out. That doubles after each timeout, because a mirror may fetch a file before it answers.
    pub async fn with_retries<T, F>(&self, call: impl Fn(Duration) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut timeout = self.read_timeout;
        for retry in 0..RETRIES {
            let backoff = FIRST_PAUSE * (1 << retry);
            match call(timeout).await {
                Err(failure) if !failure.is_transient() => return Err(failure),
                Err(Failure::RateLimited(Some(reset))) => self.progress.pause(reset + backoff).await,
                Err(Failure::Silent(_)) => timeout = timeout.saturating_mul(2),
                Err(Failure::Status { .. }) => tokio::time::sleep(backoff * OUTAGE_FACTOR).await,
                Err(_) => tokio::time::sleep(backoff).await,
                result => return result,
            }
        }
        call(timeout).await
    }

    /// The reply to a call of the repository's API, or `null` if it is not JSON.
    pub async fn json(&self, call: &[&str], query: &str) -> Result<serde_json::Value, Failure> {
        let url = &self.api(call, query);
        let read = |timeout| async move { read_body(self.get(url, 0, timeout).await?, timeout).await };
        Ok(serde_json::from_slice(&self.with_retries(read).await?).unwrap_or_default())
    }

    /// The commit that `revision` names now.
    pub async fn commit(&self, revision: &str) -> Result<String, Failure> {
        let info = self.json(&["revision", revision], "expand=sha").await?;
        let commit = info["sha"].as_str().filter(|sha| is_hex(sha)).map(str::to_owned);
        commit.ok_or_else(|| Failure::Other(format!("the hub names no commit for {revision}; check HF_ENDPOINT")))
    }

    /// Passes the entries of a commit to `each`, page by page.
    pub async fn list(&self, commit: &str, mut each: impl FnMut(Entry)) -> Result<(), Failure> {
        let mut next = Some(self.api(&["tree", commit], "recursive=true"));
        while let Some(url) = &next {
            let page = |timeout| async move {
                let response = self.get(url, 0, timeout).await?;
                Ok((next_page(&response, url), read_body(response, timeout).await?))
            };
            let (following, body) = self.with_retries(page).await?;
            let unreadable =
                |e| Failure::Other(format!("the hub's list of files is unreadable ({e}); check HF_ENDPOINT"));
            serde_json::from_slice::<Vec<Entry>>(&body).map_err(unreadable)?.into_iter().for_each(&mut each);
            next = following;
        }
        Ok(())
    }

    /// Requests a file from byte `offset` on. Unless the status is 206, the response holds the whole file.
    pub async fn file(&self, commit: &str, path: &str, offset: u64, timeout: Duration) -> Result<Response, Failure> {
        let kind = self.is_dataset.then_some("datasets");
        let segments = kind.into_iter().chain(self.id.split('/')).chain(["resolve", commit]).chain(path.split('/'));
        self.get(&self.url(segments), offset, timeout).await
    }

    fn api(&self, call: &[&str], query: &str) -> Url {
        let kind = if self.is_dataset { "datasets" } else { "models" };
        let mut url = self.url(["api", kind].into_iter().chain(self.id.split('/')).chain(call.iter().copied()));
        url.set_query(Some(query).filter(|query| !query.is_empty()));
        url
    }

    fn url<'s>(&self, segments: impl Iterator<Item = &'s str>) -> Url {
        let mut url = self.endpoint.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(segments);
        }
        url
    }

    /// The hub refuses an expired token even for a public repository, so the request is then repeated without it.
    async fn get(&self, url: &Url, offset: u64, timeout: Duration) -> Result<Response, Failure> {
        let is_unauthorized = |response: &Response| {
            response.status() == StatusCode::UNAUTHORIZED && response.url().origin() == self.endpoint.origin()
        };
        let token = self.token.as_ref().filter(|_| !self.token_refused.load(Ordering::Relaxed));
        let mut response = self.send(url.clone(), token, offset, timeout).await?;
        if let Some(token) = token
            && is_unauthorized(&response)
        {
            self.token_refused.store(true, Ordering::Relaxed);
            response = self.send(url.clone(), None, offset, timeout).await?;
            if response.status().is_success() {
                announce_refusal(token);
            }
        }
        if response.status().is_success() {
            return Ok(response);
        }
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            return Err(Failure::RateLimited(reset(response.headers())));
        }
        if let Some(token) = &self.token
            && is_unauthorized(&response)
        {
            return Err(Failure::TokenRefused(token.clone()));
        }
        let code = response.headers().get("x-error-code").and_then(|code| code.to_str().ok()).unwrap_or_default();
        Err(Failure::Status { status: response.status(), code: code.to_owned(), path: url.path().to_owned() })
    }

    /// Follows redirects itself, because the client would pass the token on from the second one on.
    async fn send(
        &self,
        mut url: Url,
        token: Option<&Token>,
        offset: u64,
        timeout: Duration,
    ) -> Result<Response, Failure> {
        let mut redirects = 0..MAX_REDIRECTS;
        loop {
            let mut request = self.client.get(url.clone());
            if let Some(token) = token.filter(|_| url.origin() == self.endpoint.origin()) {
                request = request.bearer_auth(&token.secret);
            }
            if offset > 0 {
                request = request.header(RANGE, format!("bytes={offset}-"));
            }
            let response = within(timeout, request.send()).await?;
            match response.headers().get(LOCATION).and_then(|to| url.join(to.to_str().ok()?).ok()) {
                Some(next) if response.status().is_redirection() && redirects.next().is_some() => url = next,
                _ => return Ok(response),
            }
        }
    }
}

/// Waits for the next thing that a connection delivers.
pub(super) async fn within<T>(timeout: Duration, next: impl Future<Output = reqwest::Result<T>>) -> Result<T, Failure> {
    Ok(tokio::time::timeout(timeout, next).await.map_err(|_| Failure::Silent(timeout))??)
}

async fn read_body(mut response: Response, timeout: Duration) -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    while let Some(chunk) = within(timeout, response.chunk()).await? {
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Says that the token is left out, once for all the repositories of a command.
fn announce_refusal(token: &Token) {
    static ANNOUNCED: Once = Once::new();
    let refusal = Failure::TokenRefused(token.clone());
    ANNOUNCED.call_once(|| logging::notify(&format!("{refusal}, so it is left out; {}", token.remedy)));
}

/// The time until a rate limit resets, from `RateLimit: "resolvers";r=0;t=55` or `Retry-After: 55`.
fn reset(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let named = text("ratelimit").and_then(|limit| limit.split([';', ',']).find_map(|p| p.trim().strip_prefix("t=")));
    named.or_else(|| text(RETRY_AFTER.as_str()))?.trim().parse().ok().map(Duration::from_secs)
}

/// The page after `url`. Only the link's query is used: a mirror may pass on links to the hub itself, which must not
/// get the mirror's token.
fn next_page(response: &Response, url: &Url) -> Option<Url> {
    let link = response.headers().get(LINK)?.to_str().ok()?.split('<').find(|link| link.contains(r#"rel="next""#))?;
    let mut next = url.clone();
    next.set_query(Some(link.split_once('>')?.0.split_once('?')?.1));
    (next != *url).then_some(next)
}

/// Whether an id from the hub is safe to use as a file name.
pub(super) fn is_hex(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|b| b.is_ascii_hexdigit())
}
