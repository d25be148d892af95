//! Runs that vote across the orders of a question's options.

use quorum_tests::{Cluster, TINY_MODEL, coordinator, repository, small, stdout};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(120);
const ROTATE: &str = "view.rotate_options=true";

/// Writes twelve questions with two to four options each.
fn write_questions(dir: &Path) -> PathBuf {
    std::fs::copy(repository().join("tests/fixtures/images/img_30x20.png"), dir.join("a.png")).unwrap();
    let write_row = |row: usize| {
        let choices = Vec::from_iter((0..2 + row % 3).map(|option| (row + option).to_string()));
        format!("{}\n", json!({ "image": "a.png", "question": "Sum?", "choices": choices, "answer": choices[1] }))
    };
    let file = dir.join("questions.jsonl");
    std::fs::write(&file, String::from_iter((0..12).map(write_row))).unwrap();
    file
}

#[test]
fn the_learner_sees_the_workers_orders_and_ends_alike_after_kills() {
    let scratch = tempfile::tempdir().unwrap();
    let data = format!("data.train={}", write_questions(scratch.path()).display());
    let model = format!("model.path={TINY_MODEL}");
    let plain = [&data, &model, "eval.enabled=false", "rollout.reward=random", "view.count=1"];
    let rotating = [&plain[..], &[ROTATE]].concat();
    let train = |name: &str, set: &[&str]| Cluster::fresh(&scratch.path().join(name), 1, set).finish(LIMIT);

    let whole = train("whole", &rotating);
    assert_eq!(whole["mismatch_nats_max"], 0.0);
    assert_ne!(whole["weights_sha256"], train("plain", &plain)["weights_sha256"]);
    let killed = Cluster::killed_three_ways(&scratch.path().join("killed"), &rotating, LIMIT);
    assert_eq!(killed["weights_sha256"], whole["weights_sha256"]);

    let shown = stdout(coordinator(&["ledger"]).arg(scratch.path().join("whole")).args(["show", "1", "0"]));
    assert!(shown.contains("options in the order B, "), "{shown}");
}

#[test]
fn a_run_on_multiple_choice_names_the_setting_and_the_probe_rotates_anyway() {
    let scratch = tempfile::tempdir().unwrap();
    let data = write_questions(scratch.path());
    let train = |name: &str, rotate: &str| {
        let set = [&format!("data.train={}", data.display()), "eval.enabled=false", "run.steps=1", rotate];
        String::from_utf8(small(&scratch.path().join(name), 1, &set).output().unwrap().stderr).unwrap()
    };
    assert!(train("letters", "view.rotate_options=false").contains("set view.rotate_options=true"));
    assert!(!train("options", ROTATE).contains("view.rotate_options"));

    let mut probe = coordinator(&["probe", "--config", "tests/configs/small.toml", "--json", "--data"]);
    let result: Value = serde_json::from_slice(&probe.arg(&data).output().unwrap().stdout).unwrap();
    assert_eq!(result["votes"]["without_views"]["rows"], 12, "{result}");
    assert_eq!(result["votes"]["with_views"]["rows"], 12, "{result}");
}
