//! Stages, typos, recommended commands and the tutorials' samples.

use super::{LIMIT, Project};
use quorum_tests::repository;
use serde_json::json;
use std::fs;

const TASK: &str = "rows.jsonl --model model --choices choices.txt";

fn list_stages(output: &str) -> Vec<&str> {
    output.lines().filter_map(|line| line.strip_prefix("stage ")).collect()
}

#[test]
fn training_and_comparing_number_their_stages() {
    let project = Project::new();
    let output =
        project.output_of(&format!("train {TASK} --voter siglip --test rows.jsonl --set run.steps=2 --out run"));
    let expected = [
        "1 of 6: the start model answers 4 general questions for replay",
        "2 of 6: model votes on 8 rows",
        "3 of 6: siglip votes on 8 rows",
        "4 of 6: evaluating the start model …",
        "5 of 6: training …",
        "6 of 6: evaluating the model of step 2 …",
    ];
    assert_eq!(list_stages(&output), expected, "{output}");

    project.rows("other.jsonl", |_| json!({"question": "Which?", "answer": "red"}));
    let output = project.output_of("compare run other.jsonl --by-labels");
    assert_eq!(list_stages(&output), ["1 of 2: the start model answers", "2 of 2: the trained model answers"]);
}

#[test]
fn data_needs_no_flag() {
    let project = Project::new();
    for (line, expected) in [
        (format!("plan {TASK}"), "24 training rows"),
        (format!("data show {TASK}"), "24 usable rows"),
        (format!("answer {TASK} --to answers.csv"), "wrote 24 rows"),
        (format!("eval {TASK}"), "24 rows"),
        ("label 0.png --voter siglip --choices choices.txt --to one.csv".into(), "wrote 1 row"),
    ] {
        let output = project.output_of(&line);
        assert!(output.contains(expected), "{line}: {output}");
    }
    project.refuses(&format!("train {TASK} --data rows.jsonl"), "named twice");
}

#[test]
fn a_typo_gets_the_right_form() {
    let project = Project::new();
    for (line, expected) in [
        ("train --group-size=3", "--set rollout.group_size="),
        ("train --lr 1e-4", "--learning-rate RATE"),
        ("train --lora-rank 8", "--set train.lora.rank="),
        ("train --output-dir x", "--out DIR"),
        ("train --voters x", "'--voter'"),
        ("label 0.png 1.png --to x.csv", "the folder ."),
        ("label rows.jsonl --voter gpt-4o --to x.csv", "/v1#gpt-4o"),
    ] {
        project.refuses(line, expected);
    }
}

#[test]
fn a_run_of_days_says_so_before_its_first_step() {
    let project = Project::new();
    let run = project.start("long", "train rows.jsonl --model model --recipe mm_upt --set run.steps=100000000");
    run.wait_for("the start", LIMIT, |_| run.log().contains("workers join at").then_some(()));
    assert!(run.log().contains("days on this machine's CPUs"), "{}", run.log());
}

#[test]
fn the_recommended_command_trains_on_corrected_labels() {
    let project = Project::new();
    fs::write(project.at("schema.json"), r#"{"properties": {"colour": {"enum": ["red", "blue"]}}}"#).unwrap();
    project.rows("votes.jsonl", |_| json!({"colour": "red"}));
    project
        .output_of("label rows.jsonl --schema schema.json --voter votes.jsonl --voter-weight votes=1 --to labels.csv");
    fs::write(project.at("labels.csv"), project.read("labels.csv").replacen(",red,", ",blue,", 1)).unwrap();

    let train = "train rows.jsonl --model model --schema schema.json --known-labels labels.csv --set run.steps=1";
    let recommended =
        format!("{train} --voter votes.jsonl --voter-weight votes=1 --voter-weight start=0 --recipe ensemble_fields");
    project.refuses(train, &format!("run: quorum {recommended}\n"));
    project.train("run", &recommended);
    assert_eq!(super::pseudo_labels(&project.at("run"))[0].as_deref(), Some("blue"));

    let shown = project.output_of("data show --model model --schema schema.json --test votes.jsonl");
    assert!(shown.contains("colour (field)"), "{shown}");
}

#[test]
fn the_samples_are_small_and_replace_nothing() {
    let project = Project::new();
    assert!(repository().join("assets/samples/samples.zip").metadata().unwrap().len() < 1_000_000);
    project.output_of("samples");
    project.output_of("samples");
    for name in ["invoices/0142.pdf", "invoice.json", "a.jsonl", "b.jsonl", "c.jsonl"] {
        let documented = fs::read(repository().join("docs/invoice").join(name)).unwrap();
        assert_eq!(fs::read(project.at("samples").join(name)).unwrap(), documented, "run assets/samples/generate.py");
    }
    let output = project.output_of("label samples/test.jsonl --voter siglip --choices samples/choices.txt --to x.csv");
    assert!(output.contains("answered 24 of 24 rows"), "{output}");

    project.refuses("samples .", "choices.txt exists");
    assert!(!project.at("photos").exists());
}
