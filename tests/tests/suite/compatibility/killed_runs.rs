//! Training runs, as releases left them when they were killed.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::compatibility::{assert_preserved, leaves};
use quorum_store::ledger::Browser;
use quorum_tests::{Cluster, stdout};
use serde_json::Value;
use std::collections::HashSet;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);

#[test]
fn a_run_whose_steps_give_other_weights_now_returns_to_its_checkpoint_and_finishes() {
    let folder = copy_replay_run();
    let resumed = folder.command("resume run --progress plain").output().unwrap();
    let said = String::from_utf8_lossy(&resumed.stderr);
    assert!(resumed.status.success() && said.contains("other weights; returning to step"), "{said}");
    assert_eq!(said.matches("today's rules").count(), 1, "{said}");
    let [then, now] = ["report.json", "run/report.json"].map(|name| folder.read(name).parse::<Value>().unwrap());
    assert_eq!(now["steps"], then["steps"]);
}

#[test]
fn a_run_of_mm_upt_resumes_to_the_weights_of_the_release() {
    let folder = ReleasedFolder::copy("31eb2b64", "training");
    folder.link_model("tiny_digits/model", "model");
    folder.relocate("run/config.resolved.toml", "/tmp/training-run");
    assert_resumes_as_released(&folder);
}

#[test]
fn a_run_with_checks_for_drift_resumes_to_the_weights_and_checks_of_the_release() {
    let folder = ReleasedFolder::copy_tiny_run("ab15acfe", "killed", "/tmp/killed-run");
    stdout(&mut folder.command("report run"));
    assert!(folder.read("run/report.html").contains(r#""compared":27"#), "the report has the check of step 4");

    let report = assert_resumes_as_released(&folder);
    let expected: Value = serde_json::from_str(&folder.read("report.json")).unwrap();
    assert_eq!(report["drift"]["checks"], expected["drift"]["checks"]);
}

#[test]
fn a_run_of_0_5_resumes_to_the_weights_of_that_release() {
    assert_resumes_as_released(&ReleasedFolder::copy_tiny_run("555f7270", "killed", "/tmp/killed-run"));
}

#[test]
fn a_run_that_had_a_row_twice_in_a_step_samples_that_step_again() {
    let folder = ReleasedFolder::copy_tiny_run("555f7270", "killed", "/tmp/killed-run");
    folder.relocate("preset/config.resolved.toml", "/tmp/killed-run");
    let count_rows = || {
        let visits = Browser::new(&folder.at("preset/ledger.db")).visits(4).unwrap();
        HashSet::<u64>::from_iter(visits.into_iter().filter(|(step, ..)| *step == 4).map(|(.., row)| row)).len()
    };
    assert!(count_rows() < 14);

    let resumed = folder.command("resume preset --progress plain").output().unwrap();
    let said = String::from_utf8_lossy(&resumed.stderr);
    assert!(resumed.status.success() && said.contains("cannot be repeated, so it returns to step 4"), "{said}");
    assert_eq!(count_rows(), 14);
    let steps_with_all_groups = folder.read("preset/metrics.jsonl").matches(r#""groups_quarantined":0"#).count();
    assert_eq!(steps_with_all_groups, 8);
}

#[test]
fn an_extended_run_still_knows_that_it_had_other_rules() {
    let folder = ReleasedFolder::copy_tiny_run("555f7270", "killed", "/tmp/killed-run");
    folder.relocate("preset/config.resolved.toml", "/tmp/killed-run");
    let extended = folder.command("extend preset --steps 9 --workers 1 --progress plain").output().unwrap();
    let said = String::from_utf8_lossy(&extended.stderr);
    assert!(extended.status.success() && said.contains("cannot be repeated, so it returns to step 4"), "{said}");
    assert_eq!(folder.read("preset/metrics.jsonl").lines().count(), 9);
}

#[test]
fn an_extended_run_whose_steps_give_other_weights_now_finishes() {
    let folder = copy_replay_run();
    let extended = folder.command("extend run --steps 5 --workers 1 --progress plain").output().unwrap();
    let said = String::from_utf8_lossy(&extended.stderr);
    assert!(extended.status.success() && said.contains("other weights; returning to step"), "{said}");
    assert_eq!(folder.read("run/metrics.jsonl").lines().count(), 5);
}

#[test]
fn a_copy_of_a_run_of_0_5_refuses_other_data_that_is_older_than_itself() {
    let data = tempfile::tempdir().unwrap();
    let other = data.path().join("questions.parquet");
    std::fs::copy(quorum_tests::repository().join("assets/data/validation.parquet"), &other).unwrap();
    let folder = ReleasedFolder::copy_tiny_run("555f7270", "killed", "/tmp/killed-run");
    let resumed = folder.command(&format!("resume run --set data.train={}", other.display())).output().unwrap();
    let said = String::from_utf8_lossy(&resumed.stderr);
    assert!(!resumed.status.success() && said.contains("the content of data.train changed"), "{said}");
}

/// The run of the tiny SmolVLM, and that model with the chat template that the run began with.
fn copy_replay_run() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("1594bb59", "replay");
    quorum_tests::copy_dir(&quorum_tests::repository().join("tests/fixtures/smolvlm"), &folder.at("model"));
    std::fs::rename(folder.at("chat_template.jinja"), folder.at("model/chat_template.jinja")).unwrap();
    folder.relocate("run/config.resolved.toml", "/tmp/replay-run");
    folder
}

/// Returns the report of the resumed run.
fn assert_resumes_as_released(folder: &ReleasedFolder) -> Value {
    let report = Cluster::spawn(&folder.at("run"), &mut folder.command("resume run --progress plain")).finish(LIMIT);

    let expected: Value = serde_json::from_str(&folder.read("report.json")).unwrap();
    assert_eq!(report["weights_sha256"], expected["weights_sha256"].as_str().unwrap());
    assert_preserved(leaves(&expected).into_keys(), &Vec::from_iter(leaves(&report).into_keys()));
    report
}
