//! `coordinator eval` on a run's checkpoints and on the published layouts of benchmarks.
#![allow(clippy::unwrap_used)]

use quorum_tests::{Cluster, coordinator};
use serde_json::Value;
use std::time::Duration;

/// Its figures, or what it says instead.
fn eval(line: &[&str]) -> Result<Value, String> {
    let out = coordinator(line).arg("--json").output().unwrap();
    serde_json::from_slice(&out.stdout).map_err(|_| String::from_utf8_lossy(&out.stderr).into_owned())
}

#[test]
fn a_checkpoint_answers_as_it_did_in_its_run_and_is_compared_on_the_same_questions_alone() {
    let scratch = tempfile::tempdir().unwrap();
    let (dir, file) = (scratch.path().join("run"), scratch.path().join("second.jsonl"));
    let set = ["eval.every=2", "eval.questions=48", "optim.learning_rate=1e-3"];
    Cluster::fresh(&dir, 1, &set).finish(Duration::from_secs(120));
    let answers = |path: &std::path::Path| -> Vec<Value> {
        let lines = std::fs::read_to_string(path).unwrap();
        lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["greedy_answer"].take()).collect()
    };
    let (run, second) = (dir.to_str().unwrap(), file.to_str().unwrap());
    eval(&["eval", run, "--step", "2", "--to", second]).unwrap();
    assert_eq!(answers(&file), answers(&dir.join("eval-2.jsonl")));
    assert_ne!(answers(&file), answers(&dir.join("eval-after.jsonl")));
    assert_eq!(eval(&["eval", run, "--against", second]).unwrap()["change"]["n"], 48);
    let other = eval(&["eval", run, "--against", second, "--test", "assets/data/test.parquet"]).unwrap_err();
    assert!(other.contains("an evaluation of other questions"), "{other}");
}

#[test]
fn benchmarks_are_evaluated_by_their_categories() {
    for (preset, data, column, categories) in [
        ("mathvista", "data_presets/mathvista#testmini", "metadata.category", &["general-vqa"][..]),
        ("mathvision", "data_cases/mathvision#testmini", "subject", &["algebra", "logic"]),
        ("mathverse", "data_cases/mathverse#testmini", "problem_version", &["Text Dominant", "Vision Only"]),
        ("wemath", "data_cases/wemath", "knowledge concept", &["k"]),
    ] {
        let (preset, data) = (format!("--set=data.preset={preset}"), format!("--test=tests/fixtures/{data}"));
        let short = ["--set=rollout.max_new_tokens=8", "--set=eval.max_new_tokens=8"];
        let seen = eval(&[&["--model=assets/model", &preset, &data], &short[..], &["eval", "--by", column]].concat());
        let seen = seen.unwrap();
        assert_eq!(seen["all"]["n"], 2, "{preset}");
        assert_eq!(Vec::from_iter(seen["categories"].as_object().unwrap().keys()), categories, "{preset}");
    }
}
