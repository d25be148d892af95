//! A worker whose engine is a vLLM or SGLang server (`--engine-url`): groups, weights, and the ways in which a server
//! goes wrong.

mod doctor;
mod frozen;
#[path = "../../../../learner/tests/suite/isolated.rs"]
mod isolated;
#[path = "../../../../learner/tests/suite/nccl_fake/mod.rs"]
mod nccl_fake;
mod stub;
use crate::support;

use clap::Parser;
use quorum_core::types::Finish;
use quorum_engine::{CpuEngine, Engine, Pack, PolicyDist};
use quorum_proto::v1;
use quorum_rollout_worker::sampler::ServerKind::{self, Sglang, Vllm};
use quorum_rollout_worker::worker::{Stop, run};
use quorum_rollout_worker::{Options, WorkerError};
use std::time::Duration;
use stub::{Fault, Stub};
use support::{Fake, Running, checkpoint, config, grant, image, prompt};

const IMAGE: &str = "img_84x56.png";

/// The run's weights at version `v`, which differ from the server's initial ones.
fn weights(v: u64) -> Vec<f32> {
    checkpoint().load_weights().unwrap().into_iter().map(|w| w * (1.1 + 0.2 * v as f32)).collect()
}

/// Runs a worker on leases of versions 0 and 1, at temperature 0.7, until all are answered or it exits.
async fn answered(stub: &Stub, leases: u64) -> (Vec<v1::SubmitRequest>, Result<(), WorkerError>) {
    answered_by(&["--engine", stub.kind.name(), "--engine-url", &stub.serve().await], leases).await
}

/// Starts a fake coordinator with one lease per version given.
async fn coordinator(prompts_per_lease: u32, versions: impl IntoIterator<Item = u64>) -> (Fake, Running) {
    let model = checkpoint();
    let mut config = config();
    config.rollout.temperature = 0.7;
    config.cluster.prompts_per_lease = prompts_per_lease;
    let fake = Fake::new(config.clone(), model.side_files());
    for version in 0..2 {
        fake.inside().weights.insert(version, weights(version));
    }
    fake.blob(&image(IMAGE));
    for (id, version) in (0..).zip(versions) {
        let grant = grant(&config, id, id as u32, version, prompt(id, &image(IMAGE)));
        fake.inside().leases.push_back(grant);
    }
    let running = fake.serve().await;
    (fake, running)
}

fn options(running: &Running, engine: &[&str]) -> Options {
    let line = ["rollout-worker", "--coordinator", &running.url, "--id", "worker-a", "--log", "off"];
    Options::parse_from(line.iter().chain(&["--join-seconds", "10"]).chain(engine))
}

async fn answered_by(engine: &[&str], leases: u64) -> (Vec<v1::SubmitRequest>, Result<(), WorkerError>) {
    let (fake, running) = coordinator(1, (0..leases).map(|id| id % 2)).await;
    let stop = Stop::default();
    let mut worker = tokio::spawn(run(options(&running, engine), stop.clone()));
    let end = tokio::select! {
        () = fake.until(120, "every answer", |i| i.submissions.len() as u64 == leases) => {
            stop.drain.cancel();
            worker.await.unwrap()
        }
        end = &mut worker => end.unwrap(),
    };
    let submissions = std::mem::take(&mut fake.inside().submissions);
    (submissions, end)
}

/// Asserts that the group's log-probs match those of the run's weights.
fn is_of_the_policy(group: &v1::GroupMsg) {
    let model = checkpoint();
    let engine = CpuEngine::new(&model.config, model.layout.clone(), 1).unwrap();
    let bytes = image(IMAGE);
    let scene =
        quorum_data::Scene::new([&bytes[..]], &config(), quorum_core::TaskKind::Train, (11, group.step, group.prompt));
    let scene = scene.unwrap();
    let text = prompt(group.prompt, &bytes).text;
    let policy = PolicyDist {
        temperature: 0.7,
        forbidden: model.processor.forbidden_tokens(),
        stop: model.processor.stop_tokens().to_vec(),
    };
    assert_eq!(group.completions.len(), 4);
    for c in &group.completions {
        let encoded = model.processor.encode_prompt(&text, &scene.augmented(c.view)).unwrap();
        let pack = Pack { prompt: &encoded, completions: vec![&c.tokens] };
        let version = c.spans.first().map_or(group.version, |span| span.version);
        let scores = engine.score(&weights(version).into(), &[pack], &policy).unwrap().remove(0);
        let apart =
            scores.logprobs[0].iter().zip(&c.logprobs).map(|(a, b)| (a - b).abs()).max_by(f32::total_cmp).unwrap();
        assert!(apart < 1e-5, "sample {} of version {}: {apart} nats", c.sample, group.version);
        assert!(!c.tokens.is_empty(), "sample {} of version {}: {apart} nats", c.sample, group.version);
        let stopped = policy.stop.contains(c.tokens.last().unwrap());
        assert_eq!(c.finish == i32::from(v1::Finish::Stop), stopped, "{:?}", Finish::Stop);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn groups_are_sampled_by_the_weights_of_their_version() {
    tokio::join!(versions(Vllm), versions(Sglang));
}

async fn versions(kind: ServerKind) {
    let stub = Stub::new(kind, checkpoint());
    let (submissions, end) = answered(&stub, 3).await;
    end.unwrap();
    let mut groups: Vec<&v1::GroupMsg> = submissions.iter().map(|s| s.group.as_ref().unwrap()).collect();
    // Two batches are under way at once.
    groups.sort_by_key(|g| g.slot);
    assert_eq!(groups.iter().map(|g| g.version).collect::<Vec<_>>(), [0, 1, 0]);
    groups.iter().for_each(|group| is_of_the_policy(group));
    let tokens = |sample: usize| &groups[0].completions[sample].tokens;
    assert_ne!(tokens(0), tokens(2), "samples of one view differ");
    let loaded = stub.inside().loaded.clone();
    assert!((2..=3).contains(&loaded.len()), "each version is handed over when it is needed: {loaded:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn what_passes_is_asked_again() {
    tokio::join!(passing_faults(Vllm), passing_faults(Sglang));
}

async fn passing_faults(kind: ServerKind) {
    for fault in [Fault::Broken, Fault::Torn, Fault::NoJson, Fault::Aborted, Fault::Restarted] {
        let stub = Stub::new(kind, checkpoint());
        stub.inside().faults.push_back(fault);
        let (submissions, end) = answered(&stub, 1).await;
        end.unwrap();
        is_of_the_policy(submissions[0].group.as_ref().unwrap());
        assert_eq!(stub.inside().loaded.len(), 2, "{fault:?}: it may have lost its weights");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_server_that_cannot_serve_ends_the_worker_with_what_to_do() {
    tokio::join!(lasting_faults(Vllm), lasting_faults(Sglang));
}

async fn lasting_faults(kind: ServerKind) {
    let of = |fault| {
        let stub = Stub::new(kind, checkpoint());
        stub.inside().faults.extend([fault; 2]);
        stub
    };
    let without = |route| {
        let stub = Stub::new(kind, checkpoint());
        stub.inside().missing.push(route);
        stub
    };
    let raw = Stub::new(kind, checkpoint());
    let short = Stub::new(kind, checkpoint());
    raw.inside().raw = true;
    short.inside().longest = 20;
    let its = |vllm, sglang| if kind == Vllm { vllm } else { sglang };
    for (stub, expected) in [
        (of(Fault::OtherShape), "size mismatch"),
        (of(Fault::OtherPrompt), its("--mm-processor-kwargs", "--mm-process-config")),
        (of(Fault::FewerSamples), "1 times, 2 were asked for"),
        (of(Fault::NoLogProbs), "with 0 log-probs"),
        (of(Fault::Unlabelled), its("does not say by which weights", "its answer cannot be read")),
        (of(Fault::CutOff), "for the reason `repetition`"),
        (without(its("/inference/v1/generate", "/generate")), its("--enable-scale-out", "--api-key")),
        (without(its("/pause", "/pause_generation")), its("VLLM_SERVER_DEV_MODE=1", "--admin-api-key")),
        (raw, its("--logprobs-mode processed_logprobs", "SGLANG_RETURN_ORIGINAL_LOGPROB")),
        (short, its("--max-model-len of 20", "--context-length of 20")),
    ] {
        let ended = tokio::time::timeout(Duration::from_secs(60), answered(&stub, 1)).await;
        let (submissions, end) = ended.unwrap_or_else(|_| panic!("no end: {expected}"));
        let error = end.unwrap_err().to_string();
        assert!(
            error.contains(expected) && error.contains("engine at http://127.0.0.1") && !error.contains('\n'),
            "{error}"
        );
        assert!(submissions.is_empty(), "no prompt is to blame: {expected}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_prompt_that_is_refused_is_reported_alone() {
    tokio::join!(refused_prompt(Vllm), refused_prompt(Sglang));
}

async fn refused_prompt(kind: ServerKind) {
    let stub = Stub::new(kind, checkpoint());
    stub.inside().faults.push_back(Fault::TooLong);
    let (submissions, end) = answered(&stub, 2).await;
    end.unwrap();
    assert!(submissions[0].group.is_none(), "{}", submissions[0].failure);
    assert!(submissions[0].failure.contains("max_model_len"), "{}", submissions[0].failure);
    is_of_the_policy(submissions[1].group.as_ref().unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_server_of_the_other_kind_is_named() {
    let url = Stub::new(Sglang, checkpoint()).serve().await;
    let error = answered_by(&["--engine-url", &url], 1).await.1.unwrap_err().to_string();
    assert!(error.ends_with("give --engine sglang"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn old_versions_do_not_fill_the_disk() {
    let url = Stub::new(Vllm, checkpoint()).serve().await;
    let (fake, running) = coordinator(1, 0..8).await;
    fake.inside().weights.extend((2..8).map(|version| (version, weights(version))));
    let scratch = tempfile::tempdir().unwrap();
    let engine = ["--engine-url", &url, "--engine-dir", scratch.path().to_str().unwrap()];
    let worker = tokio::spawn(run(options(&running, &engine), Stop::default()));
    fake.until(120, "every answer", |inside| inside.submissions.len() == 8).await;

    let worker_dir = scratch.path().read_dir().unwrap().next().unwrap().unwrap().path();
    let copies = worker_dir.read_dir().unwrap().flatten().filter(|entry| entry.path().is_dir()).count();
    // Besides the cached versions, the server and the engine's thread may each still hold an earlier one.
    assert!((1..=4).contains(&copies), "{copies} of 8 versions are on disk");
    fake.inside().complete = true;
    worker.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn slow_prompts_hold_up_no_others() {
    let stub = Stub::new(Vllm, checkpoint());
    stub.inside().faults.extend([Fault::Slow; 2]);
    let (fake, running) = coordinator(4, [0; 20]).await;
    let worker = tokio::spawn(run(options(&running, &["--engine-url", &stub.serve().await]), Stop::default()));
    fake.until(120, "all but the slow ones", |i| i.submissions.len() >= 18).await;
    stub.inside().slow = false;
    fake.inside().complete = true;
    worker.await.unwrap().unwrap();
    assert_eq!((fake.inside().submissions.len(), stub.inside().loaded.len()), (20, 1));
    fake.inside().submissions.iter().for_each(|s| is_of_the_policy(s.group.as_ref().unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn with_partial_rollouts_new_weights_do_not_wait_for_a_slow_response() {
    let (stub, slow) = overtaken(None).await;
    assert_eq!(stub.inside().pauses, ["mode=wait", "mode=keep"]);
    assert_eq!((slow.version, &slow.completions[0].spans[..]), (0, &[v1::SpanMsg { start: 0, version: 1 }][..]));
    // Requests that were suspended during a failed weight update are retried.
    overtaken(Some(Fault::Unnamed)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn sglang_finishes_a_slow_response_with_its_old_weights_despite_partial_rollouts() {
    let stub = Stub::new(Sglang, checkpoint());
    let SlowRun { fake, running: _running, worker, later } = start_slow_run(&stub, &["--engine", "sglang"]).await;

    fake.inside().leases.push_back(later);
    // Time for the new weights to overtake the response, if they could.
    tokio::time::sleep(Duration::from_secs(1)).await;
    stub.inside().slow = false;
    fake.until(120, "both answers", |inside| inside.submissions.len() == 2).await;
    fake.inside().complete = true;
    worker.await.unwrap().unwrap();

    for group in fake.inside().submissions.iter().flat_map(|submission| &submission.group) {
        assert!(group.completions.iter().all(|completion| completion.spans.is_empty()));
        is_of_the_policy(group);
    }
}

/// A run with partial rollouts whose worker waits for the responses to a prompt of version 0.
struct SlowRun {
    fake: Fake,
    running: Running,
    worker: tokio::task::JoinHandle<Result<(), WorkerError>>,
    /// A lease of version 1 that the coordinator has not granted yet.
    later: v1::LeaseGrant,
}

/// Starts a worker with `flags`, and returns once `stub` holds back its responses to the first prompt.
async fn start_slow_run(stub: &Stub, flags: &[&str]) -> SlowRun {
    stub.inside().faults.extend([Fault::Slow; 2]);
    let (fake, running) = coordinator(1, [0, 1]).await;
    fake.inside().config.rollout.max_lag = 1;
    fake.inside().config.rollout.partial = true;
    fake.inside().leases.iter_mut().for_each(|lease| lease.step = lease.version + 1);
    let later = fake.inside().leases.pop_back().unwrap();
    let url = stub.serve().await;
    let flags = [flags, &["--engine-url", &url]].concat();
    let worker = tokio::spawn(run(options(&running, &flags), Stop::default()));
    fake.until(120, "both views of the first prompt", |_| stub.inside().faults.is_empty()).await;
    SlowRun { fake, running, worker, later }
}

/// Returns the group of a slow prompt that is overtaken by one of the next version.
/// `fault` hits that version's weight update.
async fn overtaken(fault: Option<Fault>) -> (Stub, v1::GroupMsg) {
    let stub = Stub::new(Vllm, checkpoint());
    let SlowRun { fake, running: _running, worker, later } = start_slow_run(&stub, &[]).await;
    stub.inside().faults.extend(fault);
    fake.inside().leases.push_back(later);
    fake.until(120, "an answer", |i| !i.submissions.is_empty()).await;
    stub.inside().slow = false;
    fake.until(120, "both answers", |i| i.submissions.len() == 2).await;
    fake.inside().complete = true;
    worker.await.unwrap().unwrap();
    let slow = fake.inside().submissions.iter().flat_map(|s| s.group.clone()).find(|group| group.slot == 0).unwrap();
    is_of_the_policy(&slow);
    (stub, slow)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn weights_travel_by_nccl() {
    if !nccl_fake::inside("served::weights_travel_by_nccl") {
        return;
    }
    let stub = Stub::new(Vllm, checkpoint());
    stub.inside().missing.push("/collective_rpc");
    let flags = ["--engine-nccl", "cuda:0", "--engine-url", &stub.serve().await];
    let (submissions, end) = answered_by(&flags, 2).await;
    end.unwrap();
    submissions.iter().for_each(|s| is_of_the_policy(s.group.as_ref().unwrap()));
    stub.inside().missing.push("/init_weight_transfer_engine");
    let error = answered_by(&flags, 1).await.1.unwrap_err().to_string();
    assert!(error.contains("--weight-transfer-config"), "{error}");
}

/// Not a test: the next test runs this as its server process.
#[tokio::test]
#[ignore = "the_worker_starts_its_server_again_and_ends_it runs it"]
async fn a_server_alone() {
    let port = std::env::var("STUB_PORT").unwrap().parse().unwrap();
    let stub = Stub::new(Sglang, checkpoint());
    stub.inside().key = Some(std::env::var("QUORUM_ENGINE_KEY").unwrap());
    // The first server process dies while handling a prompt.
    if std::fs::File::create_new(std::env::var("STUB_DIED").unwrap()).is_ok() {
        stub.inside().faults.push_back(Fault::Dies);
    }
    stub.serve_on(port).await;
    std::future::pending().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn the_worker_starts_its_server_again_and_ends_it() {
    let port = quorum_tests::reserve_port();
    let own = std::env::current_exe().unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let own = own.display();
    let died = scratch.path().join("died");
    let launch =
        format!("STUB_PORT={{port}} STUB_DIED={} {own} --exact served::a_server_alone --ignored", died.display());
    let url = format!("http://127.0.0.1:{port}");
    let (submissions, end) =
        answered_by(&["--engine", "sglang", "--engine-url", &url, "--engine-launch", &launch], 2).await;
    end.unwrap();
    assert!(died.exists());
    assert_eq!(submissions.len(), 2);
    submissions.iter().for_each(|s| is_of_the_policy(s.group.as_ref().unwrap()));
    let ended = async {
        while tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ended).await.expect("the server outlives its worker");

    let broken = ["--engine-url", &url, "--engine-launch", "sh -c 'exit 3'"];
    let error = answered_by(&broken, 1).await.1.unwrap_err().to_string();
    assert!(error.contains("ended with exit status: 3 before it answered"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn the_worker_reports_that_its_server_is_starting_until_it_answers() {
    let port = quorum_tests::reserve_port();
    let scratch = tempfile::tempdir().unwrap();
    // The server starts once this file exists, which also keeps it from dying.
    let gate = scratch.path().join("gate");
    let launch = format!(
        "sh -c 'until [ -e {gate} ]; do sleep 0.1; done; \
         STUB_PORT={{port}} STUB_DIED={gate} exec {own} --exact served::a_server_alone --ignored'",
        gate = gate.display(),
        own = std::env::current_exe().unwrap().display(),
    );
    let url = format!("http://127.0.0.1:{port}");
    let (fake, running) = coordinator(1, [0]).await;
    let stop = Stop::default();
    let flags = ["--engine", "sglang", "--engine-url", &url, "--engine-launch", &launch];
    let worker = tokio::spawn(run(options(&running, &flags), stop.clone()));

    fake.until(60, "a heartbeat that says so", |inside| inside.last_beat.starting).await;
    std::fs::write(&gate, "").unwrap();
    fake.until(120, "the answer", |inside| inside.submissions.len() == 1 && !inside.last_beat.starting).await;
    stop.drain.cancel();
    worker.await.unwrap().unwrap();
}

#[test]
fn an_address_is_one() {
    let given = |url: &str| {
        let line = ["rollout-worker", "--coordinator", "http://127.0.0.1:9", "--engine-url", url];
        Options::try_parse_from(line).map(|o| o.engine_url)
    };
    assert_eq!(given("http://a:8000/,http://b:8000").unwrap(), ["http://a:8000", "http://b:8000"]);
    for wrong in ["127.0.0.1:8000", "https://a:8000", "http://", "http://a:8000/v1"] {
        assert!(given(wrong).unwrap_err().to_string().contains("http://HOST:PORT"), "{wrong}");
    }
}
