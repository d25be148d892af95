//! Carries another trainer's reward over. One that Quorum cannot compute is an error, unless the user names another.

use super::trainer::Trainer;
use super::translation::{Found, Translation};
use crate::config::sources::expand_home;
use std::path::Path;

const FUNCTIONS: [&str; 5] = [
    "worker.reward.reward_function",
    "worker.reward.score_function",
    "worker.reward.compute_score",
    "reward.custom_reward_function.path",
    "custom_reward_function.path",
];
const KEYWORD_ARGUMENTS: [&str; 4] = [
    "worker.reward.reward_function_kwargs",
    "worker.reward.score_function_kwargs",
    "reward.custom_reward_function.reward_kwargs",
    "custom_reward_function.reward_kwargs",
];
/// The rewards of TRL and open-r1 that only compare the answer with the label.
const ACCURACY_REWARDS: [&str; 3] = ["accuracy", "accuracy_reward", "reasoning_accuracy_reward"];

pub(super) fn convert(job: &mut Translation) {
    convert_length_penalty(job);
    if job.trainer == Trainer::MmUpt {
        return convert_majority(job);
    }
    if let Some(names) = job.find(&["reward_funcs"]) {
        return convert_trl_functions(job, &names);
    }
    match job.find(&FUNCTIONS) {
        Some(function) if function.text().contains(".py") => convert_function(job, &function),
        Some(name) if name.value == "math" => reward_labels(job, name.path, "think_and_box", "EasyR1's `math`"),
        Some(name) if name.value == "r1v" => reward_labels(job, name.path, "think_and_tags", "EasyR1's `r1v`"),
        Some(name) => refuse_reward(job, name.path, &[name.text()]),
        None if !job.has_defaults => {}
        None if job.trainer == Trainer::Verl => {
            reward_labels(job, "custom_reward_function.path", "data_source", "verl's rule for each `data_source`");
        }
        None if job.has_own_reward => {}
        None => {
            job.set("worker.reward.reward_function", "rollout.reward", "ground_truth");
            job.note(
                "the settings name no reward, so a response gets 1 if its answer is the label; give your own with \
                 --reward FILE.py:FUNCTION, or use no labels with --reward majority",
            );
        }
    }
    if let Some(kwargs) = job.find(&KEYWORD_ARGUMENTS).filter(|_| !job.has_defaults) {
        job.set(kwargs.path, "rollout.reward_kwargs", kwargs.text());
    }
}

fn reward_labels(job: &mut Translation, from: &'static str, rule: &str, name: &str) {
    job.set(from, "rollout.label_reward", rule);
    if !job.has_own_reward {
        job.set(from, "rollout.reward", "ground_truth");
        job.note(format!("the labels reward the responses by {name}, with Quorum's grader (rollout.label_reward)"));
    }
}

fn refuse_reward(job: &mut Translation, from: &'static str, names: &[String]) {
    if !job.has_own_reward {
        let names = names.join("`, `");
        job.refuse(from, &format!("Quorum lacks the code of `{names}`; give each reward as --reward FILE.py:FUNCTION"));
    }
}

fn convert_function(job: &mut Translation, function: &Found) {
    let mut spec = expand_home(&function.text());
    if let Some(name) = job.find(&["reward.custom_reward_function.name", "custom_reward_function.name"]) {
        spec = format!("{spec}:{}", name.text());
    } else if job.trainer == Trainer::EasyR1 && spec.ends_with(".py") {
        spec += ":main";
    }
    job.set(function.path, "rollout.reward", "function");
    job.set(function.path, "rollout.reward_functions", vec![spec]);
    if let Some(kwargs) = job.find(&KEYWORD_ARGUMENTS) {
        job.set(kwargs.path, "rollout.reward_kwargs", kwargs.text());
    }
}

/// TRL's script takes `package.module.function`. Any other name is one of a script's own rewards.
fn convert_trl_functions(job: &mut Translation, found: &Found) {
    let names = found.list_words();
    let weights = job.find(&["reward_weights"]).map_or_else(|| vec!["1".to_owned(); names.len()], |w| w.list_words());
    if weights.len() != names.len() {
        return job.refuse("reward_weights", "it needs one weight for each of reward_funcs");
    }
    if matches!(&names[..], [only] if ACCURACY_REWARDS.contains(&only.as_str())) {
        return reward_labels(job, found.path, "answer", &format!("`{}`", names[0]));
    }

    let mut specs = Vec::new();
    let mut missing = Vec::new();
    for (name, weight) in names.into_iter().zip(weights) {
        let (module, function) = name.rsplit_once('.').unwrap_or_default();
        let file = format!("{}.py", module.replace('.', "/"));
        if Path::new(&file).is_file() {
            specs.push(format!("{file}:{function}={weight}"));
        } else {
            missing.push(name);
        }
    }
    if !missing.is_empty() {
        return refuse_reward(job, found.path, &missing);
    }
    job.set(found.path, "rollout.reward", "function");
    job.set(found.path, "rollout.reward_functions", specs);
}

fn convert_majority(job: &mut Translation) {
    job.set("worker.reward.n", "rollout.reward", "majority");
    if let Some(function) = job.find(&["worker.reward.score_function", "worker.reward.reward_function"]) {
        job.note(format!("the reward is the majority vote; as in MM-UPT's code, {} is not called", function.path));
    }
    let voters = job.find_count(&["worker.reward.n"]);
    if let (Some((path, voters)), Some((_, group))) = (voters, job.find_count(&["worker.rollout.n"]))
        && voters != group
    {
        job.note(format!("{path} = {voters} is not used: all {group} responses to a question vote together"));
    }
}

fn convert_length_penalty(job: &mut Translation) {
    let switches = [
        "reward.reward_kwargs.overlong_buffer_cfg.enable",
        "reward_model.reward_kwargs.overlong_buffer_cfg.enable",
        "reward_model.overlong_buffer.enable",
    ];
    if job.find_switch(&switches).is_none() {
        return;
    }
    let lengths = [
        "reward.reward_kwargs.overlong_buffer_cfg.len",
        "reward_model.reward_kwargs.overlong_buffer_cfg.len",
        "reward_model.overlong_buffer.len",
    ];
    if let Some(length) = job.find(&lengths) {
        job.copy(&length, "rollout.overlong_buffer");
    }
    let factor = job.find(&[
        "reward.reward_kwargs.overlong_buffer_cfg.penalty_factor",
        "reward_model.reward_kwargs.overlong_buffer_cfg.penalty_factor",
        "reward_model.overlong_buffer.penalty_factor",
    ]);
    if let Some(factor) = factor.filter(|factor| factor.number() != Some(1.0)) {
        job.refuse_word(&factor, "a factor of 1");
    }
}
