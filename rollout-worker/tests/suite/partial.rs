//! Partial rollouts in the built-in engine: running responses continue with a later step's weights and record where
//! they switched.

use crate::support;

use quorum_cluster::weights::PolicyVersion;
use quorum_engine::{CpuEngine, Engine, Pack, PolicyDist};
use quorum_proto::v1::{self, Purpose};
use quorum_rollout_worker::capacity::Capacity;
use quorum_rollout_worker::engine_actor::{EngineHandle, Job, Task};
use quorum_rollout_worker::generator::{Generated, Generator, LeasedPrompt};
use std::sync::Arc;
use support::{checkpoint, config};

const QUESTION: &str = "Why?";

/// Versions differ only in the final norm, so they share a KV cache and a response's log-probs can be checked by
/// scoring it.
fn weights(version: u64) -> Arc<PolicyVersion> {
    let model = checkpoint();
    let mut params = model.load_weights().unwrap();
    let last = model.layout.get("model.norm.weight").unwrap();
    params[last.range.clone()].iter_mut().for_each(|w| *w *= 0.1 * (1 + version) as f32);
    Arc::new(PolicyVersion { version, params: params.into(), digest: format!("v{version}") })
}

struct LeaseTerms {
    kind: Purpose,
    step: u64,
    version: u64,
}

fn lease(kind: Purpose, step: u64, version: u64) -> LeaseTerms {
    LeaseTerms { kind, step, version }
}

/// Sends an engine these leases, all at once, and returns the answers.
async fn answered(partial: bool, leases: &[LeaseTerms]) -> Vec<Generated> {
    let model = Arc::new(checkpoint());
    let mut config = config();
    config.rollout.max_lag = 2;
    config.rollout.partial = partial;
    config.rollout.max_new_tokens = 400;
    let engine = CpuEngine::new(&model.config, model.layout.clone(), 1).unwrap();
    let handle = EngineHandle::start(Generator::new(model, Arc::new(config), engine)).unwrap();
    let job = |&LeaseTerms { kind, step, version }: &LeaseTerms| {
        let grant = v1::LeaseGrant {
            purpose: kind.into(),
            step,
            version,
            prompt: Some(v1::PromptSpec { text: QUESTION.into(), ..Default::default() }),
            sampling: Some(v1::SamplingSpec { temperature: 1.0, top_p: 1.0, top_k: 0, max_new_tokens: 400 }),
            samples: (0..64).map(|sample| v1::SampleSpec { sample, view: 0 }).collect(),
            ..Default::default()
        };
        let (task, answer) =
            Task::new(LeasedPrompt { grant, images: Vec::new() }, Capacity::new(1).take(), Default::default());
        (Job { weights: weights(version), tasks: vec![task] }, answer)
    };
    let (jobs, answers): (Vec<_>, Vec<_>) = leases.iter().map(job).unzip();
    for job in jobs {
        handle.send(job).await.unwrap();
    }
    futures::future::try_join_all(answers).await.unwrap()
}

/// Returns the distinct sequences of versions that sampled the responses, after checking every log-prob against its
/// version.
fn authors(answer: &Generated) -> Vec<Vec<u64>> {
    let Generated::Group(group) = answer else { panic!("{answer:?}") };
    let model = checkpoint();
    let engine = CpuEngine::new(&model.config, model.layout.clone(), 1).unwrap();
    let prompt = model.processor.encode_prompt(QUESTION, &[]).unwrap();
    let policy = PolicyDist { forbidden: model.processor.forbidden_tokens(), ..PolicyDist::unmasked() };
    let pack = [Pack { prompt: &prompt, completions: group.completions.iter().map(|c| &c.tokens[..]).collect() }];
    let scores =
        [0, 1].map(|version| engine.score(&weights(version).params, &pack, &policy).unwrap().remove(0).logprobs);
    let of = |(i, c): (usize, &v1::CompletionMsg)| {
        let by =
            |t: usize| c.spans.iter().rfind(|span| span.start as usize <= t).map_or(group.version, |span| span.version);
        let mut versions: Vec<u64> = (0..c.tokens.len()).map(by).collect();
        let expected: Vec<f32> = versions.iter().enumerate().map(|(t, v)| scores[*v as usize][i][t]).collect();
        assert_eq!(c.logprobs, expected, "sample {i}: {:?}", c.spans);
        versions.dedup();
        versions
    };
    let mut all: Vec<Vec<u64>> = group.completions.iter().enumerate().map(of).collect();
    all.sort();
    all.dedup();
    all
}

#[tokio::test]
async fn responses_go_on_by_newer_weights_and_older_leases_join_them() {
    let answers =
        answered(true, &[lease(Purpose::Train, 2, 0), lease(Purpose::Train, 3, 1), lease(Purpose::Train, 2, 0)]).await;
    assert!(authors(&answers[0]).contains(&vec![0, 1]));
    assert_eq!([authors(&answers[1]), authors(&answers[2])], [[[1]], [[1]]]);
}

#[tokio::test]
async fn evaluations_and_exact_runs_keep_their_weights() {
    for (partial, kind) in [(true, Purpose::EvalSampled), (false, Purpose::Train)] {
        let answers = answered(partial, &[lease(kind, 1, 0), lease(Purpose::Train, 3, 1), lease(kind, 1, 0)]).await;
        assert_eq!(answers.iter().map(authors).collect::<Vec<_>>(), [[[0]], [[1]], [[0]]]);
    }
}

#[tokio::test]
async fn a_teachers_weights_answer_no_step() {
    let answers = answered(true, &[lease(Purpose::Teach, 1, 1), lease(Purpose::Train, 2, 0)]).await;
    assert_eq!(authors(&answers[1]), [[0]]);
}

#[tokio::test]
async fn a_lease_whose_step_is_trained_already_is_given_up() {
    let answers = answered(true, &[lease(Purpose::Train, 0, 0), lease(Purpose::Train, 3, 1)]).await;
    assert_eq!((&answers[0], authors(&answers[1])), (&Generated::Cancelled, vec![vec![1]]));
}
