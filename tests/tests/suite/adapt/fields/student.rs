//! Training with a schema: a student of the voters, its evaluation and export, and MM-UPT by field.

use super::super::{LIMIT, teacher_answers};
use super::{LABEL, Project, column, project_with, write_table};
use quorum_tests::get;
use serde_json::{Value, json};
use std::fs;

const IMAGES: usize = 12;
const COLOURS: [&str; 3] = ["red", "green", "blue"];
const TRAIN: &str = "train --model model --data photos --schema schema.json --workers 1 --set data.tiles=false";
const VOTED: &str = "--voter a.csv --voter-weight a.csv=1";
/// Enough for the tiny model to learn the object and the three colours.
const THOROUGH: &str = "--set train.lora.rank=0 --set train.lora.projector_rank=0 --set optim.learning_rate=1e-2 \
                        --set run.steps=60 --set checkpoint.every=60 --set eval.samples=2";

/// `a.csv` has each image's colour, and a number of which the first image's is doubtful. In `test.jsonl`, the numbers
/// of half the images are others.
fn project() -> Project {
    let project = project_with(IMAGES, json!({"c": {"enum": COLOURS}, "n": {"type": "integer"}}));
    let line = |i: usize| format!("{};7;{}", COLOURS[i % 3], if i == 0 { 0.3 } else { 1.0 });
    let lines = Vec::from_iter((0..IMAGES).map(line));
    write_table(&project, "a.csv", "c;n;n_confidence", &Vec::from_iter(lines.iter().map(String::as_str)));
    let row = |i: usize| json!({"image": format!("photos/{i:02}.png"), "c": COLOURS[i % 3], "n": 7 + i % 2});
    fs::write(project.at("test.jsonl"), String::from_iter((0..6).map(|i| format!("{}\n", row(i))))).unwrap();
    project
}

/// What `ledger show` prints of each group of the first steps.
fn show_groups(project: &Project, run: &str, steps: usize, prompts: usize) -> Vec<String> {
    let show = |at: usize| project.output_of(&format!("ledger {run} show {} {}", 1 + at / prompts, at % prompts));
    (0..steps * prompts).map(show).collect()
}

#[test]
fn a_killed_student_ends_with_the_same_weights_and_doubtful_fields_leave_the_loss() {
    let project = project();
    let line = format!("{TRAIN} {VOTED} --recipe ensemble_fields");
    let whole = project.train("whole", &line);
    let voting = project.start("killed", &line);
    voting.wait_for("the voter", LIMIT, |dir| dir.join("voters/voter-1/ledger.db").exists().then_some(()));
    voting.kill();
    project.kill_after(3, "killed", &line);
    assert_eq!(project.train("killed", &line), whole);
    assert_eq!(teacher_answers(&project.at("whole"), "pool").len(), 2 * IMAGES);

    let groups = show_groups(&project, "whole", 3, 4);
    for (i, colour) in COLOURS.iter().cycle().take(IMAGES).enumerate() {
        let group = groups.iter().find(|group| group.contains(&format!("{i:02}.png"))).unwrap();
        assert!(group.contains(&format!("trained on: {{\"c\": \"{colour}\", \"n\": 7}}")), "{group}");
        assert_eq!(group.contains("left out of the loss"), i == 0, "{group}");
    }
    assert_ne!(project.train("unmasked", &format!("{line} --set vote.band_low=0")), whole);
    project.output_of("extend whole --steps 10 --workers 1");
    assert_eq!(project.lines("whole/metrics.jsonl").len(), 10);
}

#[test]
fn a_field_that_is_seldom_taught_is_named() {
    let project = project();
    write_table(&project, "a.csv", "c;n;n_confidence", &["red;7;0.3"; IMAGES]);
    project.train("run", &format!("{TRAIN} {VOTED} --recipe ensemble_fields --set run.steps=1"));
    let said = project.read("run.log");
    assert!(said.contains("sure enough to teach `n`;"), "{said}");
}

#[test]
fn replay_asks_general_questions_instead_of_the_schemas() {
    let project = project();
    let line = format!("{TRAIN} {VOTED} --recipe ensemble_replay");
    let replayed = project.train("replayed", &line);
    let history = quorum_store::ledger::Ledger::inspect(&project.at("replayed/ledger.db")).unwrap();
    assert!(history.meta["replay"].contains("What texture does it have?") && !history.meta["replay"].contains("JSON"));
    assert_ne!(replayed, project.train("plain", &format!("{line} --set replay.share=0 --set teacher.run=replayed")));
}

#[test]
fn a_student_is_evaluated_compared_and_exported_by_field() {
    let project = project();
    let report = project.start("run", &format!("{TRAIN} {VOTED} {THOROUGH} --test test.jsonl")).finish(LIMIT);
    let after = &report["eval"]["after"];
    assert_eq!(json!([after["greedy"], after["valid"], after["n"]]), json!([0.75, 1.0, 6]));
    assert_eq!(json!([after["fields"][0]["greedy"], after["fields"][1]["greedy"]]), json!([1.0, 0.5]));
    assert!(report["outcome"]["evidence"].as_str().unwrap().contains("was asked field by field"), "{report}");

    project.output_of("answer run --data photos --samples 2 --to answers.jsonl");
    assert_eq!(column(&project, "answers.jsonl", "c"), json!(COLOURS.repeat(4)));
    assert_eq!(column(&project, "answers.jsonl", "n"), json!(vec![7; IMAGES]));
    let start = "--model model --schema schema.json --set data.tiles=false";
    assert!(project.output_of(&format!("answer {start} --data photos --to none.jsonl")).contains("field by field"));
    assert!(project.lines("none.jsonl").iter().all(|line| line["n"].is_null() && line["error"].is_string()));

    project.output_of(&format!("eval {start} --test test.jsonl --set eval.samples=2 --to start.jsonl"));
    let seen = project.json("eval run --schema schema.json --against start.jsonl --json");
    let greedy = |part: &Value| json!([part["n"], part["figures"]["greedy"]["mean"]]);
    let parts = [&seen["all"], &seen["change"], &seen["fields"]["c"], &seen["field_changes"]["n"]];
    assert_eq!(parts.map(greedy), [json!([6, 0.75]), json!([6, 0.75]), json!([6, 1.0]), json!([6, 0.5])]);

    let found = project.json("compare run --by-labels --json");
    let wins = |part: &Value| json!([part["rows"], part["wins"]]);
    assert_eq!(
        [&found, &found["fields"][0], &found["fields"][1]].map(wins),
        [json!([12, 9]), json!([6, 6]), json!([6, 3])]
    );
    let valid = json!({"images": 6, "start": 0, "candidate": 6, "both": 0, "start_asked_by_field": true});
    assert_eq!(found["valid_json"], valid);
    assert_eq!(found["outcome"]["line"], report["outcome"]["line"]);
    assert!(found["outcome"]["line"].as_str().unwrap().contains("every image the same value for `n`"), "{found}");

    // By the start model's own labels, which are all wrong, it is the better reader although it writes no JSON.
    project.output_of("label test.jsonl --schema schema.json --voter model --set data.tiles=false --to own.jsonl");
    let own = project.lines("own.jsonl").into_iter().map(|line| json!({"image": line["image"], "c": line["c"]}));
    fs::write(project.at("colours.jsonl"), String::from_iter(own.map(|line| format!("{line}\n")))).unwrap();
    let found = project.json("compare run --data colours.jsonl --by-labels --json");
    assert_eq!(json!([found["start_accuracy"]["mean"], found["gain"]["change"]]), json!([1.0, -1.0]));

    project.output_of("export run --step last --to trained --dtype f32");
    let prompt = project.read("trained/prompt.txt");
    assert!(project.output_of("ledger run show 1 0").contains(&prompt));
    assert!(project.read("trained/README.md").contains(&Value::from(prompt.as_str()).to_string()));
    assert_eq!(
        serde_json::from_str::<Value>(&project.read("trained/schema.json")).unwrap()["required"],
        json!(["c", "n"])
    );
    // The prompt alone, without the schema, gives the object.
    let mut ask = project.command("ask --model trained --image photos/01.png --set eval.max_new_tokens=40");
    assert_eq!(quorum_tests::stdout(ask.arg(prompt)).trim(), r#"{"c": "green", "n": 7}"#);
}

#[test]
fn mm_upt_rewards_each_field_by_the_majority_or_by_the_voters() {
    let project = project();
    project.train("student", &format!("{TRAIN} {VOTED} {THOROUGH}"));
    project.output_of("export student --dtype f32 --to trained");
    let line = "train --model trained --data photos --schema schema.json --recipe mm_upt_lora --workers 1 --set \
                data.tiles=false --set run.steps=6 --set rollout.prompts_per_step=4 --set rollout.temperature=0.9";
    let whole = project.train("own", line);
    let metrics = project.lines("own/metrics.jsonl");
    let sum = |key: &str| metrics.iter().map(|step| step[key].as_f64().unwrap()).sum::<f64>();
    assert!((sum("agreement_by_field/c") + sum("agreement_by_field/n") - 2.0 * sum("agreement_mean")).abs() < 1e-4);
    assert!(sum("groups_used") > 0.0, "{metrics:?}");
    assert!(sum("reward_mean") > 3.0, "{metrics:?}");

    project.kill_after(1, "killed", line);
    assert_eq!(project.train("killed", line), whole);

    // The model says 7, so against these labels only its colours earn a reward.
    fs::write(project.at("b.csv"), project.read("a.csv").replace(";7;", ";8;")).unwrap();
    let voted = project.start("voted", &format!("{line} --voter b.csv --voter-weight b.csv=1 --stay"));
    voted.wait_for_steps(6, LIMIT);
    let rewards =
        Vec::from_iter(project.lines("voted/metrics.jsonl").iter().map(|step| step["reward_mean"].as_f64().unwrap()));
    assert!(rewards.iter().all(|reward| (0.2..=0.5).contains(reward)), "{rewards:?}");
    let endpoints: Value = serde_json::from_str(&project.read("voted/endpoints.json")).unwrap();
    let page = |path: &str| get(&format!("http://{}/{path}", endpoints["http"].as_str().unwrap())).text().unwrap();
    assert!(page("metrics").contains(r#"quorum_vote_field_agreement_ratio{dataset="train",field="n"}"#));
    assert!(page("api/v1/steps?keys=agreement_by_field").contains("agreement_by_field/c"));
    let voters: Value = serde_json::from_str(&page("api/v1/voters")).unwrap();
    let differing = voters["rows"].as_array().unwrap();
    let is_of_an_image = |cell: &Value| cell["row"].as_u64() < Some(IMAGES as u64) && cell["field"].is_string();
    assert!(differing.len() > IMAGES / 2, "{voters}");
    assert!(differing.iter().all(is_of_an_image), "{voters}");
    voted.kill();
}

#[test]
fn a_table_with_a_column_for_each_field_is_trained_on_as_it_is() {
    let project = project();
    let line = "train --model model --schema schema.json --recipe mm_upt_lora --set objective.kind=sft --workers 1 \
                --set data.tiles=false --set run.steps=2";
    let labelled = project.train("labelled", &format!("{line} --data test.jsonl"));
    fs::write(project.at("other.jsonl"), project.read("test.jsonl").replace("8}", "9}")).unwrap();
    assert_ne!(project.train("changed", &format!("{line} --data other.jsonl")), labelled);
    project.refuses(
        &format!("{line} --data test.jsonl --set rollout.max_new_tokens=5 --out short"),
        "the labels of 6 rows",
    );
}

#[test]
fn what_cannot_be_trained_or_graded_with_a_schema_is_refused() {
    let project = project();
    fs::write(project.at("wrong.jsonl"), project.read("test.jsonl").replace("green", "grey")).unwrap();
    let eval = "eval --model model --schema schema.json";
    for (line, expected) in [
        (format!("{TRAIN} --recipe adapt --out run"), "give --voter"),
        (format!("{TRAIN} --question Why? --out run"), "remove --question"),
        (format!("{TRAIN} --recipe grpo --set data.train_labels=a.csv --out run"), "labels are columns of the data"),
        (format!("{eval} --test photos"), "a column for each field (c, n)"),
        (format!("{eval} --test wrong.jsonl"), "line 2"),
        (format!("{eval} --test test.jsonl --metric anls"), "remove --metric"),
    ] {
        project.refuses(&line, expected);
    }
    let plan = project.json("plan --model model --data photos --schema schema.json --voter a.csv --json");
    assert_eq!(json!([plan["prompts"]["records"], plan["batch"]["steps"]]), json!([IMAGES, 6]));
}

#[test]
fn training_reuses_the_answers_and_corrections_of_label() {
    let project = project();
    project.output_of(&format!("{LABEL} --model model {VOTED} --set data.tiles=false --to out.csv"));
    fs::write(project.at("out.csv"), project.read("out.csv").replacen(",7,", ",5,", 1)).unwrap();
    project.train("run", &format!("{TRAIN} {VOTED} --known-labels out.csv --set vote.band_low=0.5 --set run.steps=3"));
    assert!(project.read("run.log").contains("model keeps its answers to 24"), "{}", project.read("run.log"));
    let corrected = show_groups(&project, "run", 3, 4).into_iter().find(|group| group.contains("00.png")).unwrap();
    assert!(
        corrected.contains(r#"trained on: {"c": "red", "n": 5}"#) && !corrected.contains("left out"),
        "{corrected}"
    );
}

#[test]
fn a_voter_has_a_token_limit_of_its_own() {
    let project = project_with(2, json!({"shop": {"type": "string"}}));
    write_table(&project, "a.csv", "shop", &["Acme", "Bolt"]);
    // No response ends in time, so the run stops and leaves the voter's settings behind.
    project.refuses(&format!("{TRAIN} {VOTED} --set teacher.max_new_tokens=3 --out run"), "cut off by the token limit");
    let limit =
        |file: &str| project.read(file).parse::<toml::Table>().unwrap()["rollout"]["max_new_tokens"].as_integer();
    assert_eq!(["run/voters/voter-1.toml", "run/config.resolved.toml"].map(limit), [Some(3), Some(82)]);
}
