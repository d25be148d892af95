//! Unit tests of what the coordinator cannot observe: batching modes, load accounting and version arrival.

use crate::arrivals::{Arrival, Arrivals};
use crate::capacity::Capacity;
use crate::engine_actor::{Batching, Task};
use crate::generator::{Generated, Generator, LeasedPrompt};
use crate::load::LOAD;
use crate::weights::WeightsKey;
use quorum_cluster::weights::{Fetched, PolicyVersion, Stream};
use quorum_core::RunConfig;
use quorum_engine::{CpuEngine, Pack};
use quorum_model::Checkpoint;
use quorum_proto::v1;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) fn model() -> Arc<Checkpoint> {
    Arc::new(Checkpoint::open(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/qwen2_5_vl").as_ref()).unwrap())
}

pub(crate) fn version(version: u64, params: Vec<f32>) -> Arc<PolicyVersion> {
    Arc::new(PolicyVersion { version, params: params.into(), digest: format!("v{version}") })
}

fn config(set: &str) -> RunConfig {
    let all: Vec<String> = format!("model.path=M data.train=D {set}").split_whitespace().map(str::to_owned).collect();
    quorum_core::config::load(None, &all).unwrap()
}

fn generator(set: &str) -> (Generator, Arc<PolicyVersion>) {
    let model = model();
    let engine = CpuEngine::new(&model.config, model.layout.clone(), 1).unwrap();
    let params = model.load_weights().unwrap();
    (Generator::new(model, Arc::new(config(set)), engine), version(0, params))
}

/// Three samples of a question without images.
fn leased(max_new_tokens: u32) -> LeasedPrompt {
    let grant = v1::LeaseGrant {
        purpose: v1::Purpose::Train.into(),
        prompt: Some(v1::PromptSpec { text: "Why?".into(), ..Default::default() }),
        sampling: Some(v1::SamplingSpec { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens }),
        samples: (0..3).map(|sample| v1::SampleSpec { sample, view: 0 }).collect(),
        ..Default::default()
    };
    LeasedPrompt { grant, images: Vec::new() }
}

#[test]
fn long_responses_are_batched_continuously_unless_they_are_read_again() {
    let sets = ["rollout.max_new_tokens=65", "rollout.max_new_tokens=64", "rollout.reward=judge"];
    assert_eq!(sets.map(|set| generator(set).0.batching()), [Batching::Continuous, Batching::Whole, Batching::Whole]);
    assert!(!generator("").0.sampler.reads_images());
}

#[test]
fn a_prompt_that_breaks_a_batch_fails_alone_and_a_cancelled_batch_is_not_tried_again() {
    let (generator, weights) = generator("");
    let answers = generator.answer(&weights, &[leased(0), leased(2)], &|| false);
    assert!(matches!(answers[..], [Generated::Failure(_), Generated::Group(_)]), "{answers:?}");
    let once = AtomicBool::new(true);
    let answers = generator.answer(&weights, &[leased(2), leased(2)], &|| once.swap(false, Ordering::Relaxed));
    assert!(matches!(answers[..], [Generated::Cancelled, Generated::Cancelled]), "{answers:?}");
}

#[test]
fn self_certainty_is_a_mean_over_tokens() {
    let (generator, weights) = generator("rollout.reward=self_certainty");
    let Generated::Group(group) = generator.answer(&weights, &[leased(2)], &|| false).remove(0) else { panic!() };
    let completion = &group.completions[0];
    let prompt = model().processor.encode_prompt("Why?", &[]).unwrap();
    let pack = Pack { prompt: &prompt, completions: vec![&completion.tokens] };
    let tokens = generator.sampler.certainty(&weights, &pack, &generator.policy(1.0)).unwrap().remove(0);
    assert_eq!(completion.judged, Some(tokens[0].midpoint(tokens[1])));
}

/// `LOAD` is process-wide, so no other test here may create tasks.
#[test]
fn a_task_waits_runs_and_is_unwanted_once_nobody_listens() {
    let (mut task, answer) = Task::new(leased(2), Capacity::new(1).take(), Default::default());
    assert_eq!((LOAD.waiting(), LOAD.running(), task.is_unwanted()), (3, 0, false));
    task.begin();
    drop(answer);
    assert_eq!((LOAD.waiting(), LOAD.running(), task.is_unwanted()), (0, 3, true));
    std::thread::sleep(Duration::from_millis(1));
    assert!(LOAD.busy() >= Duration::from_millis(1));
    drop(task);
    assert_eq!((LOAD.waiting(), LOAD.running()), (0, 0));
}

#[test]
fn a_moving_average_answers_for_the_teacher_once_it_has_moved() {
    let config = config("run.steps=9 teacher.samples=4 teacher.every=1 teacher.rate=0.5");
    let key = |(kind, version): (v1::Purpose, u64)| {
        WeightsKey::for_lease(&v1::LeaseGrant { purpose: kind.into(), version, ..Default::default() }, &config)
    };
    let keys = [(v1::Purpose::Teach, 0), (v1::Purpose::Teach, 1), (v1::Purpose::Train, 1)].map(key);
    assert!(keys == [WeightsKey::Policy(0), WeightsKey::Teacher(1), WeightsKey::Policy(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_version_that_is_coming_is_waited_for_and_taken_once() {
    let began = Instant::now();
    let state = Arc::new(tokio::sync::watch::Sender::new(Arrival::Coming(2, began + Duration::from_secs(60))));
    let arrivals = Arrivals { state: state.clone(), _follower: Box::new(()) };
    let taken = async |version| (arrivals.take(version).await.is_some(), began.elapsed().as_secs());
    assert_eq!([taken(1).await, taken(2).await], [(false, 0), (false, 70)]);
    let fetched = Fetched { weights: version(2, Vec::new()), stream: Stream::Whole(2), delivery: Default::default() };
    state.send_replace(Arrival::Here(fetched));
    assert_eq!([taken(1).await.0, taken(2).await.0, taken(2).await.0], [false, true, false]);
}
