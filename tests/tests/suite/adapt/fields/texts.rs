//! How the texts of fields are spelled in labels, and taught.

use super::{LABEL, column, project_with, write_table};
use serde_json::json;
use std::fs;

const TRAIN: &str = "train --data photos --schema schema.json --workers 1 --set data.tiles=false";

#[test]
fn the_commonest_spelling_beats_that_of_the_most_trusted_voter() {
    let project = project_with(3, json!({"shop": {"type": "string"}}));
    write_table(&project, "a.csv", "shop", &["ACMELTD", "Acme Ltd", "ACMELTD"]);
    write_table(&project, "b.csv", "shop", &["Acme Ltd"; 3]);
    write_table(&project, "c.csv", "shop", &["Acme Ltd", "Acme Ltd", "Bolt"]);
    let line = format!("{LABEL} --voter a.csv --voter b.csv --voter c.csv --voter-weight a.csv=0.6");
    project.output_of(&format!("{line} --to new.jsonl"));
    assert_eq!(column(&project, "new.jsonl", "shop"), json!(vec!["Acme Ltd"; 3]));
}

#[test]
fn a_student_is_taught_its_own_spelling_unless_a_person_gave_another() {
    let project = project_with(2, json!({"shop": {"type": "string", "description": "Shop?"}}));
    project.rows("rows.jsonl", |_| json!({"question": "Shop?\nGive a very brief answer.", "response": "Ab Co"}));
    let reader = "train --model model --data rows.jsonl --recipe mm_upt_lora --short-answers --workers 1 \
                  --set objective.kind=sft --set train.lora.rank=0 --set optim.learning_rate=1e-2 --set run.steps=30 \
                  --set checkpoint.every=30 --set rollout.prompts_per_step=2 --set data.tiles=false";
    project.train("reader", reader);
    project.output_of("export reader --dtype f32 --to start");
    write_table(&project, "a.csv", "shop", &["ABCO"; 2]);
    write_table(&project, "b.csv", "shop", &["ABCO"; 2]);
    write_table(&project, "known.csv", "shop", &["AB-CO"]);
    project.train("run", &format!("{TRAIN} --model start --voter a.csv --voter b.csv --known-labels known.csv"));
    let groups = project.output_of("ledger run show 1 0") + &project.output_of("ledger run show 1 1");
    for taught in ["Ab Co", "AB-CO"] {
        assert!(groups.contains(&format!("trained on: {{\"shop\": \"{taught}\"}}")), "{groups}");
    }
}

#[test]
fn long_labels_raise_the_limit_and_may_spell_control_tokens() {
    let project = project_with(2, json!({"shop": {"type": "string"}}));
    write_table(&project, "a.csv", "shop", &[&"quay 7 ".repeat(30), "<image> <end_of_utterance>"]);
    fs::write(project.at("photos/metadata.csv"), project.read("a.csv").replace("image;", "file_name;")).unwrap();
    let voted = "--voter a.csv --voter-weight start=0";
    for (name, method) in [("voted", voted), ("given", "--recipe mm_upt_lora --set objective.kind=sft")] {
        let line = format!("{TRAIN} --model model {method} --set run.steps=6");
        let whole = project.train(name, &line);
        let config: toml::Table = project.read(&format!("{name}/config.resolved.toml")).parse().unwrap();
        assert!(config["rollout"]["max_new_tokens"].as_integer() > Some(120));
        assert_eq!(project.lines(&format!("{name}/metrics.jsonl"))[0]["reward_mean"], 1.0);

        let killed = format!("{name}-killed");
        project.kill_after(2, &killed, &line);
        assert_eq!(project.train(&killed, &line), whole);
    }
    project.train("fixed", &format!("{TRAIN} --model model {voted} --set rollout.max_new_tokens=60"));
    assert!(project.read("fixed.log").contains("the labels of 1 row take more than 60 tokens"));
}
