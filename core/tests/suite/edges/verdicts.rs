//! Tests the health rules at their exact thresholds, and rules that suppress one another.

use crate::edges::config;
use quorum_core::health::{Level, Point, Probe, assess, rollback::Rollbacks};
use quorum_core::probe::{Sampled, forecast};
use quorum_core::vote::{VoteRule, vote};
use serde_json::{Value, json};

/// A step with only the given metrics; it has 1,000 used groups unless they override that.
fn point(metrics: &str) -> Point {
    let mut all = json!({ "votes_used": 1000 });
    for (key, value) in metrics.split_whitespace().filter_map(|f| f.split_once('=')) {
        all[key] = Value::from(value.parse::<f64>().unwrap());
    }
    Point::from_metrics(&all)
}

/// Runs, with their steps separated by `|`, and the rules that should fire.
const RUNS: &[(&str, &str)] = &[
    ("entropy=3", ""),
    ("entropy=5", "watch noise"),
    ("entropy=0.01 | entropy=0", ""),
    ("entropy=2.5 | entropy=0.25", ""),
    ("kl=1", ""),
    ("kl=10", "watch kl"),
    ("response_length_mean=30 | response_length_mean=15", ""),
    ("response_length_mean=30 | response_length_mean=10", "watch length"),
    ("answered_ratio=0.5", ""),
    ("answered_ratio=0.4 | answered_ratio=0.2", "failing missing"),
    ("answered_ratio=0.2 kl=11", "failing missing, collapsing kl"),
    ("answered_ratio=0.2 response_length_mean=9 truncated_ratio=0.8", "failing missing"),
    ("answered_ratio=0.2 votes_no_majority=4000 votes_tie=4000 groups_dropped=8000", "failing missing"),
    (
        "answered_ratio=0.2 votes_no_majority=3000 votes_tie=4000 groups_dropped=7000",
        "failing missing, failing dropped",
    ),
    ("votes_tie=3000 groups_dropped=2000 groups_quarantined=2000", ""),
    ("votes_below_threshold=8000 groups_dropped=8000", "watch dropped"),
    ("votes_below_threshold=9000 groups_dropped=9000", "failing dropped"),
    (
        "votes_below_threshold=1000 groups_dropped=1000 | votes_below_threshold=2000 groups_dropped=2000",
        "watch dropped",
    ),
    (
        "votes_below_threshold=100 groups_dropped=100 | votes_below_threshold=2000 groups_dropped=2000",
        "failing dropped",
    ),
    ("answered_ratio=1 agreement_mean=0.34 samples=3000", "failing scattered"),
    ("votes_used=24 groups_used=0", ""),
    ("votes_used=25 groups_used=0", "failing nothing_learned"),
    ("answered_ratio=0.2 groups_used=0", "failing missing"),
    ("votes_used=24 groups_used=0 | votes_used=1 groups_used=0", "failing nothing_learned"),
    ("groups_used=9 | votes_used=25 groups_used=0", "watch nothing_learned"),
    ("agreement_mean=0.8 common_answer_ratio=0.1 | agreement_mean=0.9 common_answer_ratio=0.22", ""),
    (
        "agreement_mean=0.6 common_answer_ratio=0.1 | agreement_mean=0.9 common_answer_ratio=0.22",
        "collapsing one_answer",
    ),
];

#[test]
fn a_threshold_itself_is_on_the_mild_side_and_a_cause_is_told_once() {
    for (steps, expected) in RUNS {
        let reasons = assess(&steps.split('|').map(point).collect::<Vec<_>>(), &[], &config("")).reasons;
        let rules: Vec<String> = reasons.iter().map(|r| format!("{} {}", r.level.word(), r.rule)).collect();
        assert_eq!(rules.join(", "), *expected, "{steps}");
    }
    let level = |groups| assess(&[point(&format!("votes_used={groups}")); 10], &[], &config("")).level;
    assert_eq!([4, 5].map(level), [Level::Starting, Level::Healthy]);
}

#[test]
fn of_two_equal_causes_one_key_is_named() {
    let c = config("rollout.group_size=8 vote.min_answered=0.5 vote.min_votes=4");
    let key = |votes| assess(&[point(&format!("groups_dropped=8000 {votes}"))], &[], &c).reasons[0].keys[0];
    assert_eq!(key("votes_no_majority=8000"), "vote.min_votes");
    assert_eq!(key("votes_tie=4000 votes_below_threshold=4000"), "vote.band_low");
}

#[test]
fn accuracy_must_fall_by_more_than_its_bound() {
    let health_of = |n, accuracies: &[f64]| {
        let probes: Vec<_> = accuracies.iter().map(|&greedy| Probe { version: 0, n, greedy, mean: 0.5 }).collect();
        assess(&[point(""); 10], &probes, &config(""))
    };
    assert_eq!(health_of(1e6, &[0.0]).line, "all metrics are in their usual range");
    // By one and two points, by one and two standard errors.
    let falls = [(1e6, 0.01), (1e6, 0.02), (1.0, 0.5), (4.0, 0.5)].map(|(n, from)| health_of(n, &[from, 0.0]).level);
    assert_eq!(falls, [Level::Healthy, Level::Watch, Level::Healthy, Level::Watch]);
}

#[test]
fn zeros_of_a_step_without_groups_are_no_figures() {
    let empty = point("votes_used=0 samples=0 agreement_mean=0 answered_ratio=0");
    assert_eq!([empty.samples, empty.agreement, empty.answered], [None; 3]);
    assert_eq!(point("votes_zero_variance=3 votes_above_band=2").unanimous, Some(5.0));
    assert_eq!(Rollbacks::from_points(&["rollback_to=0", "", "rollback_to=0"].map(point)).all().len(), 2);
}

#[test]
fn a_forecast_warns_beyond_a_half_and_below_a_tenth() {
    // Each string is a group with one letter per answer; groups in capitals have a reward signal.
    let findings = |set, groups: &[(&str, usize)]| {
        let group_answers = groups.iter().flat_map(|(answers, n)| std::iter::repeat_n(*answers, *n));
        let of = |s: &str| vote(&s.chars().map(|c| Some(c.to_string())).collect::<Vec<_>>(), &VoteRule::default());
        let votes: Vec<_> = group_answers.map(|s| (of(s), s.starts_with(char::is_uppercase))).collect();
        let groups: Vec<_> =
            votes.iter().map(|(vote, teaches)| Sampled { vote, teaches: *teaches, blind: None, right: None }).collect();
        let f = forecast(&point(""), &groups, &config(set));
        f.reasons.iter().map(|r| r.rule).chain(f.advice.iter().map(|a| a.key)).collect::<Vec<_>>().join(" ")
    };
    assert_eq!([9, 10].map(|n| findings("", &[("AAAB", 1), ("aaaa", n)])), ["", "few_teach"]);
    assert_eq!([4, 5].map(|n| findings("", &[("AAAAABB", 4), ("AAB", n)])), ["", "unsure"]);
    assert_eq!([4, 5].map(|n| findings("", &[("AAAAB", 4), ("CCCCB", n)])), ["", "vote.band_high"]);
    assert_eq!(findings("vote.band_high=0.8", &[("AAAAB", 9)]), "");
}
