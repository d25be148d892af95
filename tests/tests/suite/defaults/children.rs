//! What a run takes from the run that it goes on from, and what stays behind.

use super::{Ending, Lab, PORTS};
use quorum_core::config::OnTrip;
use quorum_tests::{coordinator, copy_model};
use serde_json::json;
use std::fs;

const SHORT: [&str; 4] = ["run.steps=1", "model.path=assets/miniature-model", "eval.questions=8", "eval.samples=1"];

impl Lab {
    fn train_parent(&self, sets: &[&str]) {
        self.train_as("parent", &[&SHORT, sets].concat()).expect(0, "");
    }

    fn train_child(&self, flags: &str) -> Ending {
        self.run(&format!("train --model @parent/checkpoints/step-000001 --steps 1 --out @run {PORTS} {flags}"))
    }
}

#[test]
fn the_settings_of_the_old_files_and_an_overruled_sentinel_stay_behind() {
    let lab = Lab::new();
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({"answer": "1"})));
    fs::create_dir(lab.at("week1")).unwrap();
    for row in 0..8 {
        fs::copy(lab.at("0.png"), lab.at(&format!("week1/{row}.png"))).unwrap();
    }
    let files = ["data.train=@rows.jsonl", "data.test=@rows.jsonl", "data.image_root=@week1"];
    lab.train_parent(&[&files[..], &["sentinel.on_trip=note", "data.max_pixels=9408"]].concat());

    lab.train_child("@rows.jsonl").expect(0, "was read with another data.image_root, so this run has none");
    let config = lab.read_settings("run");
    assert_eq!((config.data.image_root.as_str(), config.data.test.as_str()), ("", ""));
    assert_eq!((config.sentinel.on_trip, config.eval.questions, config.data.max_pixels), (OnTrip::Auto, 0, 9408));
}

#[test]
fn a_child_has_a_limit_of_its_own_and_tests_on_its_new_test() {
    let lab = Lab::new();
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({"answer": "1"})));
    lab.train_parent(&["data.train=@rows.jsonl", "eval.enabled=false", "rollout.max_new_tokens=4"]);
    lab.train_child("@rows.jsonl --test @rows.jsonl --set sentinel.on_trip=note").expect(0, "");
    assert!(lab.read_settings("run").rollout.max_new_tokens >= 256);
    assert_eq!(lab.report()["eval"]["before"]["truncated"], 0.0);
}

#[test]
fn a_child_of_supervised_training_goes_on_by_grpo_and_rotates_new_options() {
    let lab = Lab::new();
    lab.write_questions("lessons.jsonl", 10, |_| Some(json!({"response": "\\boxed{1}"})));
    lab.train_parent(&["data.train=@lessons.jsonl", "objective.kind=sft", "objective.beta=0", "view.count=1"]);
    lab.write_questions("options.jsonl", 8, |_| Some(json!({"choices": ["odd", "even"]})));

    let ending = lab.train_child("@options.jsonl --set sentinel.on_trip=note");
    assert!(ending.said.contains("options: rotated"), "{}", ending.said);
    let config = lab.read_settings("run");
    assert!(config.view.rotate_options && config.objective.kind.samples());
    lab.run("export @run --step 0 --to @model").expect(0, "");
    assert!(lab.read("model/README.md").contains("(A) FIRST OPTION"));
}

#[test]
fn the_parents_training_rows_are_not_held_out() {
    let lab = Lab::new();
    lab.write_questions("first.jsonl", 10, |_| Some(json!({"answer": "1"})));
    lab.write_questions("second.jsonl", 18, |row| (row >= 10).then(|| json!({})));
    lab.train_parent(&["data.train=@first.jsonl", "data.test=@first.jsonl"]);
    lab.train_child("@second.jsonl").expect(0, "8 test rows (8 also in the training data)");
    fs::remove_dir_all(lab.at("parent")).unwrap();
    lab.run("eval @run --test @first.jsonl").expect(0, "the training data holds 10 of 10");
}

#[test]
fn an_export_keeps_the_update_of_an_earlier_run() {
    let lab = Lab::new();
    lab.train_parent(&["optim.learning_rate=1e-6", "optim.warmup_steps=0"]);
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({})));
    lab.train_child("@rows.jsonl --learning-rate 0").expect(0, "");
    lab.run("export @run --step 1 --to @model").expect(0, "as float32");
}

#[test]
fn a_card_does_not_call_a_run_untested_whose_test_was_still_due() {
    let lab = Lab::new();
    lab.train_parent(&["run.steps=2", "checkpoint.every=1"]);
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({})));
    lab.train_child("@rows.jsonl").expect(0, "");
    lab.run("export @run --step last --to @model").expect(0, "");
    assert!(lab.read("model/README.md").contains("its test had no result yet when this model was taken"));
}

#[test]
fn a_checkpoint_can_be_named_from_inside_its_run() {
    let lab = Lab::new();
    lab.train_parent(&[]);
    for (folder, model) in [("parent", "checkpoints/step-000001"), ("parent/checkpoints", "step-000001")] {
        let mut ask = coordinator(&["ask", "--model", model, "Which?"]);
        ask.current_dir(lab.at(folder)).env("QUORUM_CACHE_DIR", lab.at(&format!("cache-{}", model.len())));
        Ending::wait_for(&mut ask).expect(0, "the model is that of step 1");
    }
}

#[test]
fn an_adapter_is_merged_into_another_base_only_if_the_user_names_it() {
    let lab = Lab::new();
    copy_model(&lab.at("base"));
    lab.train_parent(&["model.path=@base", "train.lora.rank=2", "forgetting.check=false"]);
    lab.run("export @parent --step last --adapter --to @adapter").expect(0, "");
    let other = quorum_tests::repository().join("assets/miniature-model/model.safetensors");
    fs::copy(other, lab.at("base/model.safetensors")).unwrap();

    let ask = || {
        let mut command = coordinator(&["ask", "--model", "adapter", "Which?"]);
        Ending::wait_for(command.current_dir(lab.at("")).env("QUORUM_CACHE_DIR", lab.at("cache")))
    };
    ask().expect(1, "was trained on other files than those of base");
    let named = lab.read("adapter/adapter_config.json").replace("\"base\"", &json!(lab.at("base")).to_string());
    fs::write(lab.at("adapter/adapter_config.json"), named).unwrap();
    ask().expect(0, "are not those that the adapter was trained on");
}

#[test]
fn runs_whose_functions_import_other_modules_are_not_compared_by_reward() {
    let lab = Lab::new();
    let score = "from weights import WEIGHT\ndef score(completions, **_):\n    return [WEIGHT for _ in completions]\n";
    fs::write(lab.at("score.py"), score).unwrap();
    // No label is right, so only the functions could judge.
    lab.write_questions("test.jsonl", 8, |_| Some(json!({"answer": "none"})));
    for (run, weight) in [("a", 1), ("b", 20)] {
        fs::write(lab.at("weights.py"), format!("WEIGHT = {weight}\n")).unwrap();
        let reward =
            ["rollout.reward=function", "rollout.reward_functions=['@score.py:score']", "data.test=@test.jsonl"];
        lab.train_as(run, &[&SHORT[..], &reward].concat()).expect(0, "");
    }
    let said = lab.run("compare @a @b").expect(0, "rollout.reward_functions");
    assert!(said.contains("cannot tell which is better") && !said.contains("difference in reward"), "{said}");
}
