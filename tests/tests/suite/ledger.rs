//! `quorum ledger` and `quorum probe` on real runs: rescoring reproduces the rewards, and predictions match what was
//! sampled.

use quorum_tests::{Cluster, TINY_LABELS, coordinator, tiny};
use serde_json::Value;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);

fn ledger(dir: &Path, args: &[&str]) -> Output {
    coordinator(&[&["ledger", dir.to_str().unwrap()], args].concat()).output().unwrap()
}

fn stdout_of(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[test]
fn every_reward_of_a_run_is_computed_again_by_its_own_rule() {
    let scratch = tempfile::tempdir().unwrap();
    let rules: [&[&str]; 12] = [
        &[],
        &["rollout.reward=random"],
        &["rollout.reward=expected", "rollout.truncated=punish"],
        &["rollout.reward=novelty"],
        &["rollout.reward=soft", "vote.soft_power=0.7", "rollout.overlong_buffer=8"],
        &["rollout.reward=margin", "vote.margin_share=0.6"],
        &["rollout.reward=confidence_weighted"],
        &["rollout.reward=entropy", "vote.gate_all=true", "vote.band_low=0.5"],
        &["rollout.reward=self_certainty"],
        &["rollout.reward=ground_truth", TINY_LABELS],
        &["rollout.reward=cross_view", "view.count=2"],
        &["teacher.samples=4", "vote.band_low=0.5"],
    ];
    for (i, rule) in rules.into_iter().enumerate() {
        let dir = scratch.path().join(i.to_string());
        Cluster::fresh(&dir, 1, &tiny(&[&["eval.enabled=false", "run.steps=2"], rule].concat())).finish(LIMIT);
        let text = stdout_of(&ledger(&dir, &["rescore"]));
        assert!(text.contains("every reward matches the ledger"), "{rule:?}: {text}");
    }
}

#[test]
fn labels_that_name_no_row_of_unlabelled_data_are_reported() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let settings = ["eval.enabled=false", "run.steps=1", "data.train=assets/data/unlabelled.parquet"];
    Cluster::fresh(&dir, 1, &settings).finish(LIMIT);
    let labels = scratch.path().join("labels.jsonl");
    for (key, complaint) in [("image", "neither `row` nor `id`"), ("id", "no line of --labels")] {
        std::fs::write(&labels, format!("{{\"{key}\": \"other.png\", \"answer\": 1}}")).unwrap();
        let said = ledger(&dir, &["rescore", "--labels", labels.to_str().unwrap()]).stderr;
        assert!(String::from_utf8_lossy(&said).contains(complaint), "{key}");
    }
}

#[test]
fn a_run_is_asked_what_it_rewarded_and_would_have_rewarded() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    Cluster::fresh(&dir, 1, &["eval.enabled=false", "run.steps=2", "vote.band_low=0"]).finish(LIMIT);
    let labels = ["--labels", "assets/data/unlabelled.labels.jsonl"];
    let judged = stdout_of(&ledger(&dir, &[&["rescore"], &labels[..]].concat()));
    assert!(judged.contains("pseudo-label accuracy: all"), "{judged}");
    let other = stdout_of(&ledger(&dir, &["rescore", "--set", "vote.band_low=1", "--steps", "2"]));
    assert!(other.contains("steps 2 to 2") && other.contains("would be"), "{other}");
    let teach = other.lines().find(|line| line.starts_with("groups with non-zero advantage")).unwrap();
    assert!(teach.ends_with(" 0.0 %"), "whole agreement teaches nothing: {other}");
    let truth = stdout_of(&ledger(&dir, &[&["rescore", "--reward", "ground_truth"], &labels[..]].concat()));
    assert!(truth.contains("would get a different reward (rollout.reward = \"ground_truth\")"), "{truth}");

    // Only the comparison as text matches these labels to the model's numbers.
    let accepted: Vec<String> = (-9..100).map(|n| format!("The {n}!?")).collect();
    let lines = (0..8000).map(|row| format!("{{\"row\": {row}, \"answer\": {accepted:?}}}"));
    let lists = scratch.path().join("lists.jsonl");
    std::fs::write(&lists, lines.collect::<Vec<_>>().join("\n")).unwrap();
    let short = stdout_of(&ledger(&dir, &["rescore", "--short-answers", "--labels", lists.to_str().unwrap()]));
    let right = short.lines().find(|line| line.contains("pseudo-label accuracy: all")).unwrap();
    assert!(right.contains(" 0.0 %") && right.ends_with(" %") && !right.ends_with(" 0.0 %"), "{short}");

    let shown = stdout_of(&ledger(&dir, &["show", "1", "0"]));
    assert!(shown.starts_with("step 1, prompt 0: row ") && shown.contains("\nresponse 0: "), "{shown}");
    let row = shown.split("row ").nth(1).unwrap().split(' ').next().unwrap();
    let found = stdout_of(&ledger(&dir, &["find", "--question", &format!("row {row}"), "--step", "1"]));
    assert_eq!(found.lines().count(), 2, "a head and one group: {found}");
    assert!(stdout_of(&ledger(&dir, &["find", "--question", "no such text"])).starts_with("no such group"));

    let table = scratch.path().join("responses.parquet");
    let written = stdout_of(&ledger(&dir, &["export", "--parquet", table.to_str().unwrap()]));
    assert!(written.contains(" responses") && !written.contains("null"), "{written}");
    assert!(std::fs::read(&table).unwrap().starts_with(b"PAR1"));

    for (args, expected) in [
        (&["show", "1", "9999"][..], "no group in slot 9999 of step 1"),
        (&["rescore", "--set", "run.seed=3"], "only vote.…"),
        (&["rescore", "--reward", "generous"], "rollout.reward"),
        (&["rescore", "--steps", "7..9"], "no groups of these steps"),
    ] {
        let output = ledger(&dir, args);
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code() == Some(1), "{args:?}: {text}");
        assert!(text.contains(expected), "{args:?}: {text}");
    }
}

/// Status and result of a probe of the small run.
fn probe(scratch: &Path, sets: &[&str]) -> (Option<i32>, Value) {
    let mut command = coordinator(&["--config", "tests/configs/small.toml", "probe", "--prompts", "12", "--json"]);
    command.args(sets.iter().flat_map(|set| ["--set", set])).env("TMPDIR", scratch);
    let output = command.output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    let result = serde_json::from_slice(&output.stdout).unwrap_or_else(|e| panic!("{e}: {errors}"));
    assert_eq!(std::fs::read_dir(scratch).unwrap().count(), 0, "something was left behind");
    (output.status.code(), result)
}

#[test]
fn a_probe_foretells_and_leaves_nothing_behind() {
    let scratch = tempfile::tempdir().unwrap();
    let (status, seen) = probe(scratch.path(), &[]);
    assert!(status == Some(0) || seen["verdict"] == "hopeless", "{seen}");
    assert_eq!(seen["groups"], 12);
    let histogram: u64 = seen["agreement"].as_array().unwrap().iter().filter_map(Value::as_u64).sum();
    assert_eq!(histogram, 12);
    assert!(seen["blind"].is_number(), "{seen}");
    assert!(seen["seconds"].as_f64().unwrap() > 0.0, "{seen}");

    let (status, seen) = probe(scratch.path(), &["rollout.max_new_tokens=1"]);
    assert_eq!((status, &seen["verdict"]), (Some(3), &Value::from("hopeless")), "{seen}");
    let key = &seen["reasons"][0]["keys"][0];
    assert_eq!(key, "rollout.max_new_tokens", "{seen}");
}
