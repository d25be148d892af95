//! Replaces the model with hashes, so that any wrong input to a sample or a step changes everything after it.

use quorum_core::group::Group;
use quorum_core::types::{Completion, Finish};
use quorum_core::{RunConfig, vote};
use quorum_proto::v1;

/// Elements of a policy version.
pub const WEIGHTS: usize = 256;
pub const VOCABULARY: usize = 256;
/// A response that has no answer.
pub const NO_ANSWER: &str = "no idea";

pub fn start_weights() -> Vec<f32> {
    vec![1.0; WEIGHTS]
}

/// The group that a lease asks for: a function of weights, prompt and seeds.
pub fn sample(weights: &[f32], lease: &v1::LeaseGrant, config: &RunConfig) -> anyhow::Result<v1::GroupMsg> {
    let digest = quorum_core::digest::params_digest(weights);
    let row = lease.prompt.as_ref().map_or(0, |p| p.row);
    let complete = |&v1::SampleSpec { sample, view: augmentation }: &v1::SampleSpec| {
        let key = (&digest, lease.seed, lease.purpose, lease.step, row, sample, augmentation);
        let bytes = *blake3::hash(format!("{key:?}").as_bytes()).as_bytes();
        let tokens = &bytes[2..3 + usize::from(bytes[0]) % 5];
        Completion {
            sample,
            view: augmentation,
            tokens: tokens.iter().map(|b| u32::from(*b)).collect(),
            logprobs: tokens.iter().map(|b| -f32::from(*b) / 100.0).collect(),
            finish: Finish::Stop,
            text: if bytes[1] < 50 { NO_ANSWER.into() } else { format!("\\boxed{{{}}}", bytes[1] % 2) },
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        }
    };
    let completions: Vec<Completion> = lease.samples.iter().map(complete).collect();
    let vote = vote::vote(&vote::answers(&completions, &config.vote, config.rollout.truncated), &config.vote);
    let step = lease.step;
    let prompt_index = lease.slot;
    let version = lease.version;
    Ok(v1::GroupMsg::try_from(&Group {
        step,
        slot: prompt_index,
        prompt: row,
        version,
        completions,
        vote,
        rewards: Vec::new(),
    })?)
}

/// The weights after a step. Most stay, so that a difference is worth sending.
pub fn train(weights: &[f32], items: &[v1::BatchItem]) -> Vec<f32> {
    let mut hash = blake3::Hasher::new();
    hash.update(&quorum_core::digest::f32_to_le(weights));
    for item in items {
        let group = item.group.as_ref().map(|g| (&g.completions, &g.rewards));
        hash.update(format!("{:?} {group:?}", item.prompt).as_bytes());
    }
    let changed = hash.finalize().as_bytes().map(f32::from);
    [&changed, &weights[changed.len()..]].concat()
}
