//! What differs between kinds of servers: how they are asked, how they answer, how they take weights. What is checked is the same for all (`server.rs`).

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

/// Longest answer to a question that costs nothing.
pub(super) const SHORT: Duration = Duration::from_secs(30);
/// Longest reading of weights, and longest wait for responses.
pub(super) const LONG: Duration = Duration::from_secs(3600);

/// Why there are no samples.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wrong {
    /// This prompt cannot be answered.
    Prompt(String),
    /// Nothing will ever come from this server as it is.
    Server(String),
    /// It may have half of one version and half of another: it must be started again.
    Spoilt(String),
    /// Another try may bring it.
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

    /// As on the command line, and as it calls itself.
    pub fn name(self) -> &'static str {
        self.dialect().words().name
    }
}

/// One kind of server.
pub(super) trait Dialect: Sync {
    fn words(&self) -> Words;
    /// Flags and values that it must be started with, besides its address.
    fn flags(&self, needs: &Needs) -> Vec<(&'static str, String)>;
    /// The request for samples, by the adapters of this name if there is one.
    fn request(&self, ask: &Ask, adapters: Option<&str>) -> Value;
    /// Reads its answer.
    fn responses(&self, answer: Value) -> serde_json::Result<Vec<Response>>;
    /// Whether responses that are under way can go on by a new model.
    fn goes_on(&self) -> bool;
    /// Groups of projections whose adapters it only takes together.
    fn fused(&self) -> &'static [&'static [&'static str]] {
        &[]
    }
    /// Whether, on a CPU, it keeps the tied output head that it started with.
    fn keeps_tied_head(&self) -> bool {
        false
    }
    /// Has it take a version, and forget what it has cached of the one before.
    fn load<'a>(&self, http: &'a Http, version: &'a Version) -> BoxFuture<'a, Result<(), Wrong>>;
}

/// Its own names for things.
pub(super) struct Words {
    pub name: &'static str,
    /// The route that samples, and what to do where it is not served.
    pub generate: (&'static str, &'static str),
    /// The routes that load and unload an adapter, and what to do where they are not served.
    pub adapters: (&'static str, &'static str, &'static str),
    /// The flag that bounds a prompt with its response, and the tokens of that bound which it keeps to itself.
    pub length: (&'static str, usize),
    /// The flag that sizes images.
    pub pixels: &'static str,
    /// What to do where log-probs are those at temperature 1.
    pub raw: &'static str,
}

/// A prompt, and the samples wanted of it.
pub(super) struct Ask {
    /// With one mark an image.
    pub ids: Vec<u32>,
    /// `data:` URLs.
    pub images: Vec<String>,
    pub samples: usize,
    pub sampling: Sampling,
    pub policy: PolicyDist,
    /// Log-probs of so many likeliest tokens are wanted, too.
    pub likeliest: u32,
}

impl Ask {
    /// What is added to the logits of forbidden tokens.
    pub fn bias(&self) -> BTreeMap<String, i32> {
        self.policy.forbidden.iter().map(|id| (id.to_string(), -100)).collect()
    }
}

/// One response as the server tells it; nothing is checked yet.
#[derive(Default)]
pub(super) struct Response {
    /// The ids that it made of prompt and images.
    pub prompt: Vec<u32>,
    pub tokens: Vec<u32>,
    pub logprobs: Vec<f32>,
    /// Log-probs of the likeliest first tokens.
    pub likeliest: Vec<f32>,
    /// "stop", "length", "abort" or another word.
    pub finish: Option<String>,
    pub versions: Vec<Labelled>,
}

/// Tokens that weights of one label sampled.
#[derive(Deserialize)]
pub(super) struct Labelled {
    pub version: String,
    /// The first of them, counted from 0.
    #[serde(default)]
    pub start: u32,
}

/// Weights on their way to a server.
pub(super) struct Version {
    pub label: String,
    /// Label of other weights that it has, if we know of any.
    pub before: Option<String>,
    /// It may have been started since it last answered us.
    pub fresh: bool,
    /// Responses that are under way go on by it.
    pub midway: bool,
    pub source: Source,
}

/// Where it gets them from.
pub(super) enum Source {
    Model(Arc<Copy>),
    Adapters(Arc<Copy>),
    #[cfg(feature = "nccl")]
    Nccl(super::transfer::Transfer),
}

impl Wrong {
    pub fn reason(self) -> String {
        let (Self::Prompt(reason) | Self::Server(reason) | Self::Spoilt(reason) | Self::Passing(reason)) = self;
        reason
    }

    /// Of a call to `path`. `missing`: what to do where there is no such route.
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

    /// Of a call that changes weights: where the server says that it failed, half a model may be left, and reading once more may not mend it.
    pub fn midway(self) -> Self {
        match self {
            Self::Passing(reason) if reason.contains("status 5") => Self::Spoilt(reason),
            other => other,
        }
    }
}

/// A call, with [`Wrong::of`] its error.
pub(super) async fn post(http: &Http, path: &str, body: Value, limit: Duration, missing: &str) -> Result<Value, Wrong> {
    http.post(path, &body, limit).await.map_err(|error| Wrong::of(error, path, missing))
}

impl Words {
    /// Loads an adapter, replacing one of that name: the server would reread that one from its old files, which may be gone. vLLM's `load_inplace` is
    /// no substitute, because it makes every later batch reread the files.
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
