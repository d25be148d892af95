//! Compares the tokens and log-probs of whole leases with an independent Python implementation
//! (`tests/golden/make_golden.py`) of the model, policy, sampler and RNG. This shows that a lease's seed, task kind,
//! step, prompt and sampling settings all reach the sampler.

use itertools::Itertools;
use quorum_cluster::weights::PolicyVersion;
use quorum_core::config::{RunConfig, Truncated};
use quorum_engine::CpuEngine;
use quorum_model::Checkpoint;
use quorum_proto::v1;
use quorum_rollout_worker::generator::{Generated, Generator, LeasedPrompt};
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;

fn golden() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/golden/worker.json");
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

fn checkpoint() -> Arc<Checkpoint> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/llama_text");
    Arc::new(Checkpoint::open(&path).unwrap().configured(&RunConfig::default()).unwrap())
}

fn work(golden: &Value, lease: &Value, prompt_index: u32) -> LeasedPrompt {
    let kind = match lease["purpose"].as_str().unwrap() {
        "train" => v1::Purpose::Train,
        "eval_greedy" => v1::Purpose::EvalGreedy,
        "eval_sampled" => v1::Purpose::EvalSampled,
        _ => v1::Purpose::EvalCool,
    };
    let step = lease["step"].as_u64().unwrap();
    let row = lease["row"].as_u64().unwrap();
    let number = |name: &str| lease["sampling"][name].as_f64().unwrap() as f32;
    let samples = 0..lease["answers"].as_array().unwrap().len() as u32;
    let grant = v1::LeaseGrant {
        purpose: kind.into(),
        step,
        slot: prompt_index,
        version: step,
        seed: golden["seed"].as_u64().unwrap(),
        prompt: Some(v1::PromptSpec { row, text: golden["text"].as_str().unwrap().into(), ..Default::default() }),
        sampling: Some(v1::SamplingSpec {
            temperature: number("temperature"),
            top_p: number("top_p"),
            top_k: lease["sampling"]["top_k"].as_u64().unwrap() as u32,
            max_new_tokens: golden["max_new_tokens"].as_u64().unwrap() as u32,
        }),
        samples: samples.map(|sample| v1::SampleSpec { sample, view: 0 }).collect(),
        ..v1::LeaseGrant::default()
    };
    LeasedPrompt { grant, images: Vec::new() }
}

fn answers(config: RunConfig, work: &[LeasedPrompt]) -> Vec<v1::GroupMsg> {
    let checkpoint = checkpoint();
    let engine = CpuEngine::new(&checkpoint.config, checkpoint.layout.clone(), 1).unwrap();
    let weights =
        PolicyVersion { version: 0, params: checkpoint.load_weights().unwrap().into(), digest: String::new() };
    let group = |answer| match answer {
        Generated::Group(group) => group,
        other => panic!("{other:?}"),
    };
    let generator = Generator::new(checkpoint, Arc::new(config), engine);
    generator.answer(&Arc::new(weights), work, &|| false).into_iter().map(group).collect()
}

#[test]
fn every_lease_draws_what_another_implementation_draws() {
    let golden = golden();
    let leases = golden["leases"].as_array().unwrap();
    let work: Vec<LeasedPrompt> = leases.iter().enumerate().map(|(i, l)| work(&golden, l, i as u32)).collect();
    let mut kinds = Vec::new();
    for (lease, group) in leases.iter().zip_eq(answers(RunConfig::default(), &work)) {
        let what = format!("{} of step {}, row {}", lease["purpose"], lease["step"], lease["row"]);
        for (completion, expected) in group.completions.iter().zip_eq(lease["answers"].as_array().unwrap()) {
            assert_eq!(serde_json::json!(completion.tokens), expected["tokens"], "{what}");
            for (got, want) in completion.logprobs.iter().zip_eq(expected["logprobs"].as_array().unwrap()) {
                let want = want.as_f64().unwrap();
                assert!((f64::from(*got) - want).abs() < 2e-4, "{what}: log-prob {got}, Python has {want}");
            }
        }
        kinds.push(group.completions[0].tokens.clone());
    }
    assert_eq!(kinds.len(), 6);
}

#[test]
fn punished_responses_have_no_vote() {
    let golden = golden();
    let work = [work(&golden, &golden["leases"][2], 0)];
    let missing = |truncated| {
        let mut config = RunConfig::default();
        // One of the responses contains a digit.
        config.vote.extract.last_number = true;
        config.rollout.truncated = truncated;
        let group = answers(config, &work).remove(0);
        assert!(group.completions.iter().all(|c| c.finish == i32::from(v1::Finish::Length)), "all are truncated");
        let vote: Value = serde_json::from_str(&group.vote_json).unwrap();
        vote["missing"].as_u64().unwrap()
    };
    assert!(missing(Truncated::AsVoted) < 3);
    assert_eq!(missing(Truncated::Punish), 3);
}
