//! The parity checks of the example, on the fixtures of the repository.

#[path = "../../examples/parity/checks/mod.rs"]
mod checks;
use crate::common;

use quorum_engine::{Engine, Pack};

fn all_ok(name: &str, at_least: usize) {
    let report = checks::run(&common::fixture(name)).unwrap();
    let bad: Vec<&String> = report.lines.iter().filter(|l| !l.ends_with(" ok")).collect();
    assert_eq!(report.failed, 0, "{bad:#?}");
    assert!(bad.is_empty(), "{bad:#?}");
    assert!(report.lines.len() >= at_least, "only {} checks were made", report.lines.len());
}

#[test]
fn qwen2_5_vl_agrees_with_transformers() {
    all_ok("qwen2_5_vl", 120);
}

#[test]
fn qwen2_text_agrees_with_transformers() {
    all_ok("qwen2_text", 45);
}

#[test]
fn qwen3_text_agrees_with_transformers() {
    all_ok("qwen3_text", 45);
}

#[test]
fn qwen2_vl_agrees_with_transformers() {
    all_ok("qwen2_vl", 120);
}

#[test]
fn qwen3_vl_agrees_with_transformers() {
    all_ok("qwen3_vl", 125);
}

#[test]
fn smolvlm_agrees_with_transformers() {
    all_ok("smolvlm", 85);
}

#[test]
fn qwen3_5_agrees_with_transformers() {
    all_ok("qwen3_5", 100);
}

#[test]
fn internvl_agrees_with_transformers() {
    all_ok("internvl", 85);
}

#[test]
fn llama_text_agrees_with_transformers() {
    all_ok("llama_text", 45);
}

#[test]
fn llama_with_scaled_rope_and_biases_agrees_with_transformers() {
    all_ok("llama_rope", 45);
}

#[test]
fn self_certainty_is_the_divergence_from_a_uniform_choice() {
    let m = common::model_of("qwen2_text");
    let policy = m.policy();
    let allowed: Vec<u32> =
        (0..m.checkpoint.config.text.vocab_size as u32).filter(|token| !policy.forbidden.contains(token)).collect();
    assert!(!policy.forbidden.is_empty());
    // Each token of the vocabulary once, as the whole response.
    let completions = allowed.iter().map(std::slice::from_ref).collect();
    let scores = m.engine(1).score(&m.weights, &[Pack { prompt: &m.prompts[2], completions }], &policy).unwrap();
    let logprobs = scores[0].logprobs.iter().map(|l| f64::from(l[0]));
    let expected = -logprobs.sum::<f64>() / allowed.len() as f64 - (allowed.len() as f64).ln();
    assert!(expected > 0.01, "{expected}");
    for certainty in &scores[0].certainty {
        assert!((f64::from(certainty[0]) - expected).abs() < 1e-4, "{certainty:?}, not {expected}");
    }
}
