//! Tests of the health rules on synthetic series of step metrics.

use super::recorded::{DocumentedRun, documented};
use super::*;
use serde_json::{Value, json};

/// Assesses a run with the default configuration.
fn assess_default(points: &[Point], probes: &[Probe]) -> Health {
    super::assess(points, probes, &RunConfig::default())
}

/// `n` steps whose metrics change linearly from `a` to `b`.
pub(super) fn line(n: usize, a: &Value, b: &Value) -> Vec<Point> {
    let at = |i: usize| {
        let t = i as f64 / (n.max(2) - 1) as f64;
        let mut point = a.as_object().unwrap().clone();
        for (key, value) in b.as_object().unwrap() {
            if let Some(end) = value.as_f64() {
                let start = a[key].as_f64().unwrap_or(end);
                point.insert(key.clone(), json!(start + t * (end - start)));
            } else {
                point.insert(key.clone(), Value::Null);
            }
        }
        Point::from_metrics(&Value::Object(point))
    };
    (0..n).map(at).collect()
}

/// A metrics.jsonl line from a healthy run: 128 groups of 8, and a start model of middling skill.
pub(super) fn start() -> Value {
    serde_json::from_str(include_str!("working.json")).unwrap()
}

pub(super) fn with(changes: Value) -> Value {
    let mut all = start();
    all.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    all
}

/// Votes of 128 groups, of which `n` have `outcome` and the rest are used.
fn outcomes(outcome: &str, n: f64) -> Value {
    let mut v = json!({"votes_zero_variance": 0.0, "votes_below_threshold": 0.0, "votes_tie": 0.0, "votes_used": 128.0 - n, "groups_used": 128.0 - n});
    v[format!("votes_{outcome}")] = json!(n);
    v["groups_dropped"] = json!(if outcome == "zero_variance" { 0.0 } else { n });
    v
}

fn merged(a: Value, b: Value) -> Value {
    let mut a = a;
    a.as_object_mut().unwrap().extend(b.as_object().unwrap().clone());
    a
}

/// A step in which no response has an answer; metrics that the learner cannot measure are null.
pub(super) fn nothing_answered() -> Value {
    merged(
        outcomes("no_majority", 128.0),
        json!({
            "agreement_mean": 0.0, "vote_entropy_mean": null, "distinct_answers_mean": 0.0, "answered_ratio": 0.0, "common_answer_ratio": null,
            "tokens": 0.0, "entropy": null, "kl": null, "mismatch_nats": null
        }),
    )
}

/// A run (name, steps, first and last metrics) and its expected level, first rule (if any) and one of that rule's keys.
struct Scenario(&'static str, usize, Value, Value, Level, Option<&'static str>, &'static str);

impl Scenario {
    fn check(&self) {
        let Scenario(name, steps, a, b, level, rule, key) = self;
        let v = assess_default(&line(*steps, a, b), &[]);
        let first = v.reasons.first();
        assert_eq!((v.level, first.map(|r| r.rule)), (*level, *rule), "{name}: {:#?}", v.reasons);
        if let Some(first) = first {
            assert!(first.keys.contains(key), "{name}: {:?}", first.keys);
            assert_eq!(v.line, first.text);
        }
    }
}

/// A run with constant metrics, assessed after 1, 3 and 20 steps.
fn always(name: &'static str, metrics: Value, level: Level, rule: &'static str, key: &'static str) -> [Scenario; 3] {
    [1, 3, 20].map(|n| Scenario(name, n, metrics.clone(), metrics.clone(), level, Some(rule), key))
}

#[test]
fn pooled_pseudo_labels_of_one_common_class_are_not_failing() {
    let step = with(json!({"common_answer_ratio": 0.99}));
    let mut pooled = RunConfig::default();
    pooled.pool.keep = 0.7;
    let levels = [RunConfig::default(), pooled].map(|config| assess(&line(20, &step, &step), &[], &config).level);
    assert_eq!(levels, [Level::Failing, Level::Watch]);
}

#[test]
fn four_groups_with_one_answer_are_no_collapse() {
    let level = |groups: f64| {
        let votes = with(merged(outcomes("tie", 0.0), json!({"votes_used": groups, "votes_no_majority": 0.0})));
        let step = |share: f64| Point { common_answer: Some(share), ..Point::from_metrics(&votes) };
        assess_default(&[step(0.5), step(1.0)], &[]).level
    };
    assert_ne!(level(4.0), Level::Collapsing);
    assert_eq!(level(16.0), Level::Collapsing);
}

#[test]
fn a_teacher_is_told_of_as_one() {
    let set = ["model.path=m", "data.train=d", "objective.kind=imitation", "objective.beta=0", "teacher.samples=16"];
    let imitating = crate::config::load(None, &set.map(str::to_owned)).unwrap();
    let unanimous = with(merged(outcomes("zero_variance", 127.0), json!({"agreement_mean": 0.99})));
    let points = line(40, &unanimous, &unanimous);
    assert!(assess_default(&points, &[]).reasons.iter().any(|r| r.rule == "unanimous"));
    let health = super::assess(&points, &[], &imitating);
    assert!(health.level == Level::Healthy, "{health:?}");
    assert!(!health.line.contains("agreement"), "{health:?}");
    let tie = with(outcomes("tie", 120.0));
    let health = super::assess(&line(40, &tie, &tie), &[], &imitating);
    assert!(health.line.contains("teacher.samples"), "{health:?}");
    assert!(health.reasons[0].keys[0] == "teacher.samples", "{health:?}");
}

#[test]
fn fewer_answers_over_all_prompts_are_a_doubt() {
    let assess_with = |steps: usize, from: f64, to: f64| {
        let of = |majorities: f64| vec![Point::from_metrics(&with(json!({"distinct_majorities": majorities}))); steps];
        assess_default(&[of(from), of(to)].concat(), &[]).reasons.iter().map(|r| (r.rule, r.level)).collect::<Vec<_>>()
    };
    assert_eq!([assess_with(25, 20.0, 9.0), assess_with(25, 4.0, 1.0)], [[("variety", Level::Watch)]; 2]);
    assert_eq!([assess_with(25, 20.0, 10.0), assess_with(3, 4.0, 1.0)], [[]; 2]);
}

#[test]
fn a_policy_that_stops_looking_is_told_by_as_many_blind_votes_as_it_takes() {
    let assess_with = |share: f32, from: f64, to: f64| {
        let mut config = RunConfig::default();
        config.rollout.blind_share = share;
        let steps = |same: f64| vec![Point { blind: Some(same), ..Point::from_metrics(&start()) }; 25];
        let health = super::assess(&[steps(from), steps(to)].concat(), &[], &config);
        assert!(health.reasons.iter().all(|reason| reason.rule == "blind"), "{health:?}");
        health.level
    };
    use Level::{Collapsing, Healthy, Watch};
    assert_eq!([0.24, 0.26, 0.49, 0.51].map(|to| assess_with(1.0, 0.1, to)), [Healthy, Watch, Watch, Collapsing]);
    assert_eq!([0.69, 0.71].map(|to| assess_with(1.0, 0.4, to)), [Watch, Collapsing]);
    // Ten steps of 128 groups at each end: of 13 blind votes, chance explains 28 points.
    assert_eq!([0.37, 0.39].map(|to| assess_with(0.01, 0.1, to)), [Healthy, Watch]);
}

#[test]
fn what_cannot_learn_is_a_failure_from_the_first_step_on() {
    use Level::{Failing, Watch};
    let cut = json!({"truncated_ratio": 0.95, "response_length_mean": 39.0});
    let silent = json!({"response_length_mean": 1.0});
    let cases = [
        always("no answer at all", with(nothing_answered()), Failing, "missing", "vote.extract"),
        always(
            "truncated",
            with(merged(nothing_answered(), cut.clone())),
            Failing,
            "missing",
            "rollout.max_new_tokens",
        ),
        always("says nothing", with(merged(nothing_answered(), silent)), Failing, "missing", "model.path"),
        always(
            "60 % missing, none cut",
            with(json!({"answered_ratio": 0.4, "agreement_mean": 0.4})),
            Failing,
            "missing",
            "vote.extract",
        ),
        always("50.5 % missing", with(json!({"answered_ratio": 0.495})), Watch, "missing", "vote.extract"),
        always("cut off but answered", with(cut), Failing, "cut_off", "rollout.max_new_tokens"),
        always("below the band", with(outcomes("below_threshold", 120.0)), Failing, "dropped", "vote.band_low"),
        always("a fifth in the band", with(outcomes("below_threshold", 100.0)), Watch, "dropped", "vote.band_low"),
        always("ties", with(outcomes("tie", 100.0)), Failing, "dropped", "rollout.group_size"),
        always(
            "too few votes",
            with(merged(outcomes("no_majority", 100.0), json!({"answered_ratio": 0.6}))),
            Failing,
            "dropped",
            "vote.min_answered",
        ),
        always(
            "all different",
            with(merged(
                outcomes("tie", 120.0),
                json!({"agreement_mean": 0.13, "distinct_answers_mean": 7.8, "vote_entropy_mean": 2.0}),
            )),
            Failing,
            "scattered",
            "rollout.temperature",
        ),
        always(
            "unanimous",
            with(merged(outcomes("zero_variance", 127.0), json!({"agreement_mean": 1.0, "vote_entropy_mean": 0.0}))),
            Failing,
            "unanimous",
            "rollout.temperature",
        ),
        always(
            "one answer to everything",
            with(json!({"common_answer_ratio": 0.98})),
            Failing,
            "one_answer",
            "data.question_column",
        ),
        always(
            "yes or no, mostly yes",
            with(json!({"common_answer_ratio": 0.83})),
            Watch,
            "one_answer",
            "data.question_column",
        ),
        always(
            "no question",
            with(json!({"blank_questions_ratio": 1.0})),
            Failing,
            "no_question",
            "data.question_column",
        ),
        always(
            "prompts fail",
            with(json!({"groups_quarantined": 500.0, "groups_dropped": 527.0})),
            Failing,
            "set_aside",
            "data.train",
        ),
        always(
            "never rewarded differently",
            with(json!({"groups_used": 0.0, "groups_dropped": 0.0})),
            Failing,
            "nothing_learned",
            "rollout.reward",
        ),
        always("random text", with(json!({"entropy_sampled": 9.0})), Failing, "noise", "model.path"),
        always("hot", with(json!({"entropy_sampled": 3.5})), Watch, "noise", "rollout.temperature"),
        always(
            "another model samples",
            with(json!({"mismatch_nats": 184.0, "groups_mismatched": 128.0})),
            Failing,
            "mismatch",
            "learner.max_mismatch_nats",
        ),
        always(
            "beyond the bound",
            with(json!({"mismatch_nats": 1.5, "groups_mismatched": 2.0})),
            Watch,
            "mismatch",
            "learner.max_mismatch_nats",
        ),
        always("not finite", with(json!({"nonfinite": 1.0})), Level::Collapsing, "finite", "optim.learning_rate"),
    ];
    cases.iter().flatten().for_each(Scenario::check);
}

#[test]
fn what_gets_worse_is_told_with_its_key() {
    use Level::{Collapsing, Healthy, Watch};
    let fall = |changes: Value| (start(), with(changes));
    let cases = [
        (
            "sharpens",
            fall(json!({"agreement_mean": 0.89, "vote_entropy_mean": 0.24, "entropy": 0.014})),
            Healthy,
            None,
            "",
        ),
        ("one answer", fall(json!({"common_answer_ratio": 0.7})), Collapsing, Some("one_answer"), "objective.beta"),
        ("towards one", fall(json!({"common_answer_ratio": 0.4})), Watch, Some("one_answer"), "objective.beta"),
        (
            "falls apart",
            fall(json!({"agreement_mean": 0.4, "vote_entropy_mean": 1.4})),
            Collapsing,
            Some("falling_apart"),
            "optim.learning_rate",
        ),
        ("agrees less", fall(json!({"agreement_mean": 0.6})), Watch, Some("falling_apart"), "optim.learning_rate"),
        (
            "stops answering",
            fall(json!({"answered_ratio": 0.2})),
            Collapsing,
            Some("missing"),
            "rollout.max_new_tokens",
        ),
        ("answers less", fall(json!({"answered_ratio": 0.8})), Watch, Some("missing"), "optim.learning_rate"),
        ("shrinks", fall(json!({"response_length_mean": 3.0})), Collapsing, Some("length"), "objective.beta"),
        (
            "grows into the limit",
            fall(json!({"truncated_ratio": 0.2})),
            Watch,
            Some("length"),
            "rollout.max_new_tokens",
        ),
        ("entropy goes", fall(json!({"entropy": 0.0})), Watch, Some("entropy"), "objective.beta"),
        ("drifts", fall(json!({"kl": 2.0})), Watch, Some("kl"), "objective.beta"),
        ("runs away", fall(json!({"kl": 20.0})), Collapsing, Some("kl"), "objective.beta"),
    ];
    for (name, (a, b), level, rule, key) in cases {
        Scenario(name, 20, a, b, level, rule, key).check();
    }
    let then = line(10, &start(), &start());
    let now = with(outcomes("zero_variance", 128.0));
    let v = assess_default(&[then, line(10, &now, &now)].concat(), &[]);
    assert_eq!((v.level, v.reasons[0].rule), (Watch, "unanimous"), "learned out");
}

#[test]
fn what_learns_to_answer_is_forgiven() {
    let a = with(json!({"answered_ratio": 0.3, "agreement_mean": 0.25}));
    let b = start();
    assert_eq!(assess_default(&line(20, &a, &b)[..3], &[]).level, Level::Failing);
    Scenario("learns the form", 20, a, b, Level::Healthy, None, "").check();
}

#[test]
fn entropy_that_never_was_does_not_fall() {
    let none = with(json!({"entropy": 0.0, "tokens": 0.0, "kl": 0.0}));
    Scenario("an older run without a trained token", 20, none.clone(), none, Level::Healthy, None, "").check();
    let flat = with(json!({"entropy": 0.0}));
    Scenario("certain of all", 20, flat.clone(), flat, Level::Healthy, None, "").check();
    let null = with(json!({"entropy": null, "kl": null, "response_length_mean": null, "truncated_ratio": null}));
    Scenario("nothing measured", 20, null.clone(), null, Level::Healthy, None, "").check();
}

#[test]
fn the_first_steps_and_a_handful_of_groups_are_too_few_to_say() {
    let at = |n: usize| assess_default(&line(20, &start(), &start())[..n], &[]).level;
    assert_eq!(
        [0, 1, 4, 5, 20].map(at),
        [Level::Starting, Level::Starting, Level::Starting, Level::Healthy, Level::Healthy]
    );
    let small = |agreement: f64| {
        with(
            json!({"agreement_mean": agreement, "votes_used": 8.0, "votes_zero_variance": 0.0, "votes_below_threshold": 0.0,
            "votes_tie": 0.0, "groups_used": 8.0, "groups_dropped": 0.0, "samples": 64.0}),
        )
    };
    // 80 → 62 % in two steps of 8 groups may be chance: it is not healthy yet.
    let two = assess_default(&line(2, &small(0.8), &small(0.62)), &[]);
    assert_eq!(two.level, Level::Starting);
    assert!(two.line.contains("2 steps with 16 groups") && two.line.contains("80 % → 62 %"), "{}", two.line);
    assert_eq!(assess_default(&line(7, &small(0.8), &small(0.8)), &[]).level, Level::Starting);
    assert_eq!(assess_default(&line(8, &small(0.8), &small(0.8)), &[]).level, Level::Healthy);
    // With 128 groups per step, the same fall is not chance.
    let two =
        assess_default(&line(2, &with(json!({"agreement_mean": 0.8})), &with(json!({"agreement_mean": 0.62}))), &[]);
    assert_eq!((two.level, two.reasons[0].rule), (Level::Watch, "falling_apart"));
    // With few groups, the run fails only if all of them do.
    let none = merged(
        small(0.0),
        json!({"answered_ratio": 0.0, "votes_used": 0.0, "votes_no_majority": 8.0, "groups_dropped": 8.0}),
    );
    assert_eq!(assess_default(&line(1, &none, &none), &[]).level, Level::Failing);
    let some = merged(small(0.4), json!({"answered_ratio": 0.42}));
    assert_eq!(assess_default(&line(1, &some, &some), &[]).level, Level::Watch);
}

#[test]
fn supervised_steps_have_no_votes() {
    let point = json!({"groups_used": 16.0, "groups_dropped": 0.0, "groups_quarantined": 0.0, "samples": 16.0, "tokens": 400.0,
        "response_length_mean": 25.0, "truncated_ratio": 0.0, "entropy": 0.4, "nonfinite": 0.0});
    Scenario("supervised", 6, point.clone(), point.clone(), Level::Healthy, None, "").check();
    Scenario("supervised, begun", 3, point.clone(), point, Level::Starting, None, "").check();
}

#[test]
fn accuracy_counts_only_beyond_its_error() {
    let probe = |n: f64, acc: f64| Probe { version: 0, n, greedy: acc, mean: acc };
    let steps = line(20, &start(), &start());
    let level = |n, a, b| assess_default(&steps, &[probe(n, a), probe(n, b)]).level;
    assert_eq!(level(2000.0, 0.8, 0.7), Level::Collapsing);
    assert_eq!(level(50.0, 0.8, 0.77), Level::Healthy, "3 points of 50 questions are noise");
    assert_eq!(level(2000.0, 0.8, 0.784), Level::Watch);
    assert_eq!(level(2000.0, 0.7, 0.8), Level::Healthy);
    assert_eq!(
        assess_default(&steps, &[probe(50.0, 0.8), probe(50.0, 0.77)]),
        assess_default(&steps, &[]),
        "healthy quotes no accuracy"
    );
    let none = assess_default(&steps[..1], &[probe(200.0, 0.0)]);
    assert_eq!((none.level, none.reasons[0].keys[0]), (Level::Watch, "vote.extract"));
}

#[test]
fn the_documented_runs_get_the_documented_verdicts() {
    for DocumentedRun { name, points, probes, level } in documented() {
        let v = assess_default(&points, &probes);
        assert_eq!(v.level, level, "{name}: {:#?}", v.reasons);
        // The votes give the same level without labels.
        assert_eq!(assess_default(&points, &[]).level, level, "{name}");
        for n in 1..=points.len() {
            let v = assess_default(&points[..n], &probes[..1]);
            assert!(v.level < Level::Failing, "{name} after {n} steps: {:#?}", v.reasons);
            assert!(level != Level::Healthy || v.level < Level::Collapsing, "{name} after {n} steps: {:#?}", v.reasons);
            if name == "default" {
                let expected = if n < FIRST { Level::Starting } else { Level::Healthy };
                assert_eq!(v.level, expected, "after {n} steps: {:#?}", v.reasons);
            }
        }
    }
}

#[test]
fn windows_hold_a_fifth_or_enough_groups() {
    let point = |groups: f64| Point { groups: Some(groups), ..Point::default() };
    let of = |n: usize, groups: f64| window(&vec![point(groups); n]);
    assert_eq!([4, 5, 49, 50, 1000].map(|n| of(n, 128.0)), [1, 1, 9, 10, 10]);
    assert_eq!([1, 4, 8, 20, 100].map(|n| of(n, 8.0)), [1, 2, 4, 4, 10]);
    assert_eq!((of(100, 1.0), window(&[Point::default(); 20])), (25, 4));
}

#[test]
fn a_line_of_metrics_is_read() {
    let old = json!({"agreement_mean": 0.5, "answered_ratio": 0.5, "votes_used": 3.0, "votes_zero_variance": 1.0, "kl": 0.0, "tokens": 0.0,
        "entropy": 0.0, "response_length_mean": 0.0, "truncated_ratio": 0.0});
    let p = Point::from_metrics(&old);
    assert_eq!((p.groups, p.unanimous, p.agreement), (Some(4.0), Some(1.0), Some(0.5)));
    assert_eq!((p.kl, p.entropy, p.length, p.truncated), (None, None, None, None));
    let new = json!({"entropy_sampled": 0.3, "entropy": null, "tokens": 0.0, "response_length_mean": 40.0, "truncated_ratio": 1.0});
    let p = Point::from_metrics(&new);
    assert_eq!((p.entropy, p.length, p.truncated), (Some(0.3), Some(40.0), Some(1.0)));
}

#[test]
fn responses_that_end_at_once_are_told_from_those_without_a_box() {
    let reports_empty = |length: f64| {
        let step = with(merged(nothing_answered(), json!({ "response_length_mean": length })));
        assess_default(&line(6, &step, &json!({})), &[]).reasons.iter().any(|r| r.text.contains("they end after"))
    };
    assert!(reports_empty(2.0));
    assert!(!reports_empty(2.5));
}

#[test]
fn drift_joins_the_other_reasons_once_in_the_order_of_gravity() {
    let reason = |rule, level| Reason { rule, level, text: rule.to_owned(), keys: &[] };
    let reasons = vec![reason("grave", Level::Failing), reason("mild", Level::Watch)];
    let health = Health { level: Level::Failing, line: "grave".into(), reasons };
    let verdict = crate::drift::DriftVerdict::Drifted;
    let drift = Drift { verdict, line: "it has drifted".into(), checks: Vec::new(), good_step: 0 };

    let joined = health.with_drift(Some(&drift)).with_drift(Some(&drift));
    let rules = Vec::from_iter(joined.reasons.iter().map(|reason| reason.rule));
    assert_eq!(rules, ["grave", "drift", "mild"]);
    assert_eq!((joined.level, joined.line.as_str()), (Level::Failing, "grave"));
}
