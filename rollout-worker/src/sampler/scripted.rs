//! Tests against scripted servers and servers that never reply.

use super::dialect::{ServerError, Source, WeightUpdate};
use super::*;
use crate::tests::{model, version};
use ServerKind::{Sglang, Vllm};
use axum::http::{StatusCode, Uri};
use quorum_core::{RunConfig, SampleKey, Sampling, TaskKind};
use quorum_model::{EncodedPrompt, Partition};
use serde_json::{Value, json};
use std::sync::Mutex;
use tokio::time::Instant;

const NOWHERE: &str = "http://127.0.0.1:1";
const GENERATE: &str = "/inference/v1/generate";

type Calls = Arc<Mutex<Vec<(String, Value)>>>;

/// Starts a server whose `route` replies with `status` and `answer(request)`.
/// Other routes give a minimal reply. As SGLang, its limit is 9 tokens.
async fn scripted(
    (kind, adapters): (ServerKind, bool),
    (route, status): (&'static str, u16),
    answer: impl Fn(&Value) -> Value + Clone + Send + Sync + 'static,
) -> (Server, Calls) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let calls = Calls::default();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let recorded = calls.clone();
    let app = axum::Router::new().fallback(move |uri: Uri, body: String| {
        let body = serde_json::from_str(&body).unwrap_or_default();
        let longest = (kind == Sglang).then_some(9);
        let minimal_reply =
            json!({"choices": [], "meta_info": {"weight_version": ""}, "data": [{"max_model_len": longest}]});
        let (status, reply) = if uri.path() == route { (status, answer(&body)) } else { (200, minimal_reply) };
        recorded.lock().unwrap().push((uri.path().into(), body));
        std::future::ready((StatusCode::from_u16(status).unwrap(), axum::Json(reply)))
    });
    tokio::spawn(async move { axum::serve(listener, app).await });
    (Server::new(kind, &url, None, adapters), calls)
}

async fn load(server: &Server, adapters: bool) -> Result<(), ServerError> {
    let root = tempfile::tempdir().unwrap();
    let copy = Copies::new(root.path()).get_or_write("v7", |_| Ok(())).unwrap();
    let source = if adapters { Source::Adapters(copy) } else { Source::Model(copy) };
    server.load(&[WeightUpdate { label: "v7".into(), before: None, fresh: true, midway: false, source }]).await
}

fn sample_request(prompt: &EncodedPrompt, max_new_tokens: u32) -> SampleRequest<'_> {
    let samples = vec![SampleKey { seed: 0, purpose: TaskKind::Train, step: 0, prompt: 0, sample: 0, view: 0 }];
    let sampling = Sampling { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens };
    let policy = PolicyDist { forbidden: vec![5], ..PolicyDist::unmasked() };
    SampleRequest { request: GenRequest { prompt, samples, sampling, policy }, images: &[] }
}

#[tokio::test]
async fn a_refusal_of_weights_says_whether_the_server_is_still_of_use() {
    for (kind, route, message, expected, names_files) in [
        ((Vllm, false), ("/collective_rpc", 500), "", "Err(NeedsRestart", true),
        ((Vllm, false), ("/collective_rpc", 300), "", "Err(Transient", false),
        ((Vllm, false), ("/resume", 500), "", "Err(Transient", true),
        ((Vllm, true), ("/v1/load_lora_adapter", 400), "has already been loaded", "Err(Unusable", true),
        ((Vllm, true), ("/v1/load_lora_adapter", 400), "rank too high", "Err(Unusable", true),
        ((Vllm, true), (GENERATE, 404), "no model v7", "Err(Transient", false),
        ((Vllm, true), (GENERATE, 404), "no route", "Err(Unusable", false),
        ((Sglang, false), ("/update_weights_from_disk", 400), "Failed to update", "Err(NeedsRestart", true),
        ((Sglang, false), ("/update_weights_from_disk", 400), "no such path", "Err(Unusable", true),
    ] {
        let (server, _) = scripted(kind, route, move |_| json!({"error": message})).await;
        let outcome = format!("{:?}", load(&server, kind.1).await);
        assert!(
            outcome.starts_with(expected) && outcome.contains("--engine-dir") == names_files,
            "{route:?}: {outcome}"
        );
        assert!(server.is_healthy().await);
    }
}

#[tokio::test]
async fn log_probs_must_move_apart_in_the_cold_unless_they_are_equal() {
    for (cold, warm, taken) in [(0.8, 0.5, true), (0.75, 0.5, false), (0.0, 0.0, true)] {
        let answer = move |request: &Value| {
            let gap = if request["sampling_params"]["temperature"] == 0.5 { cold } else { warm };
            let token = json!({"logprob": -1.0, "top_logprobs": [{"logprob": -1.0 - gap}, {"logprob": -1.0}]});
            json!({"choices": [{"index": 0, "logprobs": {"content": [token]}}]})
        };
        let (server, _) = scripted((Vllm, false), (GENERATE, 200), answer).await;
        assert_eq!(load(&server, false).await.is_ok(), taken, "{cold} and {warm}");
    }
}

#[tokio::test]
async fn what_differs_in_an_answer_is_named() {
    let prompt = EncodedPrompt { ids: vec![1, 2, 3], positions: Default::default(), next_position: 3, images: vec![] };
    for (ids, tokens, message) in [
        (&[1, 2, 4][..], 4, "token 2 of a prompt is 4 there and 3 here"),
        (&[1, 4], 4, "a prompt has 2 tokens there and 3 here"),
        (&[1, 2, 3], 4, "1 tokens came with 0 log-probs"),
        (&[1, 2, 3], 5, "start it with 10 or more"),
    ] {
        let answer =
            move |_: &Value| json!({"prompt_token_ids": ids, "output_ids": [7], "meta_info": {"weight_version": "v7"}});
        let (server, _) = scripted((Sglang, false), ("/generate", 200), answer).await;
        load(&server, false).await.unwrap();
        let allowed = super::authors::AllowedVersions { version: 7, label: "v7", later: None };
        let result = server.sample(&sample_request(&prompt, tokens), prompt.ids.clone(), allowed).await;
        let outcome = format!("{result:?}");
        assert!(outcome.contains(message), "{outcome}");
    }
}

/// Samples with the adapters of each version, on a separate thread as an engine does. Returns the error messages.
async fn drive(server: Server, program: Option<Program>, versions: u64, prompt: Option<EncodedPrompt>) -> String {
    let model = model();
    let mut config = RunConfig::default();
    let root = tempfile::tempdir().unwrap();
    config.train.lora.rank = 2;
    let parts = Partition::from_config(&model.config, &model.layout, &config.train).unwrap();
    let params = parts.fresh_adapters(0);
    let way = Way::Files(Arc::new(Copies::new(root.path())));
    let sampler: Sampler = Sampler::Served(Arc::new(Served::new(server, program, way, model, parts)));
    let (done, end) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let ask = |n| {
            sampler.generate(
                &version(n, params.clone()),
                prompt.iter().map(|p| sample_request(p, 1)).collect(),
                &|| false,
            )
        };
        done.send((0..versions).map(ask).filter_map(Result::err).map(|e| e.to_string()).collect())
    });
    end.await.unwrap()
}

#[tokio::test]
async fn adapters_replace_each_other_and_each_image_has_one_mark() {
    let (server, calls) = scripted((Sglang, true), ("", 200), Value::clone).await;
    assert_eq!(drive(server, None, 2, None).await, "");
    let describe = |(path, body): &(String, Value)| format!("{path} {}", body["lora_name"].as_str().unwrap_or("-"));
    let calls: Vec<_> =
        calls.lock().unwrap().iter().map(describe).filter(|c| c.contains("lora") || c.contains("continue")).collect();
    assert_eq!(
        calls,
        ["/continue_generation -", "/load_lora_adapter v0", "/load_lora_adapter v1", "/unload_lora_adapter v0"]
    );

    let (server, calls) = scripted((Vllm, true), ("", 200), Value::clone).await;
    let prompt = model().processor.encode_prompt(&"<image>".repeat(6), &vec![RgbImage::new(56, 56); 6]).unwrap();
    drive(server, None, 1, Some(prompt)).await;
    let request = calls.lock().unwrap().pop().unwrap().1;
    let mark = model().config.image_token_id.unwrap();
    assert_eq!(request["token_ids"].as_array().unwrap().iter().filter(|id| **id == mark).count(), 6);
    assert_eq!(request["sampling_params"]["logit_bias"], json!({"5": -100}));
}

/// The paused clock jumps to each deadline, including those of calls, hence the slack.
#[tokio::test(start_paused = true)]
async fn silence_is_borne_for_five_minutes_and_an_hour_more_from_one_that_starts() {
    let server = || Server::new(Vllm, NOWHERE, None, true);
    let began = Instant::now();
    server().wait_until_unhealthy().await;
    assert!((90..=180).contains(&began.elapsed().as_secs()), "three looks at its health");
    let starting = Program::start(Vllm, "sleep 600", 0, NOWHERE, &Needs::default()).await.unwrap();
    for (program, seconds) in [(Some(starting), 3900), (None, 300)] {
        let began = Instant::now();
        let outcome = drive(server(), program, 1, None).await;
        assert!(outcome.contains(NOWHERE) && outcome.ends_with("asked again for 300 s"), "{outcome}");
        assert!((seconds..seconds + 250).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_program_waits_for_its_port_has_a_key_of_its_own_and_can_be_ended() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let needs = Needs::default();
    let began = Instant::now();
    let url = format!("http://{}", taken.local_addr().unwrap());
    std::thread::spawn(move || taken.incoming().for_each(drop));
    assert!(Program::start(Vllm, "true", 0, &url, &needs).await.is_err());
    assert_eq!(began.elapsed().as_millis(), 30_200, "the first look after 30 s");

    let start = || Program::start(Vllm, "sleep 600", 0, NOWHERE, &needs);
    let one = start().await.unwrap();
    let other = start().await.unwrap();
    assert_eq!(one.key() == other.key(), std::env::var_os("QUORUM_ENGINE_KEY").is_some());
    assert!(one.tend().is_ok());
    one.end();
    let waited = (0..3000).map(|_| std::thread::sleep(std::time::Duration::from_millis(10)));
    assert!(waited.map(|()| one.tend()).any(|tended| tended.is_err()));
}

#[test]
fn each_copy_has_a_place_of_its_own_and_outlasts_the_making_of_another() {
    let root = tempfile::tempdir().unwrap();
    let copies = [(); 2].map(|()| Copies::new(root.path()));
    let [_first, a, b] =
        [(0, "a"), (1, "a"), (1, "b")].map(|(n, digest)| copies[n].get_or_write(digest, |_| Ok(())).unwrap());
    assert!(b.dir().to_str().unwrap().ends_with("-1/1/b"), "{}", b.dir().display());
    assert_eq!(copies[1].get_or_write("a", |_| panic!("it is there")).unwrap().dir(), a.dir());
    assert!(Copies::new("/proc".as_ref()).get_or_write("a", |_| Ok(())).is_err());
}

#[tokio::test]
async fn a_server_is_asked_for_a_limited_number_of_responses_at_once() {
    use std::sync::atomic::{AtomicUsize, Ordering};
    static RUNNING: AtomicUsize = AtomicUsize::new(0);
    static MOST: AtomicUsize = AtomicUsize::new(0);
    const RESPONSES: usize = quorum_core::footprint::SERVER_RESPONSES / 2;

    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = Server::new(Vllm, &format!("http://{}", listener.local_addr().unwrap()), None, true);
    let app = axum::Router::new().fallback(|body: String| async move {
        let request: Value = serde_json::from_str(&body).unwrap_or_default();
        if request["sampling_params"]["n"] == RESPONSES {
            MOST.fetch_max(RUNNING.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            while MOST.load(Ordering::SeqCst) < 2 {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            tokio::time::sleep(std::time::Duration::from_millis(300)).await;
            RUNNING.fetch_sub(1, Ordering::SeqCst);
        }
        axum::Json(json!({"choices": []}))
    });
    tokio::spawn(async move { axum::serve(listener, app).await });

    let model = model();
    let mut config = RunConfig::default();
    config.train.lora.rank = 2;
    let parts = Partition::from_config(&model.config, &model.layout, &config.train).unwrap();
    let weights = version(0, parts.fresh_adapters(0));
    let root = tempfile::tempdir().unwrap();
    let way = Way::Files(Arc::new(Copies::new(root.path())));
    let sampler: Sampler = Sampler::Served(Arc::new(Served::new(server, None, way, model, parts)));
    let ask = move || {
        let prompt = EncodedPrompt { ids: vec![1], positions: Default::default(), next_position: 1, images: vec![] };
        let make_group = |_| {
            let mut group = sample_request(&prompt, 1);
            group.request.samples = group.request.samples.repeat(RESPONSES);
            group
        };
        sampler.generate(&weights, (0..5).map(make_group).collect(), &|| false).is_ok()
    };
    assert!(!tokio::task::spawn_blocking(ask).await.unwrap(), "the first empty answer ends it");
    assert_eq!(MOST.load(Ordering::SeqCst), 2);
}
