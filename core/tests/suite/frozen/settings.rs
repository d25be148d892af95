use super::dedup_results;
use crate::snapshot::frozen;
use quorum_core::config::{RunConfig, load};
use quorum_core::metric::{ALL, buckets};
use serde_json::Value;
use std::fmt::Write;

/// Every key with its default, in the order of the file.
fn leaves(value: &Value, path: &str, out: &mut Vec<(String, Value)>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                leaves(value, &if path.is_empty() { name.clone() } else { format!("{path}.{name}") }, out);
            }
        }
        other => out.push((path.to_owned(), other.clone())),
    }
}

/// Mistaken and boundary values to try for a key with this default.
fn odd(value: &Value) -> &'static [&'static str] {
    match value {
        Value::Bool(_) => &["true", "false", "1"],
        Value::Number(_) => &["-1", "0", "1", "2", "0.5", "1.5", "100000", "1e9", "\"x\""],
        Value::String(_) => &["", "x", "../x", "{question}", "1"],
        _ => &["[]", "[\"x\"]", "[\"vision\"]", "[\"\", \"{question} {image}\"]"],
    }
}

#[test]
fn what_is_said_of_odd_settings_stays() {
    let mut keys = Vec::new();
    leaves(&serde_json::to_value(RunConfig::default()).unwrap(), "", &mut keys);
    assert!(keys.len() > 100, "{}", keys.len());
    let base = ["model.path=M", "data.train=D"].map(str::to_owned);
    // Settings that others depend on.
    let beside: [&[&str]; 6] = [
        &[],
        &["objective.kind=dpo", "rollout.reward=judge"],
        &["train.lora.rank=8", "learner.ranks=2", "learner.lanes=4"],
        &["objective.kind=imitation", "teacher.samples=8"],
        &["objective.kind=distillation", "view.count=2"],
        &["rollout.max_lag=1", "rollout.train_size=4", "optim.gradient_batches=4"],
    ];
    let mut found = String::new();
    for (key, default) in &keys {
        for value in odd(default) {
            for more in beside {
                let mut set: Vec<String> = base.to_vec();
                set.extend(more.iter().map(|s| (*s).to_owned()));
                set.push(format!("{key}={value}"));
                let result = match load(None, &set) {
                    Ok(c) => {
                        let judged_kinds = quorum_core::TaskKind::ALL.iter().filter(|p| c.judges(**p)).count();
                        let seconds = (c.lease_seconds(), c.step_seconds(), c.eval_tokens());
                        let kinds = (c.rewards_by_own_vote(), c.imitates(), c.objective.averages(), c.teacher.votes());
                        format!("taken {seconds:?} {kinds:?} {judged_kinds}")
                    }
                    Err(error) => error.to_string().replace('\n', "\\n"),
                };
                writeln!(found, "{key} = {value} {}: {result}", more.first().unwrap_or(&"")).unwrap();
            }
        }
    }
    frozen("settings", &dedup_results(&found));
}

#[test]
fn buckets_of_metrics_stay() {
    let found: String = ALL.iter().map(|m| format!("{} {:?}\n", m.name, buckets(m))).collect();
    frozen("buckets", &found);
}
