//! vLLM's routes and flags, which tests/vllm_source.py checks against its source. The server must be started as in
//! docs/gpu.md; errors name any missing setting.

use super::dialect::{Ask, Dialect, DialectSpec, LONG, Labelled, Response, SHORT, Source, Version, Wrong, post};
use super::http::Http;
use super::program::Needs;
use futures::future::BoxFuture;
use quorum_core::footprint::SERVER_SHARE;
use serde::Deserialize;
use serde_json::{Value, json};

const DEV: &str = "start it with VLLM_SERVER_DEV_MODE=1 in its environment";
const LORA: &str =
    "start it with --enable-lora, a --max-lora-rank that takes train.lora.rank, and VLLM_ALLOW_RUNTIME_LORA_UPDATING=1";

/// vLLM's smallest and largest default for `--max-num-seqs` on a GPU: on an A100, and on an H100.
const SEQUENCES: [usize; 2] = [256, 1024];

/// The fields that we use of vLLM's reply.
#[derive(Deserialize)]
struct Answer {
    choices: Vec<Choice>,
    prompt_token_ids: Option<Vec<u32>>,
}

#[derive(Deserialize)]
struct Choice {
    index: usize,
    token_ids: Option<Vec<u32>>,
    finish_reason: Option<String>,
    logprobs: Option<LogProbs>,
    weight_versions: Option<Vec<Labelled>>,
}

#[derive(Deserialize)]
struct LogProbs {
    content: Option<Vec<Token>>,
}

#[derive(Deserialize)]
struct Token {
    logprob: f32,
    #[serde(default)]
    top_logprobs: Vec<Token>,
}

pub(super) struct Vllm;

impl Dialect for Vllm {
    fn spec(&self) -> DialectSpec {
        DialectSpec {
            name: "vllm",
            generate: ("/inference/v1/generate", "start it with --enable-scale-out"),
            adapters: ("/v1/load_lora_adapter", "/v1/unload_lora_adapter", LORA),
            length: ("--max-model-len", 0),
            pixels: "--mm-processor-kwargs",
            raw: "start it with --logprobs-mode processed_logprobs",
        }
    }

    fn flags(&self, needs: &Needs) -> Vec<(&'static str, String)> {
        let mut flags = vec![("--enable-scale-out", String::new()), ("--logprobs-mode", "processed_logprobs".into())];
        if let Some(rank) = needs.lora_rank {
            // vLLM accepts powers of two from 8 up.
            let rank = rank.next_power_of_two().max(8);
            flags.extend([("--enable-lora", String::new()), ("--max-lora-rank", rank.to_string())]);
        } else if needs.nccl {
            flags.push(("--weight-transfer-config", r#"'{"backend":"nccl"}'"#.into()));
        }
        flags.extend(needs.image_sizes().map(|sizes| (self.spec().pixels, format!("'{sizes}'"))));
        flags
    }

    fn request(&self, ask: &Ask, adapters: Option<&str>) -> Value {
        let images: Vec<Value> = ask.images.iter().map(|url| json!({"type": "image_url", "url": url})).collect();
        // No seed: with one, vLLM draws each sample separately, which is slow on GPUs and fails on CPUs with chunked
        // prefill.
        let mut body = json!({
            "token_ids": ask.ids,
            "content_parts": images,
            "return_token_ids": true,
            "sampling_params": {
                "n": ask.samples,
                "temperature": ask.sampling.temperature,
                "top_p": ask.sampling.top_p,
                "top_k": ask.sampling.top_k,
                "max_tokens": ask.sampling.max_new_tokens,
                "stop_token_ids": ask.policy.stop,
                "ignore_eos": true,
                "logit_bias": ask.bias(),
                "logprobs": ask.likeliest,
                "detokenize": false,
            },
        });
        if let Some(name) = adapters {
            body["model"] = name.into();
        }
        body
    }

    fn responses(&self, answer: Value) -> serde_json::Result<Vec<Response>> {
        let Answer { mut choices, prompt_token_ids } = serde_json::from_value(answer)?;
        choices.sort_by_key(|choice| choice.index);
        let response = |choice: Choice| {
            let tokens = choice.logprobs.and_then(|l| l.content).unwrap_or_default();
            Response {
                prompt: prompt_token_ids.clone().unwrap_or_default(),
                tokens: choice.token_ids.unwrap_or_default(),
                logprobs: tokens.iter().map(|t| t.logprob).collect(),
                likeliest: tokens.iter().take(1).flat_map(|t| &t.top_logprobs).map(|t| t.logprob).collect(),
                finish: choice.finish_reason,
                versions: choice.weight_versions.unwrap_or_default(),
            }
        };
        Ok(choices.into_iter().map(response).collect())
    }

    fn goes_on(&self) -> bool {
        true
    }

    fn keeps_tied_head(&self) -> bool {
        true
    }

    fn load<'a>(&self, http: &'a Http, version: &'a Version) -> BoxFuture<'a, Result<(), Wrong>> {
        Box::pin(load(http, version))
    }
}

/// The flags for a server on a GPU whose command has the words `given`.
/// On CPUs, vLLM refuses sleep mode, and sleeps without it.
pub(super) fn gpu_flags(needs: &Needs, given: &[&str]) -> Vec<(&'static str, String)> {
    let mut flags = Vec::from_iter(needs.colocated.then(|| ("--enable-sleep-mode", String::new())));
    // A flag would override what the user's file says.
    if given.contains(&"--config") {
        return flags;
    }
    // By default vLLM takes all that is free when it starts, but what the idle learner keeps grows later.
    let sized = given.contains(&"--device-memory-utilization") || given.contains(&"--kv-cache-memory-bytes");
    flags.extend((needs.colocated && !sized).then(|| ("--gpu-memory-utilization", SERVER_SHARE.to_string())));
    let [usual, most] = SEQUENCES;
    flags.extend((needs.sequences > usual).then(|| ("--max-num-seqs", needs.sequences.min(most).to_string())));
    flags
}

/// Frees the server's GPU memory. Its weights move to host memory, or are dropped if `discard` is set.
pub(super) async fn sleep(http: &Http, discard: bool) -> Result<(), Wrong> {
    // Without sleep mode, vLLM would report success and free nothing.
    let info = http.get("/server_info?config_format=json", SHORT).await.unwrap_or_default();
    let config = &info["vllm_config"];
    if config["model_config"]["enable_sleep_mode"] == false && config["device_config"]["device"] != "cpu" {
        return Err(Wrong::Server("it cannot free its GPU memory: start it with --enable-sleep-mode".into()));
    }
    post(http, if discard { "/sleep?level=2" } else { "/sleep?level=1" }, json!({}), LONG, DEV).await.map(drop)
}

/// Waking a server that is awake changes nothing.
pub(super) async fn wake(http: &Http) -> Result<(), Wrong> {
    post(http, "/wake_up", json!({}), LONG, DEV).await.map(drop).map_err(Wrong::midway)
}

async fn load(http: &Http, Version { label, before, midway, source, .. }: &Version) -> Result<(), Wrong> {
    // Running responses are suspended (`keep`) or finished first (`wait`).
    post(http, if *midway { "/pause?mode=keep" } else { "/pause?mode=wait" }, json!({}), LONG, DEV).await?;
    match source {
        Source::Adapters(copy) => {
            if let Err(wrong) = Vllm.spec().load_adapter(http, label, copy).await {
                // The base model is intact, so resume.
                post(http, "/resume", json!({}), SHORT, DEV).await?;
                return Err(wrong);
            }
            if let Some(before) = before {
                Vllm.spec().unload_adapter(http, before).await;
            }
        }
        Source::Model(copy) => {
            let body = json!({"method": "reload_weights", "kwargs": {"weights_path": copy.dir().to_string_lossy()}});
            post(http, "/collective_rpc", body, LONG, DEV).await.map_err(Wrong::midway)?;
        }
        #[cfg(feature = "nccl")]
        Source::Nccl(transfer) => transfer.to(http).await?,
    }
    // Suspended requests must be prefilled again, or their stale cache entries would serve new prompts.
    post(http, "/reset_prefix_cache?reset_running_requests=true", json!({}), SHORT, DEV).await?;
    post(http, "/update_weight_version", json!({"new_version": label}), SHORT, DEV).await?;
    post(http, "/resume", json!({}), SHORT, DEV).await.map(drop)
}
