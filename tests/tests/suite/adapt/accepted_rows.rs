//! A run stores its rows: looking at it needs no data, and a resume names what has changed.

use super::Project;
use serde_json::json;
use std::fs;

const TRAIN: &str = "train --model model --data rows.jsonl --recipe mm_upt_lora --short-answers --workers 1 \
                     --set run.steps=1 --set rollout.prompts_per_step=2 --set rollout.group_size=2 \
                     --set data.tiles=false --set sentinel.on_trip=note --set sentinel.drift=false";

fn train() -> Project {
    let project = Project::new();
    project.rows("rows.jsonl", |row| json!({"question": format!("What is shape {row}?")}));
    project.train("run", TRAIN);
    project
}

#[test]
fn a_run_shows_its_questions_without_its_data() {
    let project = train();
    let shown = project.output_of("ledger run show 1 0");
    assert!(shown.contains("What is shape"), "{shown}");
    fs::write(project.at("rows.jsonl"), "not the data").unwrap();
    assert_eq!(project.output_of("ledger run show 1 0"), shown);

    project.output_of("report run --to report.html");
    let report = project.read("report.html");
    assert!(report.contains("What is shape") && report.contains(";base64,"), "the images are still in their files");
}

#[test]
fn a_resume_names_the_file_that_has_changed() {
    let project = train();
    let rows = project.read("rows.jsonl");
    let image = fs::read(project.at("3.png")).unwrap();
    let assert_refused = |expected: &str| {
        project.refuses("resume run", expected);
        fs::write(project.at("rows.jsonl"), &rows).unwrap();
        fs::write(project.at("3.png"), &image).unwrap();
    };
    fs::remove_file(project.at("3.png")).unwrap();
    assert_refused("3.png is missing");
    fs::copy(project.at("4.png"), project.at("3.png")).unwrap();
    assert_refused("3.png has changed");
    fs::write(project.at("rows.jsonl"), rows.replace("shape 5?", "shape five?")).unwrap();
    assert_refused("rows.jsonl, line 6: new or changed");
    fs::write(project.at("rows.jsonl"), rows.split_once('\n').unwrap().1).unwrap();
    assert_refused("rows.jsonl has lost row 0");
    project.output_of("resume run");
}

#[test]
fn a_run_without_its_rows_stores_them_when_it_resumes() {
    let project = train();
    let stored = fs::read(project.at("run/rows.zip")).unwrap();
    fs::remove_file(project.at("run/rows.zip")).unwrap();
    assert!(project.output_of("ledger run show 1 0").contains("What is shape"));
    project.output_of("resume run");
    assert_eq!(fs::read(project.at("run/rows.zip")).unwrap(), stored);
}
