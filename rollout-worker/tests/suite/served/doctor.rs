//! What `quorum doctor` finds out about a server that the user started.

use super::stub::Stub;
use crate::support::{checkpoint, fixture};
use clap::Parser;
use quorum_rollout_worker::Options;
use quorum_rollout_worker::sampler::{ServerKind, try_server};

async fn examine(stub: &Stub) -> Result<String, String> {
    stub.inside().root = Some(fixture("qwen2_5_vl").display().to_string());
    let url = stub.serve().await;
    // A coordinator must be named, but is not called.
    let line = ["rollout-worker", "--coordinator", &url, "--engine", stub.kind.name(), "--engine-url", &url];
    try_server(&Options::parse_from(line)).await
}

#[tokio::test]
async fn vllm_reloads_sleeps_with_its_weights_and_is_left_awake() {
    let stub = Stub::new(ServerKind::Vllm, checkpoint());
    assert_eq!(examine(&stub).await.unwrap(), "vLLM 0.36.0 sampled, reloaded, slept and woke");
    assert_eq!(stub.inside().loaded, ["doctor"]);
    assert_eq!(stub.inside().sleeps, ["level=1"]);
    assert!(!stub.inside().asleep);
}

#[tokio::test]
async fn sglang_only_reloads() {
    let stub = Stub::new(ServerKind::Sglang, checkpoint());
    assert_eq!(examine(&stub).await.unwrap(), "sampled and reloaded; only vLLM can sleep");
    assert_eq!(stub.inside().loaded, ["doctor"]);
}

#[tokio::test]
async fn a_sleeping_server_is_left_alone() {
    let stub = Stub::new(ServerKind::Vllm, checkpoint());
    stub.inside().asleep = true;
    let error = examine(&stub).await.unwrap_err();
    assert!(error.starts_with("it is asleep"), "{error}");
    assert!(stub.inside().loaded.is_empty());
    assert!(stub.inside().asleep);
}
