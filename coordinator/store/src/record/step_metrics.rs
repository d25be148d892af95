//! Step metrics. A pure function of the groups in prompt order, so they do not depend on workers or timing.
//!
//! Response metrics cover all responses, including dropped groups. The learner's metrics cover only trained tokens.
//! A metric without data in a step is NaN here and null in the file, never 0.
//!
//! In `metrics.jsonl`, a metric is null where a step has no value. Response statistics include dropped groups, while
//! `entropy`, `kl` and `loss` cover only trained tokens. `drift_lost_ratio` is in the step that follows a check for
//! drift. With a schema, `agreement_by_field/NAME` is the agreement on one field, `absent_by_field/NAME` its share of
//! null, `alike_by_field/NAME` the share of the pairs of images with the same value, and `valid_ratio` that of valid
//! objects. In SFT, `held_out_loss` is measured after its step, and the first step also has `held_out_loss_before`.
//! In `timing.jsonl`, `wait_seconds`, `sample_seconds` and `train_seconds` add up to `step_seconds`.

use quorum_core::config::RunConfig;
use quorum_core::group::Group;
use quorum_core::vote::Outcome;
use quorum_votes::reward_program::REWARD_BY_PART;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Names of the numbers in metrics.jsonl, the learner's among them; no run has all of them.
pub const METRICS: [&str; 53] = [
    "agreement_mean",
    "answered_ratio",
    "blank_questions_ratio",
    "blind_agreement_ratio",
    "clip_high",
    "clip_low",
    "common_answer_ratio",
    "distinct_answers_mean",
    "distinct_majorities",
    "drift_lost_ratio",
    "entropy",
    "entropy_sampled",
    "grad_clipped",
    "grad_norm",
    "groups_dropped",
    "groups_gated",
    "groups_mismatched",
    "groups_quarantined",
    "groups_refilled",
    "groups_used",
    "groups_zero_variance",
    "held_out_loss",
    "held_out_loss_before",
    "held_out_rows",
    "kl",
    "kl_loss",
    "learning_rate",
    "loss",
    "mismatch_nats",
    "mismatch_nats_mean",
    "mismatch_nats_p99",
    "mismatch_kl",
    "nonfinite",
    "policy_loss",
    "pseudo_label_accuracy",
    "ratio_max",
    "ratio_mean",
    "response_accuracy",
    "response_length_mean",
    "reward_mean",
    "reward_std",
    "rewards_lowered",
    "rollback_to",
    "samples",
    "tokens",
    "truncated_ratio",
    "vote_entropy_mean",
    "votes_above_band",
    "votes_below_threshold",
    "votes_no_majority",
    "votes_tie",
    "votes_used",
    "votes_zero_variance",
];
/// Names of the numbers in timing.jsonl, likewise.
pub const TIMINGS: [&str; 16] = [
    "all_reduce_seconds",
    "checkpoint_seconds",
    "encode_seconds",
    "forward_backward_seconds",
    "learner_seconds",
    "learner_tokens_per_second",
    "logprob_seconds",
    "optimizer_seconds",
    "publish_seconds",
    "run_seconds",
    "sample_seconds",
    "step_seconds",
    "tokens_per_second",
    "train_seconds",
    "wait_batch_seconds",
    "wait_seconds",
];

/// With a schema, metrics.jsonl has the mean agreement on each field as `agreement_by_field/NAME`.
pub const AGREEMENT_BY_FIELD: &str = "agreement_by_field";

/// The prefixes of the metrics whose names depend on the run.
pub const FAMILIES: [&str; 2] = [AGREEMENT_BY_FIELD, REWARD_BY_PART];

/// The field whose agreement a metric is.
pub fn field_of(metric: &str) -> Option<&str> {
    metric.strip_prefix(AGREEMENT_BY_FIELD)?.strip_prefix('/')
}

/// Where the responses of a step are from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Responses {
    /// Rollouts of the policy that learns from them.
    Rollouts,
    /// A teacher: they have votes, but their log-probs are not the policy's.
    Teacher,
    /// The data set: they have no votes.
    Data,
}

impl Responses {
    pub fn from_config(config: &RunConfig) -> Self {
        let kind = config.objective.kind;
        match (kind.samples(), kind.needs_responses()) {
            (true, _) => Self::Rollouts,
            (false, true) => Self::Data,
            (false, false) => Self::Teacher,
        }
    }
}

/// The mean, or NaN if `n` is 0.
fn mean(sum: f64, n: f64) -> f64 {
    if n == 0.0 { f64::NAN } else { sum / n }
}

/// A step's deterministic metrics for metrics.jsonl. Empty groups count only towards `groups_quarantined`.
pub fn measure_groups(groups: &[Group], from: Responses) -> BTreeMap<String, f64> {
    let full: Vec<&Group> = groups.iter().filter(|g| !g.completions.is_empty()).collect();
    let sum = |f: &dyn Fn(&Group) -> f64| full.iter().map(|g| f(g)).sum::<f64>();
    let responses = sum(&|g| g.completions.len() as f64);
    let tokens = sum(&|g| g.count_tokens() as f64);
    let mut m = BTreeMap::new();
    let mut put = |name: &str, value: f64| {
        m.insert(name.to_owned(), value);
    };
    let reward_mean = mean(sum(&|g| g.rewards.iter().map(|r| f64::from(*r)).sum()), responses);
    put("reward_mean", reward_mean);
    let squared_deviations = sum(&|g| g.rewards.iter().map(|r| (f64::from(*r) - reward_mean).powi(2)).sum());
    put("reward_std", mean(squared_deviations, responses).sqrt());
    put("response_length_mean", mean(tokens, responses));
    let truncated = sum(&|g| f64::from(g.count_truncated()));
    put("truncated_ratio", mean(truncated, responses));
    if from == Responses::Rollouts {
        // The mean of −log π over samples of π: an estimate of the entropy that needs no forward pass and leaves no
        // group out.
        let surprise = |g: &Group| g.completions.iter().flat_map(|c| &c.logprobs).map(|l| -f64::from(*l)).sum();
        put("entropy_sampled", mean(sum(&surprise), tokens));
        super::field_metrics::measure_fields(&full, &mut put);
    }
    if from != Responses::Data {
        votes(&full, &mut put);
    }
    put("groups_quarantined", (groups.len() - full.len()) as f64);
    put("samples", responses);
    m
}

fn votes(full: &[&Group], put: &mut dyn FnMut(&str, f64)) {
    let n = full.len() as f64;
    let sum = |f: &dyn Fn(&Group) -> f64| full.iter().map(|g| f(g)).sum::<f64>();
    // A group without an answer has no distribution of answers.
    let voting = full.iter().filter(|g| g.vote.answered > 0).count() as f64;
    put("agreement_mean", mean(sum(&|g| f64::from(g.vote.agreement)), n));
    for name in BTreeSet::from_iter(full.iter().flat_map(|g| g.vote.fields.keys())) {
        let agreement = |g: &Group| g.vote.fields.get(name).map_or(0.0, |vote| f64::from(vote.agreement));
        put(&format!("{AGREEMENT_BY_FIELD}/{name}"), mean(sum(&agreement), n));
    }
    put("vote_entropy_mean", mean(sum(&|g| f64::from(g.vote.entropy_nats)), voting));
    put("distinct_answers_mean", mean(sum(&|g| f64::from(g.vote.distinct)), n));
    put("answered_ratio", mean(sum(&|g| f64::from(g.vote.answered)), sum(&|g| f64::from(g.vote.pool()))));
    put("common_answer_ratio", if voting > 0.0 { common_answer(full) } else { f64::NAN });
    let leaders: BTreeSet<&str> = full.iter().filter_map(|g| g.vote.leader()).collect();
    put("distinct_majorities", if voting > 0.0 { leaders.len() as f64 } else { f64::NAN });
    for outcome in Outcome::ALL {
        put(&format!("votes_{}", outcome.label()), full.iter().filter(|g| g.vote.outcome == outcome).count() as f64);
    }
}

/// Fraction of groups whose top answer is the step's most common one. Near 1, all prompts get the same answer.
fn common_answer(groups: &[&Group]) -> f64 {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for group in groups {
        if let Some(first) = group.vote.clusters.first() {
            *counts.entry(first.key.as_str()).or_default() += 1;
        }
    }
    mean(counts.values().copied().max().unwrap_or(0) as f64, groups.len() as f64)
}

/// One line of metrics.jsonl, with sorted keys and the 0-based `step` written 1-based. The coordinator's metrics
/// override the learner's. `blank` counts the step's prompts that have no question text.
pub fn line(
    step: u64,
    version: u64,
    digest: &str,
    groups: &[Group],
    from: Responses,
    blank: usize,
    learner: &HashMap<String, f64>,
) -> String {
    let mut metrics: BTreeMap<String, f64> = learner.iter().map(|(k, v)| (k.clone(), *v)).collect();
    metrics.extend(measure_groups(groups, from));
    metrics.insert("blank_questions_ratio".into(), mean(blank as f64, groups.len() as f64));
    let mut object = serde_json::Map::new();
    object.insert("step".into(), (step + 1).into());
    object.insert("version".into(), version.into());
    object.insert("weights_sha256".into(), digest.into());
    object.extend(metrics.into_iter().map(|(name, value)| (name, number(value))));
    serde_json::Value::Object(object).to_string()
}

/// JSON has no NaN or infinity, so those become null.
fn number(value: f64) -> serde_json::Value {
    serde_json::Number::from_f64(value).map_or(serde_json::Value::Null, Into::into)
}

/// Splits a step's time at its first lease and at its last durable group, ending at its commit.
/// The parts are in seconds and sum to `step_seconds`.
pub fn parts_of_step(
    began: f64,
    leased: Option<f64>,
    sampled: Option<f64>,
    committed: f64,
) -> [(&'static str, f64); 3] {
    let sampled = sampled.unwrap_or(began).clamp(began, committed);
    let leased = leased.unwrap_or(began).clamp(began, sampled);
    [("wait_seconds", leased - began), ("sample_seconds", sampled - leased), ("train_seconds", committed - sampled)]
}

/// One line of timing.jsonl, with the 0-based `step` written 1-based.
pub fn timing_line(step: u64, timings: &HashMap<String, f64>, own: &[(&str, f64)]) -> String {
    let mut all: BTreeMap<&str, f64> = timings.iter().map(|(k, v)| (k.as_str(), *v)).collect();
    all.extend(own.iter().copied());
    let mut object = serde_json::Map::new();
    object.insert("step".into(), (step + 1).into());
    object.extend(all.into_iter().map(|(k, v)| (k.to_owned(), number(v))));
    serde_json::Value::Object(object).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::types::{Completion, Finish};
    use quorum_core::vote::{VoteRule, vote};
    use serde_json::Value;

    /// A response of `tokens` tokens, each with this log-prob.
    fn response(text: &str, tokens: usize, logprob: f32, finish: Finish) -> Completion {
        Completion {
            sample: 0,
            view: 0,
            tokens: vec![1; tokens],
            logprobs: vec![logprob; tokens],
            finish,
            text: text.into(),
            judged: None,
            spans: Vec::new(),
            masked: Vec::new(),
        }
    }

    fn group(index: u32, responses: &[Completion]) -> Group {
        let rule = VoteRule::default();
        let answers: Vec<_> = responses.iter().map(|r| quorum_core::answer::extract(&r.text, &rule.extract)).collect();
        let numbered = (0..).zip(responses).map(|(sample, response)| Completion { sample, ..response.clone() });
        Group {
            step: 0,
            slot: index,
            prompt: u64::from(index),
            version: 0,
            completions: numbered.collect(),
            vote: vote(&answers, &rule),
            rewards: vec![0.0; responses.len()],
        }
    }

    fn read(groups: &[Group], learner: &[(&str, f64)]) -> Value {
        let learner = learner.iter().map(|(k, v)| ((*k).to_owned(), *v)).collect();
        serde_json::from_str(&line(0, 1, "d", groups, Responses::Rollouts, 1, &learner)).unwrap()
    }

    #[test]
    fn responses_of_dropped_groups_count() {
        // The first group is trained on; the second has no answer, every response of it cut off.
        let used = group(
            0,
            &[
                response(r"\boxed{1}", 2, -0.5, Finish::Stop),
                response(r"\boxed{1}", 2, -0.5, Finish::Stop),
                response(r"\boxed{2}", 4, -0.25, Finish::Stop),
            ],
        );
        let dropped = group(
            1,
            &[
                response("no", 8, -1.0, Finish::Length),
                response("nor", 8, -1.0, Finish::Length),
                response("neither", 8, -1.0, Finish::Length),
            ],
        );
        let line = read(&[used, dropped], &[("entropy", 0.4), ("response_length_mean", 2.0), ("truncated_ratio", 0.0)]);
        let of = |key: &str| line[key].as_f64().unwrap();
        assert_eq!((of("response_length_mean"), of("truncated_ratio")), (32.0 / 6.0, 0.5));
        assert_eq!(of("entropy_sampled"), (4.0 * 0.5 + 4.0 * 0.25 + 24.0) / 32.0);
        assert_eq!((of("entropy"), of("answered_ratio"), of("votes_no_majority")), (0.4, 0.5, 1.0));
        // Only one group has a distribution of answers.
        let entropy = -(2.0f64 / 3.0 * (2.0f64 / 3.0).ln() + (1.0f64 / 3.0) * (1.0f64 / 3.0).ln());
        assert!((of("vote_entropy_mean") - entropy).abs() < 1e-6);
        assert_eq!((of("common_answer_ratio"), of("blank_questions_ratio")), (0.5, 0.5));
        assert_eq!(of("distinct_majorities"), 1.0);
    }

    #[test]
    fn what_a_step_has_nothing_of_is_null() {
        let silent = group(0, &[response("no", 3, -1.0, Finish::Stop), response("nor", 3, -1.0, Finish::Stop)]);
        let line =
            read(&[silent], &[("entropy", f64::NAN), ("kl", f64::NAN), ("loss", f64::INFINITY), ("tokens", 0.0)]);
        for key in ["entropy", "kl", "loss", "vote_entropy_mean", "common_answer_ratio"] {
            assert_eq!(line.get(key), Some(&Value::Null), "{key}");
        }
        assert_eq!((line["agreement_mean"].as_f64(), line["answered_ratio"].as_f64()), (Some(0.0), Some(0.0)));
        assert_eq!((line["response_length_mean"].as_f64(), line["tokens"].as_f64()), (Some(3.0), Some(0.0)));
        // Every prompt was quarantined.
        let line = read(&[group(0, &[])], &[]);
        for key in [
            "reward_mean",
            "agreement_mean",
            "answered_ratio",
            "response_length_mean",
            "truncated_ratio",
            "entropy_sampled",
        ] {
            assert_eq!(line.get(key), Some(&Value::Null), "{key}");
        }
        assert_eq!((line["groups_quarantined"].as_f64(), line["samples"].as_f64()), (Some(1.0), Some(0.0)));
    }

    #[test]
    fn parts_of_a_step_add_up() {
        for (leased, sampled) in [(Some(12.0), Some(15.5)), (None, None), (Some(30.0), Some(1.0)), (None, Some(15.0))] {
            let parts = parts_of_step(10.0, leased, sampled, 17.0).map(|(_, seconds)| seconds);
            assert!(parts.iter().all(|s| *s >= 0.0), "{parts:?}");
            assert!((parts.iter().sum::<f64>() - 7.0).abs() < 1e-12, "{parts:?}");
        }
        assert_eq!(parts_of_step(10.0, Some(12.0), Some(15.5), 17.0).map(|(_, s)| s), [2.0, 3.5, 1.5]);
    }

    #[test]
    fn what_coordinator_and_page_name_is_listed() {
        let own = measure_groups(&[], Responses::Rollouts);
        let script = include_str!("../../../web/charts.js");
        let page = script.split_once("Q.keys = [").and_then(|(_, rest)| rest.split_once("];")).unwrap().0;
        let page: Vec<&str> = page.split(',').map(|name| name.trim().trim_matches('\'')).collect();
        assert!(page.len() > 10, "{page:?}");
        for name in own.keys().map(String::as_str).chain(page) {
            assert!(METRICS.contains(&name) || TIMINGS.contains(&name) || FAMILIES.contains(&name), "{name}");
        }
        for name in parts_of_step(0.0, None, None, 0.0).map(|(name, _)| name) {
            assert!(TIMINGS.contains(&name), "{name}");
        }
    }
}
