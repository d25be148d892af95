//! What a new user is told before and after a run.

use super::{ADAPT, Project};
use serde_json::Value;
use std::fs;

#[test]
fn a_run_that_trains_all_weights_without_a_recipe_is_told_which_one_suits() {
    let project = Project::new();
    let start = "--model model --data rows.jsonl --set train.lora.rank=0 --set teacher.samples=0";
    let short = "--set run.steps=1 --set rollout.prompts_per_step=2 --set rollout.max_new_tokens=2";
    for command in ["plan".to_owned(), format!("train {short} --out run")] {
        let output = project.output_of(&format!("{command} {start}")).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(output.contains("add --recipe adapt (about "), "{output}");
        assert!(output.matches(" here)").count() == 2, "{output}");
    }
    assert!(project.read("run/config.resolved.toml").contains("kind = \"grpo\""), "the default is still MM-UPT");
    for chosen in ["--recipe mm_upt", "--recipe adapt", "--voter siglip --choices choices.txt"] {
        assert!(
            !project.output_of(&format!("plan --model model --data rows.jsonl {chosen}")).contains("add --recipe"),
            "{chosen}"
        );
    }
    project.rows("rows.jsonl", |i| serde_json::json!({"question": format!("Why {i}?")}));
    assert!(!project.output_of(&format!("plan {start}")).contains("add --recipe"));
}

#[test]
fn plan_times_each_phase_and_names_the_voters_that_it_cannot_time() {
    let project = Project::new();
    fs::write(project.at("votes.csv"), "image,label\n0.png,red\n").unwrap();
    let plan = "plan --model model --data rows.jsonl --choices choices.txt --voter siglip --voter votes.csv";
    let time = project.json(&format!("{plan} --json"))["time"].take();
    let phases = time["phases"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(phases.iter().map(|phase| &phase[0])),
        ["loading", "voter siglip", "labelling", "training"]
    );
    assert!(phases.iter().all(|phase| phase[1][0].as_f64().unwrap() > 0.0), "{time}");
    assert_eq!(time["uncounted"][0], "votes.csv");
    assert_eq!(project.json(&format!("{plan} --json --device auto:8xH100-80GB"))["time"], Value::Null);
}

#[test]
fn self_training_shows_only_what_it_did() {
    let project = Project::new();
    fs::write(project.at("few.jsonl"), Vec::from_iter(project.read("rows.jsonl").lines().take(12)).join("\n")).unwrap();
    let trained = project.output_of(&format!("{} --out run", ADAPT.replace("rows.jsonl", "few.jsonl")));
    assert!(
        trained.contains("next: measure it with quorum compare run --data") && trained.contains(" rows/"),
        "{trained}"
    );
    let shown = project.output_of("ledger run show 1 0");
    for word in ["reward", "agreement", "version", "lease", "spell", "tok/s", "does not recur"] {
        assert!(!trained.contains(word), "{word}: {trained}{shown}");
        assert!(!shown.contains(word), "{word}: {trained}{shown}");
    }
    project.output_of("export run --to trained");
    let card = project.read("trained/README.md");
    assert!(!card.contains("most similar images") && !card.contains("each answer's share"), "too few rows: {card}");
    assert!(project.output_of("ledger run find --question 10").contains("10.png"));
}
