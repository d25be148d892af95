//! The same lengths through the real engine with random weights: batch after batch, and with a new response for each
//! that ends.

use super::lengths;
use crate::measure::cpu_seconds;
use crate::speed::{LoadedModel, open, prompt};
use quorum_core::config::Precision;
use quorum_core::task::TaskKind;
use quorum_engine::{GenRequest, PolicyDist, Rollout, SampleKey, Sampling};
use serde_json::json;

/// Rows of the batch, and groups of lengths that go through it.
const BATCH_CAPACITY: usize = 16;
const GROUPS: u32 = 12;

pub fn run(name: &str) -> anyhow::Result<()> {
    let LoadedModel { config, engine, weights } = open(name, 1, Precision::F32)?;
    let prompt = prompt(&config, 32, 0);
    // Random weights know no end: a request a response, whose limit is its length.
    let request = |(sample, tokens): (u32, usize)| GenRequest {
        prompt: &prompt,
        samples: vec![SampleKey { seed: 1, purpose: TaskKind::Train, step: 0, prompt: 0, sample, view: 0 }],
        sampling: Sampling { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens: tokens as u32 },
        policy: PolicyDist::unmasked(),
    };
    let requests: Vec<_> =
        (0..).zip((0..GROUPS).flat_map(|prompt_index| lengths(0, prompt_index))).map(request).collect();
    let tokens: u32 = requests.iter().map(|r| r.sampling.max_new_tokens).sum();
    let mut decoder = engine.decoder(&weights)?;
    for continuous in [false, true] {
        let mut waiting = &requests[..];
        let mut batch = Vec::<Rollout>::new();
        let start = cpu_seconds();
        let mut steps = 0;
        while !(waiting.is_empty() && batch.is_empty()) {
            if continuous || batch.is_empty() {
                let (new, rest) = waiting.split_at(waiting.len().min(BATCH_CAPACITY - batch.len()));
                batch.extend(decoder.prefill(new, &|| false)?);
                waiting = rest;
            }
            decoder.advance(&mut batch, &|| false)?;
            batch.retain(|rollout| !rollout.is_done());
            steps += 1;
        }
        let line = json!({
            "bench": "async",
            "config": name,
            "continuous": continuous,
            "tokens_per_cpu_second": f64::from(tokens) / (cpu_seconds() - start),
            "share_of_slots": f64::from(tokens) / (steps * BATCH_CAPACITY) as f64,
        });
        println!("{line}");
    }
    Ok(())
}
