//! Sample-only and adapter runs on a server that holds other weights than the run's model.

use super::*;
use quorum_core::digest::f32_to_le;
use quorum_model::Partition;

/// Answers one lease of a run whose frozen weights are `weights(0)`. Without adapter `targets` the run is sample-only.
async fn answer(stub: &Stub, targets: &[&str]) -> Result<v1::GroupMsg, WorkerError> {
    let (fake, running) = coordinator(1, [0]).await;
    {
        let model = checkpoint();
        let mut inside = fake.inside();
        inside.frozen = f32_to_le(&weights(0));
        inside.sample_only = targets.is_empty();
        inside.complete = true;
        inside.weights.clear();
        if !targets.is_empty() {
            inside.config.train.lora.rank = 2;
            inside.config.train.lora.targets = targets.iter().map(|&name| name.into()).collect();
            let parts = Partition::from_config(&model.config, &model.layout, &inside.config.train).unwrap();
            inside.weights.insert(0, vec![0.5; parts.trainable.total()]);
        }
    }
    run(options(&running, &["--engine", stub.kind.name(), "--engine-url", &stub.serve().await]), Stop::default())
        .await?;
    Ok(fake.inside().submissions.remove(0).group.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn the_runs_model_answers_also_after_a_restart_of_the_server() {
    for (kind, targets) in [(Vllm, &[][..]), (Sglang, &[]), (Vllm, &["q_proj"]), (Sglang, &["q_proj"])] {
        let stub = Stub::new(kind, checkpoint());
        is_of_the_policy(&answer(&stub, targets).await.unwrap());
        assert_eq!(stub.inside().adapter.is_empty(), targets.is_empty());
        stub.inside().faults.push_back(Fault::Restarted);
        is_of_the_policy(&answer(&stub, targets).await.unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_server_that_cannot_load_the_model_is_refused() {
    let stub = Stub::new(Vllm, checkpoint());
    stub.inside().faults.push_back(Fault::OtherShape);
    let error = answer(&stub, &[]).await.unwrap_err().to_string();
    assert!(error.contains("size mismatch"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn sglang_gets_zero_adapters_for_the_rest_of_a_fused_projection() {
    let stub = Stub::new(Sglang, checkpoint());
    answer(&stub, &["q_proj"]).await.unwrap();
    let file = stub.inside().adapter.clone();
    let (header, data) = file[8..].split_at(u64::from_le_bytes(file[..8].try_into().unwrap()) as usize);
    let header: serde_json::Map<_, _> = serde_json::from_slice(header).unwrap();
    let first_value = |module: &str| {
        let (_, tensor) = header.iter().find(|(name, _)| name.contains(module))?;
        Some(f32::from_le_bytes(*data[tensor["data_offsets"][0].as_u64()? as usize..].first_chunk()?))
    };
    assert_eq!(["q_proj", "k_proj", "v_proj", "up_proj"].map(first_value), [Some(0.5), Some(0.0), Some(0.0), None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn vllm_on_a_cpu_must_have_started_with_the_same_tied_head() {
    let stub = Stub::new(Vllm, checkpoint());
    let model = checkpoint();
    let scratch = tempfile::tempdir().unwrap();
    let start_with = |name: &str, weights: &[f32]| {
        model.save(&scratch.path().join(name), weights, quorum_model::SaveDtype::F32).unwrap();
        stub.inside().root = Some(scratch.path().join(name).display().to_string());
    };
    start_with("same", &weights(0));
    is_of_the_policy(&answer(&stub, &[]).await.unwrap());
    start_with("other", &vec![0.5; model.layout.total()]);
    let error = answer(&stub, &[]).await.unwrap_err().to_string();
    assert!(error.contains("tied output head"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn no_adapter_outlives_its_files() {
    for kind in [Vllm, Sglang] {
        let stub = Stub::new(kind, checkpoint());
        answer(&stub, &["q_proj"]).await.unwrap();
        assert!(stub.inside().adapters.is_empty(), "{kind:?}");
        // As a killed worker leaves it.
        let name = stub.inside().loaded.pop().unwrap();
        stub.inside().adapters.insert(name, "/removed".into());
        stub.inside().adapter.clear();
        answer(&stub, &["q_proj"]).await.unwrap();
        assert!(!stub.inside().adapter.is_empty(), "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_missing_api_key_is_named() {
    let stub = Stub::new(Vllm, checkpoint());
    stub.inside().key = Some("secret".into());
    let error = answer(&stub, &["q_proj"]).await.unwrap_err().to_string();
    assert!(error.contains("QUORUM_ENGINE_KEY") && !error.contains("--enable"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_voters_weights_do_not_go_into_the_students_server() {
    let stub = Stub::new(Vllm, checkpoint());
    let (fake, running) = coordinator(1, [0]).await;
    {
        let mut inside = fake.inside();
        inside.frozen = f32_to_le(&weights(0));
        inside.sample_only = true;
        inside.other_model = true;
        inside.complete = true;
    }
    run(options(&running, &["--engine-url", &stub.serve().await]), Stop::default()).await.unwrap();
    assert!(fake.inside().submissions[0].group.is_some());
    assert!(stub.inside().loaded.is_empty());
}

/// A run that trains all but the vision encoder.
async fn start_run_with_frozen_part() -> (Fake, Running) {
    let (fake, running) = coordinator(1, [0]).await;
    support::freeze(&fake);
    fake.inside().complete = true;
    (fake, running)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_server_that_refuses_frozen_parts_is_told_how_to_take_them() {
    let stub = Stub::new(Vllm, checkpoint());
    stub.inside().faults.push_back(Fault::ReloadsDirectly);
    let (_fake, running) = start_run_with_frozen_part().await;
    let error = run(options(&running, &["--engine-url", &stub.serve().await]), Stop::default()).await.unwrap_err();
    assert!(error.to_string().contains("VLLM_RELOAD_MODE=layerwise"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_server_is_launched_to_take_frozen_parts() {
    let scratch = tempfile::tempdir().unwrap();
    let seen = scratch.path().join("mode");
    let launch = format!("echo $VLLM_RELOAD_MODE > {}", seen.display());
    let unused = format!("127.0.0.1:{}", quorum_tests::reserve_port());
    let (_fake, running) = start_run_with_frozen_part().await;
    let flags = ["--engine-url", &format!("http://{unused}"), "--engine-launch", &launch];
    run(options(&running, &flags), Stop::default()).await.unwrap_err();
    assert_eq!(std::fs::read_to_string(seen).unwrap(), "layerwise\n");
}
