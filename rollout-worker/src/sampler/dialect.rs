//! What differs between kinds of servers: request and response formats, and weight loading.
//! Validation is shared (`server.rs`).

use super::copies::Copy;
use super::http::{CallError, Http};
use super::program::Needs;
use super::{sglang, vllm};
use futures::future::BoxFuture;
use quorum_core::types::Sampling;
use quorum_engine::PolicyDist;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for cheap requests.
pub(super) const SHORT: Duration = Duration::from_secs(30);
/// Timeout for loading weights and for generation.
pub(super) const LONG: Duration = Duration::from_secs(3600);

/// Why there are no samples.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wrong {
    /// This prompt cannot be answered.
    Prompt(String),
    /// The server is unusable as configured.
    Server(String),
    /// The server may hold a mix of two versions and must be restarted.
    Invalid(String),
    /// A transient failure; a retry may succeed.
    Passing(String),
}

/// The programs that can sample for a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum ServerKind {
    Vllm,
    Sglang,
}

impl ServerKind {
    pub(super) fn dialect(self) -> &'static dyn Dialect {
        match self {
            Self::Vllm => &vllm::Vllm,
            Self::Sglang => &sglang::Sglang,
        }
    }

    /// Returns the name used on the command line, which is also the name that the server reports.
    pub fn name(self) -> &'static str {
        self.dialect().spec().name
    }
}

/// One kind of server.
pub(super) trait Dialect: Sync {
    fn spec(&self) -> DialectSpec;
    /// Returns the flags and values to start the server with, besides its address.
    fn flags(&self, needs: &Needs) -> Vec<(&'static str, String)>;
    /// Builds a generation request, using the named adapter if given.
    fn request(&self, ask: &Ask, adapters: Option<&str>) -> Value;
    /// Parses the reply to a generation request.
    fn responses(&self, answer: Value) -> serde_json::Result<Vec<Response>>;
    /// Whether running responses can continue with new weights.
    fn goes_on(&self) -> bool;
    /// Groups of projections whose adapters the server only accepts together.
    fn fused(&self) -> &'static [&'static [&'static str]] {
        &[]
    }
    /// Whether, on a CPU, the server keeps the tied output head that it started with.
    fn keeps_tied_head(&self) -> bool {
        false
    }
    /// Loads a version into the server and clears what it cached for the previous one.
    fn load<'a>(&self, http: &'a Http, version: &'a Version) -> BoxFuture<'a, Result<(), Wrong>>;
}

/// A server kind's routes, flags and error hints.
pub(super) struct DialectSpec {
    pub name: &'static str,
    /// The generation route, and the hint to show if it is missing.
    pub generate: (&'static str, &'static str),
    /// The routes that load and unload an adapter, and the hint to show if they are missing.
    pub adapters: (&'static str, &'static str, &'static str),
    /// The flag that limits prompt plus response length, and how many of those tokens the server reserves.
    pub length: (&'static str, usize),
    /// The flag that sizes images.
    pub pixels: &'static str,
    /// The hint to show if log-probs ignore the temperature.
    pub raw: &'static str,
}

/// A generation request for one prompt.
pub(super) struct Ask {
    /// Token ids, with one placeholder per image.
    pub ids: Vec<u32>,
    /// `data:` URLs.
    pub images: Vec<String>,
    pub samples: usize,
    pub sampling: Sampling,
    pub policy: PolicyDist,
    /// How many top log-probs to return as well.
    pub likeliest: u32,
}

impl Ask {
    /// What is added to the logits of forbidden tokens.
    pub fn bias(&self) -> BTreeMap<String, i32> {
        self.policy.forbidden.iter().map(|id| (id.to_string(), -100)).collect()
    }
}

/// One response as reported by the server, not yet validated.
#[derive(Default)]
pub(super) struct Response {
    /// The server's token ids for the prompt and its images.
    pub prompt: Vec<u32>,
    pub tokens: Vec<u32>,
    pub logprobs: Vec<f32>,
    /// Log-probs of the likeliest first tokens.
    pub likeliest: Vec<f32>,
    /// "stop", "length", "abort" or another word.
    pub finish: Option<String>,
    pub versions: Vec<Labelled>,
}

/// A span of tokens sampled with the weights of one label.
#[derive(Deserialize)]
pub(super) struct Labelled {
    pub version: String,
    /// Zero-based index of the span's first token.
    #[serde(default)]
    pub start: u32,
}

/// Weights to load into a server.
pub(super) struct Version {
    pub label: String,
    /// Label of the server's previous weights, if known and different.
    pub before: Option<String>,
    /// Whether the server may have restarted since its last reply.
    pub fresh: bool,
    /// Whether running responses continue with these weights.
    pub midway: bool,
    pub source: Source,
}

/// Where the server reads the weights from.
pub(super) enum Source {
    Model(Arc<Copy>),
    Adapters(Arc<Copy>),
    #[cfg(feature = "nccl")]
    Nccl(super::transfer::Transfer),
}

impl Wrong {
    pub fn reason(self) -> String {
        let (Self::Prompt(reason) | Self::Server(reason) | Self::Invalid(reason) | Self::Passing(reason)) = self;
        reason
    }

    /// Classifies the error of a call to `path`. `missing` is the hint to show if the route does not exist.
    pub fn of(error: CallError, path: &str, missing: &str) -> Self {
        match error {
            CallError::Refused { status: 401, .. } => Self::Server(format!(
                "{path} needs a key (status 401): set QUORUM_ENGINE_KEY to the server's --api-key or --admin-api-key"
            )),
            CallError::Refused { status: 403..=405, reason } => {
                Self::Server(format!("{path} is not served ({reason}): {missing}"))
            }
            CallError::Refused { status, reason } => Self::Prompt(format!("{path}: status {status}: {reason}")),
            CallError::Failed(reason) => Self::Passing(reason),
        }
    }

    /// Reclassifies the error of a weight update: after a 5xx, the model may be half loaded, and loading again may not
    /// repair it.
    pub fn midway(self) -> Self {
        match self {
            Self::Passing(reason) if reason.contains("status 5") => Self::Invalid(reason),
            other => other,
        }
    }
}

/// Sends a POST request and classifies its error with [`Wrong::of`].
pub(super) async fn post(http: &Http, path: &str, body: Value, limit: Duration, missing: &str) -> Result<Value, Wrong> {
    http.post(path, &body, limit).await.map_err(|error| Wrong::of(error, path, missing))
}

impl DialectSpec {
    /// Loads an adapter, replacing one of that name: the server would reread that one from its old files, which may be
    /// gone. vLLM's `load_inplace` is no substitute, because it makes every later batch reread the files.
    pub async fn load_adapter(&self, http: &Http, name: &str, copy: &Copy) -> Result<(), Wrong> {
        let (route, _, missing) = self.adapters;
        let body = json!({"lora_name": name, "lora_path": copy.dir().to_string_lossy()});
        match post(http, route, body.clone(), LONG, missing).await {
            Err(Wrong::Prompt(reason)) if reason.contains("already") => {
                self.unload_adapter(http, name).await;
                post(http, route, body, LONG, missing).await.map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Unloads an adapter if the server still has it.
    pub async fn unload_adapter(&self, http: &Http, name: &str) {
        let _ = http.post(self.adapters.1, &json!({"lora_name": name}), SHORT).await;
    }
}
