use super::dedup_results;
use crate::snapshot::frozen;
use quorum_core::config::{RunConfig, load};
use quorum_core::health::{Point, Probe, Sentinel, assess};
use quorum_core::probe::{Sampled, forecast};
use quorum_core::seed::Stream;
use quorum_core::vote::{VoteRecord, VoteRule, vote};
use serde_json::{Value, json};
use std::fmt::Write;

/// The metrics of one step of a healthy run.
fn start() -> Value {
    serde_json::from_str(include_str!("../../../src/health/working.json")).unwrap()
}

/// `steps` steps in which `key` moves from its healthy value to `end`, with some noise.
fn run(steps: usize, key: &str, end: f64, noise: f64) -> Vec<Point> {
    let mut stream = Stream::named("frozen verdicts", &[steps as u64]);
    let at = |i: usize| {
        let mut point = start();
        let from = point[key].as_f64().unwrap_or(0.0);
        let t = (i + 1) as f64 / steps as f64;
        point[key] = json!(from + t * (end - from) + noise * (stream.uniform(i as u64) - 0.5) * end.abs());
        Point::from_metrics(&point)
    };
    (0..steps).map(at).collect()
}

fn configs() -> Vec<(&'static str, RunConfig)> {
    let of = |set: &[&str]| {
        let all = ["model.path=M", "data.train=D"].iter().chain(set).map(|s| (*s).to_owned()).collect::<Vec<_>>();
        load(None, &all).unwrap()
    };
    vec![
        ("method", of(&[])),
        ("distillation", of(&["objective.kind=distillation", "view.count=2"])),
        ("judge", of(&["rollout.reward=judge"])),
        ("imitation", of(&["objective.kind=imitation", "teacher.samples=8"])),
    ]
}

#[test]
fn verdicts_stay() {
    let mut found = String::new();
    let keys: Vec<String> = start().as_object().unwrap().keys().cloned().collect();
    for (name, config) in configs() {
        for key in &keys {
            for end in [0.0, 0.02, 0.3, 0.55, 0.9, 1.0, 3.5, 12.0, 64.0, 128.0] {
                for steps in [1, 6, 40] {
                    let points = run(steps, key, end, 0.1);
                    let health = assess(&points, &[], &config);
                    let rules: Vec<String> = health
                        .reasons
                        .iter()
                        .map(|r| format!("{} {}: {} {:?}", r.level.word(), r.rule, r.text, r.keys))
                        .collect();
                    writeln!(found, "{name}, {key} to {end} in {steps}: {} | {}", health.line, rules.join(" | "))
                        .unwrap();
                }
            }
        }
    }
    // Most cases give the same result as the previous one.
    let mut found = dedup_results(&found);
    for (greedy, mean) in [(0.8, 0.8), (0.79, 0.79), (0.77, 0.8), (0.8, 0.74), (0.4, 0.4), (0.0, 0.0), (0.9, 0.9)] {
        let probe = |greedy, mean| Probe { version: 0, n: 2000.0, greedy, mean };
        let health = assess(&run(30, "kl", 0.01, 0.0), &[probe(0.8, 0.8), probe(greedy, mean)], &RunConfig::default());
        writeln!(found, "accuracy {greedy} {mean}: {} {:?}", health.line, health.reasons).unwrap();
    }
    frozen("verdicts", &found);
}

#[test]
fn forecasts_stay() {
    let rule = VoteRule::default();
    let mut found = String::new();
    for (name, config) in configs() {
        // (majority votes out of eight, groups out of ten that share one majority answer).
        for (votes, alike) in
            [(8, 0), (8, 6), (7, 0), (7, 4), (7, 6), (7, 9), (6, 6), (5, 0), (4, 5), (2, 0), (1, 0), (0, 0)]
        {
            for n in [6, 12, 40] {
                let answers = |i: usize, grey: usize| -> VoteRecord {
                    let majority = if i % 10 < alike { "7".to_owned() } else { (100 + i + grey).to_string() };
                    // Some agree more than others.
                    let most = (votes + i % 3).clamp(votes, 8).min(if votes == 8 { 8 } else { votes + 1 });
                    let of = |j: usize| {
                        if j < most {
                            Some(majority.clone())
                        } else {
                            j.is_multiple_of(2).then(|| format!("{}", 9000 + 10 * i + j))
                        }
                    };
                    vote(&(0..8).map(of).collect::<Vec<_>>(), &rule)
                };
                let seen: Vec<VoteRecord> = (0..n).map(|i| answers(i, 0)).collect();
                let blind: Vec<VoteRecord> = (0..n).map(|i| answers(i, usize::from(i % 5 == 0))).collect();
                let groups: Vec<Sampled> = seen
                    .iter()
                    .zip(&blind)
                    .map(|(vote, blind)| {
                        let teaches = vote.clusters.first().is_some_and(|c| c.samples.len() < 8);
                        Sampled { vote, teaches, blind: (n > 6).then_some(blind), right: None }
                    })
                    .collect();
                let mut step = start();
                step["truncated_ratio"] = json!(votes as f64 / 40.0);
                let prediction = forecast(&Point::from_metrics(&step), &groups, &config);
                writeln!(
                    found,
                    "{name}, {votes} of 8, {alike} in 10 alike, {n} groups: {}",
                    serde_json::to_string(&prediction).unwrap()
                )
                .unwrap();
            }
        }
    }
    frozen("forecasts", &found);
}

#[test]
fn what_a_sentinel_sees_stays() {
    let mut found = String::new();
    for (key, end) in [
        ("agreement_mean", 0.3),
        ("answered_ratio", 0.2),
        ("common_answer_ratio", 0.95),
        ("response_length_mean", 2.0),
        ("kl", 30.0),
        ("truncated_ratio", 0.9),
        ("entropy", 6.0),
        ("vote_entropy_mean", 2.0),
    ] {
        for steps in [25, 80] {
            let mut points = run(steps / 2, "kl", 0.01, 0.2);
            points.extend(run(steps, key, end, 0.15));
            let mut sentinel = Sentinel::default();
            let states: Vec<String> = points
                .iter()
                .map(|point| {
                    sentinel.add(*point, &[], &RunConfig::default());
                    let bad =
                        sentinel.bad().map_or_else(|| "–".to_owned(), |(n, reason)| format!("{n} {}", reason.rule));
                    format!("{} {bad}", sentinel.sound())
                })
                .collect();
            writeln!(found, "{key} to {end} in {steps}: {}", states.join(", ")).unwrap();
        }
    }
    frozen("sentinel", &found);
}
