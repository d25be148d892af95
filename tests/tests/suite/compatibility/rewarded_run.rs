//! A finished run with a reward function, and the files that release ab15acfe wrote from it.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::compatibility::{assert_preserved, leaves};
use itertools::Itertools;
use quorum_core::digest::sha256_hex;
use quorum_tests::{Cluster, stdout};
use serde_json::Value;
use std::fs;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
/// Of the `model.safetensors` that the release exports with `--dtype f32`.
const EXPORT_SHA256: &str = "911707828da3c3078a2ddadc5f5d0adb031408d270660a8a66bb49051269a4b8";

fn copy_run() -> ReleasedFolder {
    ReleasedFolder::copy_tiny_run("ab15acfe", "rewarded", "/tmp/rewarded-run")
}

fn list_facts(value: &Value) -> Vec<String> {
    Vec::from_iter(leaves(value).iter().map(|(key, value)| format!("{key} = {value}")))
}

#[test]
fn it_is_read_reported_and_exported_without_its_function() {
    let folder = copy_run();
    fs::remove_file(folder.at("score.py")).unwrap();

    let released: Vec<Value> = serde_json::from_str(&folder.read("groups.json")).unwrap();
    let found = stdout(&mut folder.command("ledger run find --json --limit 100"));
    let found: Vec<Value> = serde_json::from_str(&found).unwrap();
    for (then, now) in released.iter().zip_eq(&found) {
        assert_preserved(list_facts(then), &list_facts(now));
    }

    stdout(&mut folder.command("report run"));
    assert!(folder.read("run/report.html").contains("reward_by_part/brevity"));
    stdout(&mut folder.command("export run --step 4 --dtype f32 --to trained"));
    assert_eq!(sha256_hex(&fs::read(folder.at("trained/model.safetensors")).unwrap()), EXPORT_SHA256);
}

#[test]
fn it_is_viewed() {
    let folder = copy_run();
    let view = Cluster::spawn(&folder.at("run"), &mut folder.command("view run --http=127.0.0.1:0"));
    let address = view
        .wait_for("its address", LIMIT, |_| Some(view.log().split_once("http://")?.1.split_once('/')?.0.to_owned()));
    let run: Value = serde_json::from_reader(quorum_tests::get(&format!("http://{address}/api/v1/run"))).unwrap();
    assert_eq!(run["committed"], 4);
    assert_eq!(run["evaluations"].as_object().unwrap().len(), 2);
}

#[test]
fn a_resume_finds_it_finished_and_changes_no_result() {
    let folder = copy_run();
    let released: Value = serde_json::from_str(&folder.read("run/report.json")).unwrap();
    let metrics = folder.read("run/metrics.jsonl");
    let report = Cluster::spawn(&folder.at("run"), &mut folder.command("resume run --progress plain")).finish(LIMIT);
    assert_eq!(report["weights_sha256"], released["weights_sha256"]);
    assert_preserved(list_facts(&released["eval"]), &list_facts(&report["eval"]));
    assert_eq!(folder.read("run/metrics.jsonl"), metrics);
}

#[test]
fn its_outputs_are_replaced_by_the_commands_that_wrote_them() {
    let folder = copy_run();
    let written = stdout(&mut folder.command("ledger run export --parquet responses.parquet"));
    assert!(written.contains("128 responses"), "{written}");
    stdout(&mut folder.command("eval run --step 4 --set eval.questions=2 --to evaluated.jsonl"));
    assert_eq!(folder.read("evaluated.jsonl").lines().count(), 2);
}
