//! SGLang's routes, as of 1.0. Those that change weights require its admin key.

use super::dialect::{Ask, Dialect, DialectSpec, LONG, Labelled, Response, SHORT, Source, Version, Wrong, post};
use super::http::Http;
use super::program::Needs;
use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

const ADMIN: &str =
    "start it with SGLANG_ADMIN_API_KEY=KEY or --admin-api-key KEY, and the worker with QUORUM_ENGINE_KEY=KEY";

/// The fields that we use of SGLang's reply for one sample.
#[derive(Deserialize)]
struct Answer {
    output_ids: Option<Vec<u32>>,
    prompt_token_ids: Option<Vec<u32>>,
    meta_info: Meta,
}

#[derive(Deserialize)]
struct Meta {
    finish_reason: Option<Reason>,
    output_token_logprobs: Option<Vec<Token>>,
    output_top_logprobs: Option<Vec<Option<Vec<Token>>>>,
    weight_version: String,
    weight_versions: Option<Vec<Labelled>>,
}

#[derive(Deserialize)]
struct Reason {
    r#type: String,
}

/// Log-prob (none where it is not finite), id, text.
type Token = (Option<f32>, IgnoredAny, IgnoredAny);

pub(super) struct Sglang;

impl Dialect for Sglang {
    fn spec(&self) -> DialectSpec {
        DialectSpec {
            name: "sglang",
            generate: (
                "/generate",
                "if it has an --api-key, give the same as --admin-api-key and in QUORUM_ENGINE_KEY",
            ),
            adapters: ("/load_lora_adapter", "/unload_lora_adapter", ADMIN),
            length: ("--context-length", 2),
            pixels: "--mm-process-config",
            raw: "start it without SGLANG_RETURN_ORIGINAL_LOGPROB in its environment",
        }
    }

    fn flags(&self, needs: &Needs) -> Vec<(&'static str, String)> {
        let mut flags = Vec::new();
        if let Some(rank) = needs.lora_rank {
            flags.extend([
                ("--enable-lora", String::new()),
                ("--max-lora-rank", rank.to_string()),
                ("--lora-target-modules", "q_proj k_proj v_proj o_proj gate_proj up_proj down_proj".into()),
            ]);
        }
        flags.extend(needs.image_sizes().map(|sizes| (self.spec().pixels, format!("'{}'", json!({"image": sizes})))));
        flags
    }

    fn request(&self, ask: &Ask, adapters: Option<&str>) -> Value {
        // No `ignore_eos`, because SGLang would then ignore our stop tokens too.
        json!({
            "input_ids": ask.ids,
            "image_data": (!ask.images.is_empty()).then_some(&ask.images),
            "lora_path": adapters,
            "return_logprob": true,
            "top_logprobs_num": ask.likeliest,
            "return_prompt_token_ids": true,
            "sampling_params": {
                "n": ask.samples,
                "temperature": ask.sampling.temperature,
                "top_p": ask.sampling.top_p,
                "top_k": if ask.sampling.top_k == 0 { -1 } else { i64::from(ask.sampling.top_k) },
                "max_new_tokens": ask.sampling.max_new_tokens,
                "stop_token_ids": ask.policy.stop,
                "no_stop_trim": true,
                "logit_bias": ask.bias(),
            },
        })
    }

    fn responses(&self, answer: Value) -> serde_json::Result<Vec<Response>> {
        // A single sample comes without a list around it.
        let answers: Vec<Answer> =
            serde_json::from_value(if answer.is_array() { answer } else { vec![answer].into() })?;
        let logprobs = |tokens: Option<Vec<Token>>| tokens.into_iter().flatten().filter_map(|t| t.0).collect();
        let response = |Answer { output_ids, prompt_token_ids, meta_info: meta }| Response {
            prompt: prompt_token_ids.unwrap_or_default(),
            tokens: output_ids.unwrap_or_default(),
            logprobs: logprobs(meta.output_token_logprobs),
            likeliest: logprobs(meta.output_top_logprobs.and_then(|all| all.into_iter().next()?)),
            finish: meta.finish_reason.map(|reason| reason.r#type),
            versions: meta.weight_versions.unwrap_or_else(|| vec![Labelled { version: meta.weight_version, start: 0 }]),
        };
        Ok(answers.into_iter().map(response).collect())
    }

    fn goes_on(&self) -> bool {
        false
    }

    fn fused(&self) -> &'static [&'static [&'static str]] {
        &[&["q_proj", "k_proj", "v_proj"], &["gate_proj", "up_proj"]]
    }

    fn load<'a>(&self, http: &'a Http, version: &'a Version) -> BoxFuture<'a, Result<(), Wrong>> {
        Box::pin(load(http, version))
    }
}

async fn load(http: &Http, Version { label, before, fresh, source, .. }: &Version) -> Result<(), Wrong> {
    let admin = |path, body, limit| post(http, path, body, limit, ADMIN);
    if *fresh {
        // A killed worker may have left the server paused.
        // It also listens during warm-up, which a pause would interrupt.
        admin("/continue_generation", json!({}), SHORT).await?;
        http.get("/health", SHORT).await.map_err(|_| Wrong::Passing("it is not ready".into()))?;
    }
    match source {
        // SGLang's cache is keyed by adapter, so it needs no flush.
        Source::Adapters(copy) => {
            Sglang.spec().load_adapter(http, label, copy).await?;
            admin("/update_weight_version", json!({"new_version": label}), SHORT).await?;
            if let Some(before) = before {
                Sglang.spec().unload_adapter(http, before).await;
            }
            Ok(())
        }
        Source::Model(copy) => {
            admin("/pause_generation", json!({"mode": "abort"}), LONG).await?;
            let body =
                json!({"model_path": copy.dir().to_string_lossy(), "weight_version": label, "flush_cache": true});
            admin("/update_weights_from_disk", body, LONG).await.map_err(|wrong| match wrong {
                // SGLang would roll back to the previous version, whose files are gone.
                Wrong::Prompt(reason) if reason.contains("Failed to update") => Wrong::Invalid(reason),
                other => other.midway(),
            })?;
            admin("/continue_generation", json!({}), SHORT).await.map(drop)
        }
        #[cfg(feature = "nccl")]
        Source::Nccl(_) => Err(Wrong::Server(super::FILES_ONLY.into())),
    }
}
