//! The check for forgetting. The bundled model knows digits, so they serve as the user's own other questions.

use super::{ADAPT, LIMIT, Project};
use quorum_tests::repository;
use serde_json::json;
use std::fs;

const TRAIN: &str = "train --model digits --data task.jsonl --set objective.kind=sft --set data.suffix= \
                     --set rollout.max_new_tokens=24 --set train.lora.rank=8 --set rollout.prompts_per_step=4 \
                     --set optim.gradient_batches=1 --set run.epochs=0 --set forgetting.questions=known.parquet";
const KNOWN: usize = 40;

/// The task is to answer 77, which no question about two digits has as its answer.
fn project() -> Project {
    let project = Project::new();
    std::os::unix::fs::symlink(repository().join("assets/model"), project.at("digits")).unwrap();
    project.rows("task.jsonl", |_| json!({"question": "What is it?", "response": "\\boxed{77}", "answer": "77"}));
    let digits = repository().join("assets/data/validation.parquet");
    let digits = quorum_data::Dataset::open(&digits, &Default::default()).unwrap();
    quorum_data::writer::write_parquet(&project.at("known.parquet"), &digits.records()[..KNOWN]).unwrap();
    project
}

#[test]
fn a_damaged_model_gets_a_warning_in_the_outcome_the_report_and_the_card() {
    let project = project();
    let line = format!("{TRAIN} --set run.steps=60 --set checkpoint.every=60 --set optim.learning_rate=3e-3");
    let report = project.start("run", &line).finish(LIMIT);
    let result = &report["forgetting"];
    assert_eq!(result["level"], "warning", "{report}");
    assert_eq!(report["outcome"]["other_questions"], result["line"]);
    assert!(project.read("run.log").contains("\nother questions: warning"), "{}", project.read("run.log"));

    // `answer` and `compare` grade the same questions without the check.
    let compared = project.json("compare run --data known.parquet --by-labels --json");
    let start_right = (compared["start_accuracy"]["mean"].as_f64().unwrap() * KNOWN as f64).round() as u64;
    let known =
        json!({"questions": KNOWN, "start_right": start_right, "lost": compared["losses"], "gained": compared["wins"]});
    assert_eq!(result["known"], known);
    assert_eq!(compared["forgetting"], *result);
    project.output_of("answer run --data known.parquet --to answers.jsonl");
    let leaks = project.lines("answers.jsonl").iter().filter(|line| line["answer"] == "77").count();
    assert!(leaks > 5, "{leaks}: {result}");
    assert!(result["leaks"]["trained"] == leaks, "{leaks}: {result}");

    let exported = project.output_of("export run --step last --to trained");
    assert!(exported.contains("the model has forgotten"), "{exported}");
    assert!(project.read("trained/README.md").contains(&format!("| own questions | {KNOWN} | {start_right} |")));
}

#[test]
fn the_check_can_be_turned_off_and_made_up_for_by_compare() {
    let project = project();
    let line = format!("{TRAIN} --set run.steps=1 --set optim.learning_rate=1e-5 --set forgetting.check=false");
    let report = project.start("run", &line).finish(LIMIT);
    assert!(report.get("forgetting").is_none(), "{report}");
    assert!(!project.at("run/forgetting").exists(), "{report}");
    let compare = "compare run --data task.jsonl --by-labels --set forgetting.check=true";
    let output = project.output_of(compare);
    assert!(output.contains("checking for forgetting"), "{output}");
    assert!(output.contains("\nother questions: no loss beyond chance"), "{output}");
    assert_eq!(quorum_tests::report(&project.at("run"))["forgetting"]["level"], "no_clear_loss");
    assert!(!project.output_of(compare).contains("checking for forgetting"), "the result is stored");
}

#[test]
fn a_model_that_cannot_answer_is_not_judged_and_a_wrong_path_is_refused_at_once() {
    let project = Project::new();
    project.rows("known.jsonl", |_| json!({"question": "Which word?", "answer": "harbour"}));
    let report = project.start("run", &format!("{ADAPT} --set forgetting.questions=known.jsonl")).finish(LIMIT);
    assert_eq!(report["forgetting"]["level"], "not_judged");
    assert!(!project.read("run.log").contains("the trained model answers"));
    fs::remove_file(project.at("known.jsonl")).unwrap();
    project.refuses(&format!("{ADAPT} --set forgetting.questions=known.jsonl --out refused"), "forgetting.questions");
    assert!(!project.at("refused").exists());
}
