//! The learner's rare branches, what it reports, and its life as a process.

mod batches;
mod figures;
use crate::learning;
mod process;
mod starts;

use quorum_core::RunConfig;
use quorum_core::vote::{VoteRule, vote};
use quorum_learner::Options;
use quorum_proto::v1;

/// The method's settings with those in `set`, which blanks separate.
fn config(set: &str) -> RunConfig {
    let all = format!("model.path=M data.train=D optim.gradient_batches=1 cluster.heartbeat_seconds=0.05 {set}");
    quorum_core::config::load(None, &all.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).unwrap()
}

fn options(flags: &str) -> Options {
    clap::Parser::parse_from(format!("learner --coordinator http://127.0.0.1:9 {flags}").split_whitespace())
}

/// A group on a question without images, a letter an answer (`-`: none). Sample i is the tokens 20 + i and 9.
fn item(answers: &str, rewards: &[f32]) -> v1::BatchItem {
    let answers: Vec<_> = answers.chars().map(|c| (c != '-').then(|| c.to_string())).collect();
    let completion = |sample| v1::CompletionMsg {
        sample,
        tokens: vec![20 + sample, 9],
        logprobs: vec![-1.0; 2],
        finish: v1::Finish::Stop.into(),
        judged: Some(0.5),
        spans: Vec::new(),
        masked: Vec::new(),
        ..Default::default()
    };
    let group = v1::GroupMsg {
        completions: (0..answers.len() as u32).map(completion).collect(),
        rewards: rewards.into(),
        vote_json: serde_json::to_string(&vote(&answers, &VoteRule::default())).unwrap(),
        ..Default::default()
    };
    v1::BatchItem { prompt: Some(v1::PromptSpec { text: "Why?".into(), ..Default::default() }), group: Some(group) }
}

fn group(item: &mut v1::BatchItem) -> &mut v1::GroupMsg {
    item.group.as_mut().unwrap()
}

/// Steps on one group that teaches.
fn steps(steps: std::ops::Range<u64>) -> Vec<(v1::BatchHead, Vec<v1::BatchItem>)> {
    let items = [item("aab", &[1.0, 1.0, 0.0])];
    steps.map(|step| (learning::head(step, &items), learning::at(step, &items))).collect()
}
