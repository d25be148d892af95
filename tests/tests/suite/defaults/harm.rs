//! No run hands back a worse model in silence, whatever rewarded it.

use super::{LIMIT, Lab, PORTS};
use quorum_tests::{Cluster, Pauses};
use serde_json::{Value, json};
use std::fs;

const MODEL: &str = "--model assets/miniature-model";
const BRIEF: &str = "def brief(completions, **_):\n    return [-len(str(one)) / 100 for one in completions]\n";
/// Without a trial, the run trains all weights.
const FULL: &str = "--set train.lora.rank=0 --set rollout.prompts_per_step=8 --set rollout.group_size=4 --set \
                    rollout.max_new_tokens=32 --set optim.gradient_batches=1 --set eval.samples=1";

impl Lab {
    /// Writes 64 training rows, with and without labels, a test of 48 other rows, and a reward for brevity.
    fn write_digits(&self) {
        let path = quorum_tests::repository().join("assets/data/validation.parquet");
        let data = quorum_data::Dataset::open(&path, &Default::default()).unwrap();
        let label = |row: usize| json!({"answer": data.records()[row].answer});
        self.write_questions("labelled.jsonl", 64, |row| Some(label(row)));
        self.write_questions("rows.jsonl", 64, |_| Some(json!({})));
        self.write_questions("test.jsonl", 112, |row| (row >= 64).then(|| label(row)));
        fs::write(self.at("brief.py"), BRIEF).unwrap();
    }

    /// Trains until Ctrl-C after the first step, before its metrics show any harm.
    fn interrupt(&self, run: &str, rate: &str) {
        let dir = self.at(run);
        let data = self.expand("data.train=@rows.jsonl");
        let sets = ["rollout.prompts_per_step=8", "checkpoint.every=8", "optim.warmup_steps=0", rate, &data];
        let mut command = quorum_tests::small(&dir, 1, &[&crate::drift::RUINOUS[..], &sets].concat());
        let pauses = Pauses::new(&mut command, &dir, &[1]);
        let mut cluster = Cluster::spawn(&dir, &mut command);
        pauses.wait_for(&cluster, 1, LIMIT);
        quorum_tests::signal(cluster.pid(), libc::SIGINT);
        pauses.release(1);
        assert_eq!(cluster.status(LIMIT).code(), Some(128 + libc::SIGINT), "{}", cluster.log());
    }

    fn measure_accuracy(&self, model: &str) -> f64 {
        self.run(&format!("eval {model} --test @test.jsonl --set eval.samples=1 --to @graded.jsonl")).expect(0, "");
        let grades = self.read_column("graded.jsonl", "greedy");
        fs::remove_file(self.at("graded.jsonl")).unwrap();
        grades.iter().filter(|grade| **grade == true).count() as f64 / grades.len() as f64
    }
}

#[test]
fn the_trial_keeps_the_bare_question_where_instructions_confuse_the_model() {
    let lab = Lab::new();
    lab.write_digits();
    let mut lines = String::new();
    for (row, line) in lab.read("rows.jsonl").lines().enumerate() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        if row % 4 != 0 {
            line["question"] = "Is it even? Yes or no.".into();
        }
        lines += &format!("{line}\n");
    }
    fs::write(lab.at("mixed.jsonl"), lines).unwrap();
    for seed in 1..=4 {
        let said = lab.run(&format!("probe @mixed.jsonl {MODEL} --prompts 8 --seed {seed}")).said;
        assert!(said.contains("prompt: the bare question"), "{said}");
    }
}

#[test]
fn the_trials_limit_cuts_off_nothing_that_the_start_model_says() {
    let lab = Lab::new();
    lab.write_digits();
    let line = format!("train @labelled.jsonl {MODEL} --test @test.jsonl --steps 1 --seed 3 --out @run {PORTS}");
    let said = lab.run(&line).expect(0, "with its choices, the run takes about");
    assert!(said.contains("which this run does not learn from; to use them, add --reward ground_truth"), "{said}");
    assert_eq!(lab.read_settings("run").rollout.max_new_tokens, 256);
    assert_eq!(lab.report()["eval"]["before"]["truncated"], 0.0);
    lab.run("export @run --step last --to @model").expect(0, "");
    // That is half of this model's context.
    assert!(lab.read("model/generation_config.json").contains("\"max_new_tokens\": 512"));
}

#[test]
fn a_prompt_that_ruins_the_model_is_not_exported() {
    let lab = Lab::new();
    lab.write_digits();
    let prompt = "--set data.suffix=method --set rollout.reward=random --learning-rate 1e-6";
    let line = format!("train @rows.jsonl {MODEL} --test @test.jsonl {FULL} {prompt} --steps 1 --out @run {PORTS}");
    lab.run(&line).expect(0, "points lower than the start model's with the bare question");
    assert_eq!(lab.report()["outcome"]["level"], "worse");
    lab.run("compare @run --by-labels").expect(0, "with the bare");
    // An interrupted run has not asked the bare question yet.
    fs::remove_file(lab.at("run/prompt.json")).unwrap();
    lab.run("export @run --to @model").expect(1, "with the bare question");
    lab.run("export @run --step 0 --to @model").expect(0, "warning: this model was measured as worse");
}

#[test]
fn an_instruction_in_a_template_is_held_against_the_bare_question_with_a_test_or_by_compare() {
    let lab = Lab::new();
    lab.write_digits();
    let prompt = "--question {question}_Answer_briefly. --set data.suffix= --reward ground_truth --learning-rate 1e-5";
    let line = format!("train @labelled.jsonl {MODEL} {FULL} {prompt} --steps 1 {PORTS}");
    lab.run(&format!("{line} --test @test.jsonl --out @tested")).expect(0, "with the bare question");
    lab.run(&format!("{line} --out @compared")).expect(0, "");
    lab.run("compare @compared --data @test.jsonl --by-labels").expect(0, "worse: after step 1");
    for run in ["tested", "compared"] {
        lab.run(&format!("export @{run} --to @model")).expect(1, "with the bare question");
    }
}

#[test]
fn a_reward_function_gets_no_instruction_if_the_model_boxes_its_answers_already() {
    let lab = Lab::new();
    lab.write_digits();
    let line = format!("train @rows.jsonl {MODEL} --reward @brief.py:brief --steps 1 --out @run {PORTS}");
    lab.run(&line).expect(0, "prompt: the bare question");
    assert_eq!(lab.read_settings("run").data.suffix, "");

    fs::write(lab.at("brief.py"), BRIEF.replace("100", "7")).unwrap();
    let child = format!("train @rows.jsonl --model @run/checkpoints/step-000001 --steps 1 --out @child {PORTS}");
    lab.run(&child).expect(0, "uses that run's copy of");
}

#[test]
fn a_decline_that_stops_no_run_still_holds_the_export_back() {
    let lab = Lab::new();
    lab.write_digits();
    for (run, method) in [
        ("short", "--learning-rate 1e-1 --steps 4"),
        ("shrunk", "--reward @brief.py:brief --learning-rate 3e-2 --steps 16"),
    ] {
        lab.run(&format!("train @rows.jsonl {MODEL} {FULL} --set data.suffix= {method} --out @{run} {PORTS}"));
        assert!(lab.measure_accuracy(&format!("@{run} --step last")) < 0.5, "{run}");
        lab.run(&format!("export @{run} --to @model")).expect(1, "is known to be from before");
    }
}

#[test]
fn an_interrupted_run_is_checked_for_drift_before_any_command_takes_its_model() {
    let lab = Lab::new();
    lab.write_digits();
    lab.interrupt("ruined", "optim.learning_rate=1e-3");
    assert!(lab.measure_accuracy("@ruined --step last") < 0.5);
    for command in [
        "export @ruined --to @model",
        "answer @ruined --data @rows.jsonl --to @answers.jsonl",
        "ask @ruined Which? --image @0.png",
        "train @rows.jsonl --model @ruined --steps 1 --out @child",
    ] {
        lab.run(command).expect(1, "is known to be from before the drift");
        fs::remove_file(lab.at("ruined/drift.jsonl")).unwrap();
    }
    // A check that cannot be made clears nothing.
    fs::write(lab.at("ruined/drift.work"), "").unwrap();
    lab.run("export @ruined --to @model").expect(1, "is not checked for drift");
    fs::remove_file(lab.at("ruined/drift.work")).unwrap();
    lab.run("export @ruined --to @model").expect(1, "before the drift");
    lab.run("export @ruined --step last --to @insisted").expect(0, "warning: this model has drifted");
    lab.run("report @ruined --to @report.html").expect(0, "");

    lab.interrupt("sound", "optim.learning_rate=1e-6");
    // Neither other data nor the command's own flags count against the model.
    let rows = lab.read("rows.jsonl");
    fs::write(lab.at("rows.jsonl"), Vec::from_iter(rows.lines().rev()).join("\n")).unwrap();
    lab.run("export @sound --to @model").expect(1, "has changed since the run began");
    fs::write(lab.at("rows.jsonl"), rows).unwrap();
    fs::write(lab.at("pets.txt"), "cat\ndog\n").unwrap();
    let answer = "answer @sound --data @test.jsonl --question Which? --choices @pets.txt --to @pets.jsonl";
    lab.run(answer).expect(0, "the model has lost 0 % of the start model's");
    assert!(!lab.run("export @sound --to @again").expect(0, "exported").contains("drift check"));
}

#[test]
fn accuracy_overrules_a_reward_that_ruins_it() {
    let lab = Lab::new();
    lab.write_digits();
    let reward = "--reward @brief.py:brief --set data.suffix= --learning-rate 3e-2 --set sentinel.on_trip=note";
    let line = format!("train @rows.jsonl {MODEL} --test @test.jsonl {FULL} {reward} --steps 4 --out @run {PORTS}");
    let said = lab.run(&line).expect(0, "worse: after step 4, accuracy is");
    assert!(said.contains(": 0 fixed, "), "{said}");
    lab.run("export @run --to @model").expect(1, "measured as worse");
}

#[test]
fn a_collapse_of_the_reward_stops_a_run_with_labels_and_no_export_comes_from_after_it() {
    let lab = Lab::new();
    lab.write_digits();
    let ruinous = "--reward ground_truth --set data.suffix= --learning-rate 2e-2 --set optim.warmup_steps=8";
    let line = format!("train @labelled.jsonl {MODEL} {FULL} {ruinous} --steps 20 {PORTS}");
    lab.run(&format!("{line} --out @run")).expect(3, "the sentinel ended the run");
    lab.run("export @run --to @model").expect(1, "is known to be from before the sentinel's alarm");
    lab.run(&format!("{line} --out @overruled --set sentinel.on_trip=note")).expect(0, "");
    lab.run("export @overruled --to @model").expect(1, "is known to be from before the fall of its reward");
}

#[test]
fn a_stopped_run_tests_the_checkpoint_that_it_exports_and_is_compared_by_it() {
    let lab = Lab::new();
    let tested = ["eval.enabled=true", "eval.questions=48", "eval.samples=1"];
    lab.train(&[&crate::drift::RUINOUS[..], &tested].concat()).expect(3, "drift");
    let good = lab.report()["export_step"].as_u64().unwrap();
    assert!(0 < good && good < lab.report()["steps"].as_u64().unwrap());
    lab.run("export @run --to @model").expect(0, &format!("exported {good} steps"));
    assert!(!lab.read("model/README.md").contains("not measured"));

    lab.train_as("other", &["run.steps=1", "eval.questions=48", "eval.samples=1"]).expect(0, "");
    lab.run("compare @other @run --json").expect(0, &format!("\"measured_step\": {good},"));
    fs::remove_dir_all(lab.at("run/compare")).unwrap();
    lab.run("export @run --to @again").expect(0, &format!("testing the model of step {good} first"));
    assert!(!lab.read("again/README.md").contains("not measured"));
}

/// The reward, the test, the learning rate and the parent vary. Each pair of their values meets at least once.
#[test]
fn no_plain_export_is_clearly_worse_and_no_headline_contradicts_its_table() {
    const REWARDS: [&str; 3] = ["", "--reward ground_truth", "--reward @brief.py:brief"];
    const RATES: [&str; 3] = ["1e-5", "2e-3", "5e-2"];
    // On 48 rows, a loss of a quarter is far beyond chance.
    const CLEAR_LOSS: f64 = 0.25;

    let lab = Lab::new();
    lab.write_digits();
    let common = format!("@labelled.jsonl {FULL} --set data.suffix= --set checkpoint.every=3 {PORTS}");
    lab.run(&format!("train {common} {MODEL} --reward ground_truth --learning-rate 1e-5 --steps 1 --out @parent"))
        .expect(0, "");
    let start = lab.measure_accuracy("--model @parent/checkpoints/step-000001");
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse::<usize>().unwrap());
    let mut exports = 0;
    for case in 0..9 {
        let reward = REWARDS[case / 3];
        let rate = RATES[case % 3];
        let has_test = !(case / 3 + case % 3 + seed).is_multiple_of(3);
        let test = if has_test { "--test @test.jsonl" } else { "" };
        let model = if (case / 3 + 2 * case + seed).is_multiple_of(3) { "--model @parent" } else { MODEL };
        let run = format!("run{case}");
        let line = format!("train {common} {model} {reward} {test} --learning-rate {rate} --steps 10 --out @{run}");
        let trained = lab.run(&format!("{line} --seed {}", seed + case));
        assert!(matches!(trained.status, Some(0 | 3)), "{line}: {}", trained.said);

        let report = quorum_tests::report(&lab.at(&run));
        if let Some([low, high]) = report["eval"]["gain"]["greedy"]["interval"].as_array().map(Vec::as_slice) {
            let level = &report["outcome"]["level"];
            assert_eq!(level == "worse", high.as_f64().unwrap() < 0.0, "{line}: {report}");
            assert_eq!(level == "improved", low.as_f64().unwrap() > 0.0, "{line}: {report}");
        }
        if lab.run(&format!("export @{run} --to @model{case}")).status == Some(0) {
            exports += 1;
            let accuracy = lab.measure_accuracy(&format!("--model @model{case}"));
            assert!(accuracy > start - CLEAR_LOSS, "{line}: from {start} to {accuracy}");
        }
    }
    assert!(exports >= 2, "{exports}");
}

#[test]
fn a_run_claims_to_use_no_label_only_if_no_other_column_may_hold_one() {
    let lab = Lab::new();
    lab.write_digits();
    lab.write_questions("leaky.jsonl", 8, |row| {
        Some(json!({"extra_info": {"index": row, "answer": "7", "letter": "B"}}))
    });
    let method = "--reward @brief.py:brief --set rollout.ground_truth=majority --set data.suffix= --steps 1";
    for (data, is_free) in [("labelled", true), ("leaky", false)] {
        let said = lab.run(&format!("train @{data}.jsonl {MODEL} {FULL} {method} --out @{data} {PORTS}")).expect(0, "");
        assert_eq!(said.contains("no label is used"), is_free, "{said}");
        assert_eq!(said.contains("can also read extra_info.letter, which may give the label away"), !is_free, "{said}");
        lab.run(&format!("export @{data} --step last --to @{data}-model")).expect(0, "");
        assert_eq!(lab.read(&format!("{data}-model/README.md")).contains("- label-free"), is_free);
    }
}

#[test]
fn folders_of_classes_may_give_the_label_away() {
    let lab = Lab::new();
    lab.write_digits();
    let mut lines = String::new();
    for (row, class) in ["odd", "even"].into_iter().cycle().take(8).enumerate() {
        fs::create_dir_all(lab.at(class)).unwrap();
        fs::copy(lab.at(&format!("{row}.png")), lab.at(&format!("{class}/{row}.png"))).unwrap();
        lines += &format!("{}\n", json!({"question": "Odd or even?", "image": format!("{class}/{row}.png")}));
    }
    fs::write(lab.at("sorted.jsonl"), lines).unwrap();
    let method = "--reward @brief.py:brief --set rollout.ground_truth=majority --set data.suffix= --steps 1";
    let line = format!("train @sorted.jsonl {MODEL} {FULL} {method} --out @run {PORTS}");
    assert!(!lab.run(&line).expect(0, "can also read image").contains("no label is used"));
}
