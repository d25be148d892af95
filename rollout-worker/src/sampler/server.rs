//! A token-level client for any kind of server.
//! It validates every reply, and its errors name the missing server setting.

use super::SampleRequest;
use super::authors::Authors;
use super::dialect::{Ask, Dialect, LONG, Response, SHORT, ServerKind, Source, Version, Wrong, post};
use super::http::{CallError, Http};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::ValueEnum;
use image::{ImageFormat, RgbImage};
use quorum_core::types::{Finish, Sampling};
use quorum_engine::{PolicyDist, Sample};
use std::io::Cursor;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One server.
pub struct Server {
    pub(super) http: Http,
    dialect: &'static dyn Dialect,
    adapters: bool,
    /// Maximum tokens of a prompt plus its response; 0 = not known yet.
    longest: AtomicUsize,
}

impl Server {
    /// A client for `url`, with `key` as bearer token.
    /// `adapters`: versions are loaded as adapters on top of the server's model.
    pub fn new(kind: ServerKind, url: &str, key: Option<&str>, adapters: bool) -> Self {
        Self { http: Http::new(url, key), dialect: kind.dialect(), adapters, longest: AtomicUsize::new(0) }
    }

    pub(super) fn url(&self) -> &str {
        self.http.base()
    }

    /// Whether running responses can continue with new weights.
    /// Never with adapters, because a request is bound to its adapter.
    pub(super) fn goes_on(&self) -> bool {
        self.dialect.goes_on() && !self.adapters
    }

    /// As [`Dialect::fused`].
    pub(super) fn fused(&self) -> &'static [&'static [&'static str]] {
        self.dialect.fused()
    }

    /// Loads versions in order, each on top of the last.
    /// Must run to completion even if the caller is cancelled, or the server may stay paused.
    pub(super) async fn load(&self, versions: &[Version]) -> Result<(), Wrong> {
        let Some(last) = versions.last() else { return Ok(()) };
        self.identify().await?;
        for version in versions {
            self.load_one(version).await?;
        }
        self.check_log_probs(&last.label).await
    }

    /// Unloads the adapter with this label, if the run has adapters.
    pub(super) async fn unload(&self, label: &str) {
        if self.adapters {
            self.dialect.spec().unload_adapter(&self.http, label).await;
        }
    }

    async fn load_one(&self, version: &Version) -> Result<(), Wrong> {
        let with_hint = |reason: String| match &version.source {
            Source::Model(copy) | Source::Adapters(copy) => {
                format!(
                    "{reason} (it was to read {}; --engine-dir names a directory that both see)",
                    copy.dir().display()
                )
            }
            #[cfg(feature = "nccl")]
            Source::Nccl(_) => reason,
        };
        self.dialect.load(&self.http, version).await.map_err(|wrong| match wrong {
            // No prompt is involved, so a rejection is the server's fault.
            Wrong::Prompt(reason) | Wrong::Server(reason) => Wrong::Server(with_hint(reason)),
            Wrong::Invalid(reason) => Wrong::Invalid(with_hint(reason)),
            Wrong::Passing(reason) if reason.contains("status 5") => Wrong::Passing(with_hint(reason)),
            other => other,
        })
    }

    /// Reads the server's context length and checks that it is the expected kind of server.
    async fn identify(&self) -> Result<(), Wrong> {
        let models = self.about("/v1/models").await?;
        let model = &models["data"][0];
        self.longest.store(model["max_model_len"].as_u64().unwrap_or(0) as usize, Ordering::Relaxed);
        let mut kinds = ServerKind::value_variants().iter().map(|kind| kind.name());
        match kinds.find(|name| model["owned_by"] == *name && *name != self.dialect.spec().name) {
            Some(name) => Err(Wrong::Server(format!("it says that it is {name}: give --engine {name}"))),
            None => Ok(()),
        }
    }

    /// Returns the path of the model whose tied output head the server keeps across reloads, as vLLM does on CPUs.
    pub(super) async fn keeps_head_of(&self) -> Result<Option<String>, Wrong> {
        if !self.dialect.keeps_tied_head() {
            return Ok(None);
        }
        let Some(root) = self.about("/v1/models").await?["data"][0]["root"].as_str().map(str::to_owned) else {
            return Ok(None);
        };
        let info = self.about("/server_info").await?;
        Ok(info["vllm_config"].as_str().is_some_and(|config| config.contains("device_config=cpu")).then_some(root))
    }

    /// On CPUs, vLLM also packs the weights of experts only when it starts, and misreads all that are loaded later.
    pub(super) async fn check_experts(&self) -> Result<(), Wrong> {
        let reason = "on a CPU it computes a mixture of experts wrongly after loading weights; run it on a GPU";
        self.keeps_head_of().await?.map_or(Ok(()), |_| Err(Wrong::Server(reason.into())))
    }

    /// Fetches server information from `path`; null if the route does not exist.
    pub(super) async fn about(&self, path: &str) -> Result<serde_json::Value, Wrong> {
        match self.http.get(path, SHORT).await {
            Err(CallError::Failed(reason)) => Err(Wrong::Passing(reason)),
            Err(error @ CallError::Refused { status: 401, .. }) => Err(Wrong::of(error, path, "")),
            answer => Ok(answer.unwrap_or_default()),
        }
    }

    /// Whether the server's health check passes.
    pub(super) async fn is_well(&self) -> bool {
        self.http.get("/health", SHORT).await.is_ok()
    }

    /// Completes after three consecutive failed health checks.
    pub(super) async fn until_sick(&self) -> Wrong {
        let mut silent = 0;
        loop {
            tokio::time::sleep(SHORT).await;
            match self.http.get("/health", SHORT).await {
                Err(CallError::Failed(reason)) if silent == 2 => return Wrong::Passing(reason),
                Err(CallError::Failed(_)) => silent += 1,
                Ok(_) | Err(CallError::Refused { .. }) => silent = 0,
            }
        }
    }

    /// Log-probs of the likeliest tokens after a trivial prompt, descending.
    pub(super) async fn likeliest(&self, temperature: f32, label: &str) -> Result<Vec<f32>, Wrong> {
        let sampling = Sampling { temperature, top_p: 1.0, top_k: 0, max_new_tokens: 1 };
        // Request three, because the sampled token may be included whatever its rank.
        let ask = Ask { likeliest: 3, ..trivial(1, sampling, PolicyDist::unmasked()) };
        let mut top = self.generate(&ask, label).await?.pop().unwrap_or_default().likeliest;
        top.sort_by(|a, b| b.total_cmp(a));
        top.truncate(2);
        Ok(top)
    }

    /// Checks that log-probs come from the sampled distribution: the gap between the top two tokens must grow at a
    /// lower temperature.
    async fn check_log_probs(&self, label: &str) -> Result<(), Wrong> {
        let mut gaps = Vec::new();
        for temperature in [0.5, 2.0] {
            let top = self.likeliest(temperature, label).await?;
            gaps.push(top.first().zip(top.get(1)).map_or(0.0, |(first, second)| first - second));
        }
        match gaps.as_slice() {
            // If the two are equally likely, the test is inconclusive.
            [cold, warm] if *warm < 1e-4 || *cold > 1.5 * warm => Ok(()),
            _ => Err(Wrong::Server(format!(
                "its log-probs are not those that it samples by: {}",
                self.dialect.spec().raw
            ))),
        }
    }

    /// Samples one prompt with the weights in `authors`. `marked` is its token ids with one placeholder per image.
    pub(super) async fn sample(
        &self,
        sample_request: &SampleRequest<'_>,
        marked: Vec<u32>,
        authors: Authors<'_>,
    ) -> Result<Vec<Sample>, Wrong> {
        let request = &sample_request.request;
        let ids = &sample_request.request.prompt.ids;
        let label = authors.label;
        let samples = request.samples.len();
        let sampling = request.sampling;
        self.check_length(ids.len(), sampling.max_new_tokens as usize)?;
        // The server's own resizing would round differently from the learner's.
        let resized = |i: usize| request.prompt.images.get(i)?.resized();
        let images = sample_request
            .images
            .iter()
            .enumerate()
            .map(|(i, image)| data_url(resized(i).unwrap_or(image)))
            .collect::<Result<_, _>>()?;
        let ask = Ask { ids: marked, images, samples, sampling, policy: request.policy.clone(), likeliest: 0 };
        let responses = match self.generate(&ask, label).await {
            Err(Wrong::Prompt(reason)) => return Err(self.blame(ask, reason, label).await),
            answer => answer?,
        };
        if responses.iter().any(|r| r.finish.as_deref() == Some("abort")) {
            return Err(Wrong::Passing("it gave a response up".into()));
        }
        let unexpanded = request.prompt.images.iter().any(|image| image.unprocessed().is_some());
        let differs = |its: &Vec<u32>| if unexpanded { its.len() <= ids.len() } else { its != ids };
        if let Some(other) = responses.iter().find(|r| differs(&r.prompt)) {
            return Err(Wrong::Server(otherwise(ids, &other.prompt, self.dialect.spec().pixels)));
        }
        if responses.len() != samples {
            return Err(Wrong::Server(format!("it answered {} times, {samples} were asked for", responses.len())));
        }
        responses
            .into_iter()
            .map(|r| sample(r, (&ask.policy.stop, sampling.max_new_tokens as usize), authors))
            .collect()
    }

    fn check_length(&self, prompt: usize, response: usize) -> Result<(), Wrong> {
        let (flag, spare) = self.dialect.spec().length;
        let all = prompt + response + spare;
        let most = self.longest.load(Ordering::Relaxed);
        if most == 0 || all <= most {
            return Ok(());
        }
        Err(Wrong::Server(format!(
            "a prompt of {prompt} tokens with a response of up to {response} does not fit into its {flag} of {most}: \
             start it with {all} or more, or lower rollout.max_new_tokens, eval.max_new_tokens or judge.max_new_tokens"
        )))
    }

    /// Decides whether a rejection is due to this prompt or to the sampling settings, in which case a trivial prompt is
    /// rejected too.
    async fn blame(&self, ask: Ask, reason: String, label: &str) -> Wrong {
        match self.generate(&trivial(ask.samples, ask.sampling, ask.policy), label).await {
            Ok(_) => Wrong::Prompt(reason),
            Err(Wrong::Prompt(reason)) => Wrong::Server(reason),
            Err(other) => other,
        }
    }

    async fn generate(&self, ask: &Ask, label: &str) -> Result<Vec<Response>, Wrong> {
        let (path, missing) = self.dialect.spec().generate;
        let body = self.dialect.request(ask, self.adapters.then_some(label));
        let answer = post(&self.http, path, body, LONG, missing).await.map_err(|wrong| match wrong {
            // The server restarted and lost the adapter.
            Wrong::Server(reason) | Wrong::Prompt(reason) if reason.contains(label) && self.adapters => {
                Wrong::Passing(reason)
            }
            other => other,
        })?;
        if answer.is_string() {
            return Err(Wrong::Passing("the answer is no JSON".into()));
        }
        self.dialect.responses(answer).map_err(|e| Wrong::Server(format!("its answer cannot be read: {e}")))
    }
}

/// A request for one token after a two-token prompt that is valid for every model.
fn trivial(samples: usize, sampling: Sampling, policy: PolicyDist) -> Ask {
    let sampling = Sampling { max_new_tokens: 1, ..sampling };
    Ask { ids: vec![1, 2], images: Vec::new(), samples, sampling, policy, likeliest: 0 }
}

/// Encodes an image losslessly as a `data:` URL.
fn data_url(image: &RgbImage) -> Result<String, Wrong> {
    let mut png = Cursor::new(Vec::new());
    image.write_to(&mut png, ImageFormat::Png).map_err(|e| Wrong::Prompt(format!("an image cannot be sent: {e}")))?;
    Ok(format!("data:image/png;base64,{}", STANDARD.encode(png.into_inner())))
}

fn sample(response: Response, (stop, longest): (&[u32], usize), authors: Authors<'_>) -> Result<Sample, Wrong> {
    let Response { tokens, logprobs, finish, versions, .. } = response;
    let spans = authors.spans(&versions)?;
    let n = tokens.len();
    if logprobs.len() != n || n == 0 {
        return Err(Wrong::Server(format!("a response of {n} tokens came with {} log-probs", logprobs.len())));
    }
    let finish = match finish.as_deref().unwrap_or("none") {
        "stop" | "length" if tokens.last().is_some_and(|last| stop.contains(last)) => Finish::Stop,
        "length" if n == longest => Finish::Length,
        reason => return Err(Wrong::Server(format!("a response of {n} tokens ended for the reason `{reason}`"))),
    };
    Ok(Sample { tokens, logprobs: logprobs.into_iter().map(|l| l.min(0.0)).collect(), finish, spans })
}

/// Describes how the server's tokenization of a prompt differs from ours.
fn otherwise(ours: &[u32], its: &[u32], pixels: &str) -> String {
    let remedy = format!("does it serve the same model, and images of the same size ({pixels})?");
    match ours.iter().zip(its).position(|(a, b)| a != b) {
        Some(at) if ours.len() == its.len() => {
            format!("token {at} of a prompt is {} there and {} here: {remedy}", its[at], ours[at])
        }
        _ => format!("a prompt has {} tokens there and {} here: {remedy}", its.len(), ours.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_ends_with_a_stop_token_or_at_the_limit() {
        let of = |tokens: &[u32], reason: &str| {
            let logprobs = vec![-0.5; tokens.len()];
            let finish = Some(reason.into());
            let versions = vec![super::super::dialect::Labelled { version: "label".into(), start: 0 }];
            let response = Response { tokens: tokens.into(), logprobs, finish, versions, ..Response::default() };
            sample(response, (&[2], 3), Authors { version: 0, label: "label", later: None }).map(|s| s.finish)
        };
        assert_eq!([of(&[7, 2], "stop"), of(&[7, 7, 2], "length")], [Ok(Finish::Stop), Ok(Finish::Stop)]);
        assert_eq!(of(&[7, 7, 7], "length"), Ok(Finish::Length));
        assert!(matches!((of(&[7, 7], "length"), of(&[7, 7], "stop")), (Err(Wrong::Server(_)), Err(Wrong::Server(_)))));
    }
}
