//! Which runs the sentinel stops by default, and what is left of them.

use super::Lab;
use crate::drift::RUINOUS;
use quorum_tests::{TINY_LABELS, tiny};
use serde_json::json;

#[test]
fn a_run_that_ruins_its_model_stops_for_good_and_offers_the_last_good_checkpoint() {
    let lab = Lab::new();
    lab.train(&RUINOUS).expect(3, "ended the run after step 12: drift");
    let metrics = lab.read("run/metrics.jsonl");
    lab.train(&RUINOUS).expect(3, "ended the run after step 12: drift");
    lab.run("resume @run").expect(3, "ended the run after step 12: drift");
    assert_eq!(lab.read("run/metrics.jsonl"), metrics);
    assert_eq!(lab.report()["export_step"], 4);

    lab.run("export @run --to @good").expect(0, "exported 4 steps");
    lab.run("export @run --step last --to @ruined").expect(0, "exported 12 steps");
    lab.write_questions("rows.jsonl", 32, |_| Some(json!({})));
    let answer = |model: &str, to: &str| {
        lab.run(&format!("answer {model} --data @rows.jsonl --to @{to}")).expect(0, "");
        lab.read_column(to, "response")
    };
    let by_default = answer("@run", "default.jsonl");
    assert_eq!(by_default, answer("--model @good", "good.jsonl"));
    assert_ne!(by_default, answer("--model @ruined", "ruined.jsonl"));
}

#[test]
fn a_run_without_a_good_checkpoint_is_refused_unless_a_step_is_named() {
    let lab = Lab::new();
    let at_once = ["run.steps=4", "optim.warmup_steps=0", "optim.learning_rate=3e-3"];
    lab.train(&[&RUINOUS[..], &at_once].concat()).expect(3, "drift");
    for command in
        ["export @run --to @model", "ask @run Why?", "answer @run --data assets/data/test.parquet --to @a.csv"]
    {
        lab.run(command).expect(1, "is known to be from before the drift");
    }
    assert!(!lab.at("model").exists());
    lab.run("export @run --step last --to @model").expect(0, "drifted");
}

#[test]
fn a_gain_on_the_test_overrules_the_alarm() {
    let lab = Lab::new();
    lab.train_as("twin", &[&RUINOUS[..], &["sentinel.on_trip=note", "checkpoint.keep=8"]].concat())
        .expect(0, "drifted");
    // These labels make the drifted model the better one.
    lab.write_questions("rows.jsonl", 160, |_| Some(json!({})));
    let [early, late] = [12, 16].map(|step| {
        lab.run(&format!("answer @twin --step {step} --data @rows.jsonl --to @{step}.jsonl")).expect(0, "");
        lab.read_column(&format!("{step}.jsonl"), "answer")
    });
    let label = |row: usize| (early[row] == late[row] && !late[row].is_null()).then(|| json!({"answer": late[row]}));
    lab.write_questions("test.jsonl", 160, label);

    let tested = ["eval.enabled=true", "eval.questions=0", "eval.samples=1", "data.test=@test.jsonl"];
    lab.train(&[&RUINOUS[..], &tested].concat()).expect(0, "the test shows a gain after step 12");
    assert_eq!(lab.report()["weights_sha256"], quorum_tests::report(&lab.at("twin"))["weights_sha256"]);
    lab.run("export @run --to @model").expect(0, "exported 16 steps");
}

/// With one token, no response has an answer.
const UNREADABLE: [&str; 3] = ["run.steps=14", "rollout.max_new_tokens=1", "eval.enabled=false"];

#[test]
fn any_run_stops_if_it_can_learn_nothing() {
    for reward in [&[][..], &["rollout.reward=ground_truth", TINY_LABELS]] {
        let lab = Lab::new();
        lab.train(&tiny(&[&UNREADABLE[..], reward].concat())).expect(3, "nothing was learned");
        assert!(lab.report()["steps"].as_u64().unwrap() < 14);
        lab.run("export @run --to @model").expect(1, "keep the start model");
    }
}

#[test]
fn a_program_may_reward_responses_in_which_quorum_finds_no_answer() {
    let lab = Lab::new();
    let program = r#"rollout.reward_command=while read -r line; do echo '{"rewards": [-1, -2, -1, -3]}'; done"#;
    lab.train(&tiny(&[&UNREADABLE[..], &["rollout.reward=command", program]].concat())).expect(0, "");
    lab.run("export @run --to @model").expect(0, "exported 14 steps");
}

#[test]
fn voters_imply_replay() {
    let config = Lab::new().run("config --model m --data d --voter google/siglip").expect(0, "[replay]");
    assert!(!config.contains("[replay] share = 0.0 "), "{config}");
}

#[test]
fn an_alarm_at_the_last_step_does_not_wait_if_the_drift_check_cannot_tell() {
    let lab = Lab::new();
    let short = ["run.steps=7", "rollout.prompts_per_step=8", "optim.warmup_steps=0", "optim.learning_rate=3e-3"];
    lab.train(&[&short[..], &["eval.enabled=false", "view.count=1"]].concat()).expect(3, "cannot tell");
    lab.run("export @run --to @model").expect(1, "keep the start model");
}

#[test]
fn a_run_that_has_begun_keeps_its_sentinel_and_its_recipe() {
    let lab = Lab::new();
    lab.write_questions("rows.jsonl", 10, |_| Some(json!({"prediction": "1"})));
    let voted = ["data.train=@rows.jsonl", "data.test=", "teacher.voters=['@rows.jsonl']"];
    let config = lab.at("own.toml");
    std::fs::write(&config, "model.path = 'assets/model'\ncluster = {listen = '127.0.0.1:0', http = '127.0.0.1:0'}")
        .unwrap();
    let train = format!("train --config @own.toml --out @run --continue --set {}", voted.join(" --set "));
    lab.run(&format!("{train} --recipe ensemble --set sentinel.on_trip=note")).expect(0, "");
    lab.run(&train).expect(0, "this run is finished");
    assert!(lab.read("run/config.resolved.toml").contains("on_trip = \"note\""));
}
