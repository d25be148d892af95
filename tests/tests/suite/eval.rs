//! `quorum eval` on a run's checkpoints and on the published layouts of benchmarks.

use quorum_tests::{Cluster, coordinator};
use serde_json::Value;
use std::time::Duration;

/// Runs the command with `--json` and returns its metrics, or its error message.
fn eval(line: &[&str]) -> Result<Value, String> {
    let out = coordinator(line).arg("--json").output().unwrap();
    serde_json::from_slice(&out.stdout).map_err(|_| String::from_utf8_lossy(&out.stderr).into_owned())
}

#[test]
fn a_checkpoint_answers_as_it_did_in_its_run_and_is_compared_on_the_same_questions_alone() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let file = scratch.path().join("second.jsonl");
    let set = ["eval.every=2", "eval.questions=48", "optim.learning_rate=1e-3"];
    Cluster::fresh(&dir, 1, &set).finish(Duration::from_secs(120));
    let answers = |path: &std::path::Path| -> Vec<Value> {
        let lines = std::fs::read_to_string(path).unwrap();
        lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["greedy_answer"].take()).collect()
    };
    let run = dir.to_str().unwrap();
    let second = file.to_str().unwrap();
    eval(&["eval", run, "--step", "2", "--to", second]).unwrap();
    assert_eq!(answers(&file), answers(&dir.join("eval-2.jsonl")));
    assert_ne!(answers(&file), answers(&dir.join("eval-after.jsonl")));
    assert_eq!(eval(&["eval", run, "--against", second]).unwrap()["change"]["n"], 48);
    let other = eval(&["eval", run, "--against", second, "--test", "assets/data/test.parquet"]).unwrap_err();
    assert!(other.contains("an evaluation of other questions"), "{other}");

    let is_not_comparable = |flags: &[&str]| {
        let out = coordinator(&["eval", "--against", second]).args(flags).output().unwrap();
        assert!(out.status.success(), "{out:?}");
        String::from_utf8_lossy(&out.stdout).contains("not comparable")
    };
    let config = format!("{run}/config.resolved.toml");
    assert!(!is_not_comparable(&["--config", &config]));
    assert!(is_not_comparable(&["--config", &config, "--set", "data.suffix=Why?"]));
}

#[test]
fn benchmarks_are_evaluated_by_their_categories() {
    for (preset, data, column, categories) in [
        ("mathvista", "data_presets/mathvista#testmini", "metadata.category", &["general-vqa"][..]),
        ("mathvision", "data_cases/mathvision#testmini", "subject", &["algebra", "logic"]),
        ("mathverse", "data_cases/mathverse#testmini", "problem_version", &["Text Dominant", "Vision Only"]),
        ("wemath", "data_cases/wemath", "knowledge concept", &["k"]),
    ] {
        let preset = format!("--set=data.preset={preset}");
        let data = format!("--test=tests/fixtures/{data}");
        let short = ["--set=rollout.max_new_tokens=8", "--set=eval.max_new_tokens=8"];
        let seen = eval(&[&["--model=assets/model", &preset, &data], &short[..], &["eval", "--by", column]].concat());
        let seen = seen.unwrap();
        assert_eq!(seen["all"]["n"], 2, "{preset}");
        assert_eq!(Vec::from_iter(seen["categories"].as_object().unwrap().keys()), categories, "{preset}");
    }
}

/// The bundled model boxes the right digit for each of these questions. Images: MNIST, CC BY-SA 3.0.
const OPTIONS: &str = "tests/fixtures/answers/options.jsonl";

fn options(model: &str, more: &[&str]) -> std::process::Command {
    let prompt =
        ["--set=data.suffix=\"\"", r#"--set=data.template="{choices}\n{question}""#, "--set=data.answer_form=letter"];
    let short = ["--set=rollout.max_new_tokens=40", "--set=eval.samples=2"];
    coordinator(&[&["eval", "--model", model, "--test", OPTIONS], &prompt[..], &short, more].concat())
}

fn greedy(mut command: std::process::Command) -> Value {
    let out = command.arg("--json").output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice::<Value>(&out.stdout).unwrap()["all"]["figures"]["greedy"]["mean"].take()
}

#[test]
fn an_options_text_is_right() {
    assert_eq!(greedy(options("assets/model", &[])), 1.0);
}

#[test]
fn a_thought_that_the_template_opens_hides_the_answer() {
    let model = tempfile::tempdir().unwrap();
    let root = quorum_tests::repository();
    for file in std::fs::read_dir(root.join("assets/model")).unwrap().flatten() {
        std::fs::copy(file.path(), model.path().join(file.file_name())).unwrap();
    }
    std::fs::copy(root.join("tests/fixtures/answers/thinking.json"), model.path().join("chat_template.json")).unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let to = scratch.path().join("answers");
    greedy(options(model.path().to_str().unwrap(), &["--to", to.to_str().unwrap()]));
    assert_eq!(std::fs::read_to_string(to).unwrap().matches("\"greedy_answer\":null").count(), 5);
}

#[test]
fn metrics_are_reported_by_categories_that_can_be_told_apart() {
    let more = ["--by=category", "--metric=vqa,anls,relaxed", "--set=data.answer_column=annotators"];
    let text = String::from_utf8(options("assets/model", &more).output().unwrap().stdout).unwrap();
    for (name, score) in [("VQA accuracy", " 60.0 ["), ("ANLS", "100.0 ["), ("relaxed accuracy", "100.0 [")] {
        assert!(text.lines().any(|line| line.contains(name) && line.contains(score)), "{text}");
    }
    assert!(
        ["\\u{1b}[31mred", "two\\nlines", "difficulty 1", "difficulty 2"].iter().all(|name| text.contains(name)),
        "{text}"
    );
    let intervals: usize =
        text.lines().filter(|line| line.contains("31mred")).map(|line| line.matches(", ").count()).sum();
    assert_eq!(intervals, 6, "greedy, vote, pass and three metrics: {text}");
    let refused = options("assets/model", &["--metric=vqa"]).output().unwrap();
    assert!(String::from_utf8_lossy(&refused.stderr).contains("every annotator's answer"));
}

#[test]
fn a_model_that_got_worse_is_called_so_by_report_card_and_export() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("run");
    let model = scratch.path().join("model");
    let ruinous =
        ["run.steps=1", "optim.learning_rate=0.1", "optim.warmup_steps=0", "eval.questions=24", "eval.samples=1"];
    let report = quorum_tests::Cluster::fresh(&dir, 1, &ruinous).finish(std::time::Duration::from_secs(180));
    assert_eq!(report["outcome"]["level"], "worse", "{report}");
    let export = coordinator(&["export", "--step=1"]).arg(&dir).arg("--to").arg(&model).output().unwrap();
    assert!(String::from_utf8_lossy(&export.stderr).contains("measured as worse"), "{export:?}");
    assert!(std::fs::read_to_string(model.join("README.md")).unwrap().contains("Result: **worse**"));
}
