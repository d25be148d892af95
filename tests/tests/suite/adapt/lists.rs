//! Lists of answers and class folders as people have them, through whole commands.

use super::{ADAPT, Project, ROWS};
use itertools::Itertools;
use serde_json::{Value, json};
use std::fs;

#[test]
fn the_model_gets_natural_words_and_outputs_keep_names_and_ids() {
    let project = Project::new();
    fs::write(project.at("plain.txt"), "dark red\ndark green\nblue\n").unwrap();
    fs::write(project.at("classes.csv"), "id;name\n7;dark_red\n8;dark_green\n9;blue\n").unwrap();
    let answer = |list: &str| {
        project.output_of(&format!("answer --model model --data rows.jsonl --choices {list} --to {list}.jsonl"))
    };
    answer("plain.txt");
    let log = answer("classes.csv");
    let shown =
        r#"3 answers: dark_red (id 7; asked as "dark red"), dark_green (id 8; asked as "dark green"), blue (id 9)"#;
    for expected in [shown, "only 0 of 16 free responses", "gives the choices only"] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    for (plain, own) in project.lines("plain.txt.jsonl").iter().zip_eq(project.lines("classes.csv.jsonl")) {
        let at = ["dark red", "dark green", "blue"].iter().position(|name| plain["answer"] == *name).unwrap();
        assert!(own["answer"] == ["dark_red", "dark_green", "blue"][at], "{own}");
        assert!(own["answer_id"] == ["7", "8", "9"][at], "{own}");
        assert_eq!(own["response"], plain["response"]);
    }
    project.output_of("label --voter siglip --data rows.jsonl --choices classes.csv --to labels.jsonl");
    let pairs = [("dark_red", "7"), ("dark_green", "8"), ("blue", "9")];
    let is_listed = |row: &Value| pairs.iter().any(|(name, id)| row["label"] == *name && row["label_id"] == *id);
    assert!(project.lines("labels.jsonl").iter().all(is_listed));
}

#[test]
fn class_folders_label_an_evaluation_and_never_the_training() {
    let project = Project::new();
    // Folders named after the model's own answers, so that some of its answers are right.
    project.output_of("answer --model model --data rows.jsonl --choices choices.txt --to own.jsonl");
    for (i, row) in project.lines("own.jsonl").iter().enumerate() {
        let folder = project.at("photos").join(if i == 0 { "amber" } else { row["answer"].as_str().unwrap() });
        fs::create_dir_all(&folder).unwrap();
        fs::copy(project.at(&format!("{i}.png")), folder.join(format!("{i}.png"))).unwrap();
    }
    let train = "train --model model --data photos --question Colour? --recipe adapt --choices photos";
    project.train("run", train);
    let shown = |set: &str| {
        let line = format!("data show --model model --{set} photos --question Colour? --json --limit 1");
        project.json(&line)["labels"].to_string()
    };
    assert_eq!([shown("data"), shown("test")], ["[]", r#"["amber"]"#]);
    let seen = project.json("eval --model model --test photos --question Colour? --choices choices.txt --json");
    project.output_of("answer --model model --data photos --question Colour? --choices choices.txt --to out.jsonl");
    let is_right = |row: &&Value| row["id"].as_str().unwrap().starts_with(row["answer"].as_str().unwrap());
    let right = project.lines("out.jsonl").iter().filter(is_right).count();
    assert!(right > 0, "{right} {seen}");
    assert!(seen["all"]["figures"]["greedy"]["mean"] == right as f64 / ROWS as f64, "{right} {seen}");
    assert!(project.json("compare run --data photos --by-labels --json")["start_accuracy"].is_object());
    project.output_of("export run --adapter --to adapter");
    let adapter: Value = serde_json::from_str(&project.read("adapter/adapter_config.json")).unwrap();
    assert_eq!(adapter["base_model_name_or_path"], "model");
}

#[test]
fn a_voter_that_avoids_the_choices_and_a_comparison_by_its_labels_are_reported() {
    let project = Project::new();
    let log = project.output_of("label rows.jsonl --voter model --choices choices.txt --to labels.jsonl");
    assert!(log.contains("gives the choices only"), "{log}");
    project.train("run", ADAPT);
    let log = project.output_of("compare run labels.jsonl --by-labels");
    assert!(log.contains("`quorum label` wrote these labels"), "{log}");
}

#[test]
fn a_table_without_questions_is_enough_for_a_contrastive_voter() {
    let project = Project::new();
    fs::write(project.at("bare.csv"), "image\n0.png\n1.png\n").unwrap();
    project.output_of("label --data bare.csv --voter siglip --choices choices.txt --to out.jsonl");
    assert_eq!(project.lines("out.jsonl").len(), 2);
}

#[test]
fn a_model_that_denies_a_listed_answer_is_stopped_until_the_list_has_its_words() {
    let project = Project::new();
    project.rows("denials.jsonl", |_| json!({"question": "Rust?", "response": "No rust."}));
    let sft = "--set objective.kind=sft --set objective.beta=0 --set optim.learning_rate=0.01 --set run.steps=30";
    let small = "--set rollout.prompts_per_step=2 --set optim.gradient_batches=1 --set data.tiles=false --set \
                 checkpoint.every=30";
    project.train("denies", &format!("train --model model --data denials.jsonl --short-answers {sft} {small}"));
    let answer = "answer denies --data denials.jsonl --choices choices.txt --to out.jsonl";
    fs::write(project.at("choices.txt"), "clean\nrust\n").unwrap();
    project.refuses(answer, r#"deny a listed answer, such as "No rust.""#);
    // Resuming cannot help, so no such advice follows.
    project.output_of("export denies --to start");
    let train = "train --model start --data denials.jsonl --recipe adapt --choices choices.txt --set run.dir=again";
    project.refuses(train, "and start again\n");
    fs::write(project.at("choices.txt"), "clean, no rust\nrust\n").unwrap();
    project.output_of(answer);
    assert!(project.lines("out.jsonl").iter().all(|row| row["answer"] == "clean"));
}
