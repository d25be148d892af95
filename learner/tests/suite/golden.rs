//! Two steps of the whole learner, from the configuration's text to the weights, against numbers made in Python
//! (`tests/golden/make_golden.py`) by another implementation of model, objective and optimiser. Every key of
//! `[objective]` and `[optim]` stands at another value than its default in some case.

use crate::learning;

use learning::{Outcome, head, learn_model};
use quorum_core::config::{self, RunConfig};
use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::vote::vote;
use quorum_model::Checkpoint;
use quorum_proto::v1;
use serde_json::Value;

const MODEL: &str = "llama_text";

fn golden() -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/golden/learner.json");
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// The configuration of a case, as a user writes it: JSON's scalars are TOML's.
fn configuration(case: &Value) -> RunConfig {
    let mut text = "[run]\nseed = 11\nsteps = 4\n[learner]\nlanes = 2\n[cluster]\nheartbeat_seconds = 0.1\n".to_owned();
    for section in ["objective", "optim", "rollout"] {
        text += &format!("[{section}]\n");
        if section == "rollout" {
            text += "prompts_per_step = 4\nreward = \"random\"\n";
        }
        for (key, value) in case[section].as_object().unwrap() {
            text += &format!("{key} = {value}\n");
        }
    }
    if case["objective"]["kind"] == "distillation" {
        let paraphrase_text = &golden()["paraphrase"];
        text += &format!("[view]\ncount = 2\n[data]\nparaphrases = [{paraphrase_text}]\n");
    }
    config::from_toml(&text, "a golden case").unwrap()
}

/// The groups of one step as the coordinator hands them over.
fn items(golden: &Value, step: u64, supervised: bool, augmentation: u32) -> Vec<v1::BatchItem> {
    let text = golden["text"].as_str().unwrap();
    let groups = golden["groups"].as_array().unwrap().iter().zip(golden["rewards"].as_array().unwrap());
    let item = |(prompt_index, (group, rewards)): (usize, (&Value, &Value))| {
        let completion = |(sample, c): (usize, &Value)| {
            let tokens: Vec<u32> = serde_json::from_value(c["tokens"].clone()).unwrap();
            let finish = if c["cut"] == true { Finish::Length } else { Finish::Stop };
            let logprobs = vec![golden["sampler"].as_f64().unwrap() as f32; tokens.len()];
            Completion { view: augmentation, tokens, logprobs, finish, ..Completion::blank(sample as u32) }
        };
        let mut completions: Vec<Completion> = group.as_array().unwrap().iter().enumerate().map(completion).collect();
        let mut rewards: Vec<f32> = serde_json::from_value(rewards.clone()).unwrap();
        if supervised {
            completions.truncate(1);
            rewards = vec![1.0];
        }
        let prompt = v1::PromptSpec { row: 40 + prompt_index as u64, text: text.to_owned(), ..Default::default() };
        let answers: Vec<_> = (0..completions.len()).map(|i| Some(i.to_string())).collect();
        let vote = vote(&answers, &Default::default());
        let group =
            Group { step, slot: prompt_index as u32, prompt: prompt.row, version: step, completions, vote, rewards };
        v1::BatchItem { prompt: Some(prompt), group: Some(v1::GroupMsg::try_from(&group).unwrap()) }
    };
    groups.enumerate().map(item).collect()
}

fn near(what: &str, got: f64, want: f64, relative: f64, absolute: f64) {
    assert!((got - want).abs() <= relative * want.abs() + absolute, "{what}: {got}, Python has {want}");
}

/// Whether its numbers are TRL's, too: `bench/peers/check_trl_losses.py` holds them within 2e-5 of it.
fn as_trl(case: &Value) -> bool {
    case["name"] == "preferences" || case["name"] == "supervised"
}

/// Compares each step's metrics, then each tensor's change over the two steps.
fn compare(case: &Value, outcome: &Outcome, model: &Checkpoint) {
    let name = case["name"].as_str().unwrap();
    outcome.result.as_ref().unwrap();
    for (step, metrics) in case["steps"].as_array().unwrap().iter().enumerate() {
        for (metric_name, want) in metrics.as_object().unwrap() {
            let got = outcome.metric(step, metric_name);
            if want.is_null() {
                assert!(got.is_nan(), "{name}, step {step}: {metric_name} is {got}, but the step has none");
                continue;
            }
            let (relative, absolute) = if metric_name == "loss" && as_trl(case) { (0.0, 8e-5) } else { (1e-3, 1e-5) };
            near(&format!("{name}, step {step}, {metric_name}"), got, want.as_f64().unwrap(), relative, absolute);
        }
    }
    let start = model.load_weights().unwrap();
    let weights = outcome.fake.inside().weights[&2].clone();
    for (tensor, want) in case["moved"].as_object().unwrap() {
        let range = model.layout.get(tensor).unwrap().range.clone();
        let change: Vec<f64> = range.map(|i| f64::from(weights[i]) - f64::from(start[i])).collect();
        let norm = change.iter().map(|c| c * c).sum::<f64>().sqrt();
        let of = |what: &str| format!("{name}, {tensor}, {what} of the change");
        let expected = want["norm"].as_f64().unwrap();
        near(&of("norm"), norm, expected, 1e-3, 1e-7);
        near(&of("sum"), change.iter().sum(), want["sum"].as_f64().unwrap(), 1e-3, 2e-3 * expected);
        let usual = expected / (change.len() as f64).sqrt();
        for (index, value) in want["places"].as_array().unwrap().iter().zip(want["values"].as_array().unwrap()) {
            let index = index.as_u64().unwrap() as usize;
            near(&of(&format!("element {index}")), change[index], value.as_f64().unwrap(), 2e-3, 5e-3 * usual);
        }
    }
}

#[test]
fn every_setting_does_what_another_implementation_says() {
    let golden = golden();
    let model =
        Checkpoint::open(&learning::support::fixture(MODEL)).unwrap().configured(&RunConfig::default()).unwrap();
    let encoded = model.processor.encode_prompt(golden["text"].as_str().unwrap(), &[]).unwrap();
    assert_eq!(serde_json::json!(encoded.ids), golden["ids"]);
    let paraphrases = [golden["paraphrase"].as_str().unwrap().to_owned()];
    let other = quorum_data::paraphrase(golden["text"].as_str().unwrap(), 1, &paraphrases);
    assert_eq!(serde_json::json!(model.processor.encode_prompt(&other, &[]).unwrap().ids), golden["paraphrased"]);
    assert_eq!(serde_json::json!(model.processor.forbidden_tokens()), golden["forbidden"]);
    let cases = golden["cases"].as_array().unwrap();
    assert_eq!(cases.len(), 13);
    for case in cases {
        let config = configuration(case);
        let supervised = case["objective"]["kind"] == "sft";
        let batches = (0..2u64).map(|step| {
            let items = items(&golden, step, supervised, u32::from(config.objective.distils()));
            (head(step, &items), items)
        });
        compare(case, &learn_model(MODEL, "cpu", &config, batches.collect()), &model);
    }
}
