//! The check for drift, in a run whose learning rate rises until it ruins the model.

use quorum_tests::{Cluster, coordinator, report, small};
use serde_json::Value;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);
const GO_ON: &str = "sentinel.on_trip=note";
pub const RUINOUS: [&str; 11] = [
    "run.steps=16",
    "rollout.prompts_per_step=32",
    "rollout.group_size=4",
    "rollout.temperature=0.7",
    "view.count=1",
    "eval.enabled=false",
    "checkpoint.every=2",
    "sentinel.patience=100",
    "optim.schedule=constant",
    "optim.warmup_steps=12",
    "optim.learning_rate=5e-4",
];

/// The standard output and error of a command, with all white space as single spaces.
fn read_output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    Vec::from_iter(text.split_whitespace()).join(" ")
}

fn train(dir: &Path, set: &[&str]) -> String {
    read_output(&mut small(dir, 1, &[&RUINOUS[..], set].concat()))
}

fn export(run: &Path, step: &Value) -> String {
    let to = run.with_extension(step.to_string());
    let output = read_output(coordinator(&["export", "--step", &step.to_string(), "--to"]).arg(&to).arg(run));
    assert!(to.join("README.md").exists(), "{output}");
    output
}

#[test]
fn a_ruined_run_says_so_first_and_keeps_a_checkpoint_from_before() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("whole");
    let output = train(&dir, &[GO_ON]);
    let whole = report(&dir);
    let drift = &whole["drift"];
    assert_eq!(drift["verdict"], "drifted", "{output}");
    assert_eq!(drift["good_step"], 4, "it is older than the two newest checkpoints: {drift}");
    assert!(output.starts_with("drifted: after step 16, the model has lost"), "{output}");
    assert!(output.contains(&format!("quorum export {} --step 4 --to DIR", dir.display())), "{output}");
    assert!(whole["verdict"].as_str().unwrap().contains("clear answers"), "{whole}");
    assert!(std::fs::read_to_string(dir.join("metrics.jsonl")).unwrap().contains("drift_lost_ratio"));
    assert!(export(&dir, &whole["steps"]).contains("warning: this model has drifted"));
    assert!(!export(&dir, &drift["good_step"]).contains("warning: this model"));

    let killed = Cluster::killed_three_ways(&scratch.path().join("killed"), &[&RUINOUS[..], &[GO_ON]].concat(), LIMIT);
    assert_eq!(killed["drift"], *drift);
    assert_eq!(killed["weights_sha256"], whole["weights_sha256"]);

    let dir = scratch.path().join("unchecked");
    train(&dir, &["sentinel.drift=false", GO_ON]);
    assert_eq!(report(&dir)["drift"], Value::Null);
    assert_eq!(report(&dir)["weights_sha256"], whole["weights_sha256"]);
}

#[test]
fn the_sentinel_stops_or_rolls_back_at_the_first_drifted_check() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("stopped");
    let output = train(&dir, &["sentinel.on_trip=stop"]);
    assert!(output.contains("ended the run after step 12: drift:") && output.contains("--step 4 "), "{output}");
    let resumed = read_output(coordinator(&["resume"]).arg(&dir));
    assert!(resumed.contains("ended the run after step 12: drift:"), "{resumed}");

    let output = train(&scratch.path().join("rolled-back"), &["sentinel.on_trip=rollback"]);
    assert!(output.contains("rolled back to the checkpoint of step 4"), "{output}");
}

#[test]
fn without_clear_majorities_the_run_says_at_its_start_that_it_cannot_tell() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let output = train(&dir, &["run.steps=2", "rollout.temperature=5", "rollout.max_new_tokens=4"]);
    let said = "drift check: cannot tell whether training does harm, because the start model has a clear majority";
    assert_eq!(output.matches(said).count(), 2, "in the log and in the summary: {output}");
    assert_eq!(report(&dir)["drift"]["verdict"], "cannot_tell");
}
