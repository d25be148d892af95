//! Replay of the start model's answers to general questions.

use super::{ADAPT, LIMIT, Project};
use quorum_store::ledger::Ledger;
use quorum_tests::{executable, repository, stdout};
use serde_json::{Value, json};
use std::collections::HashSet;
use std::fs;
use std::process::Command;

/// The rows that a run replays, by source.
fn read_replayed(project: &Project, run: &str) -> Vec<Vec<Value>> {
    let history = Ledger::inspect(&project.at(run).join("ledger.db")).unwrap();
    let mut stored: Value = serde_json::from_str(&history.meta["replay"]).unwrap();
    serde_json::from_value(stored["sources"].take()).unwrap()
}

#[test]
fn a_replayed_row_trains_like_a_row_with_the_start_models_response() {
    let project = Project::new();
    fs::create_dir(project.at("digits")).unwrap();
    for file in fs::read_dir(repository().join("assets/model")).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), project.at("digits").join(file.file_name())).unwrap();
    }
    // A sampled response ends with its stop token, so the template must write nothing after that.
    let template = project.read("digits/chat_template.json");
    let line_end = r"<|im_end|>{% if message['role'] != 'assistant' %}{{ '\\n' }}{% endif %}";
    fs::write(project.at("digits/chat_template.json"), template.replace(r"<|im_end|>\n", line_end)).unwrap();
    let task = json!({"image": "0.png", "question": "What is the sum?", "response": "7"});
    let mut general = json!({"image": "1.png", "question": "Which digit is larger?"});
    fs::write(project.at("task.jsonl"), task.to_string()).unwrap();
    fs::write(project.at("general.jsonl"), general.to_string()).unwrap();
    project.output_of("answer --model digits --data general.jsonl --set data.suffix= --to answer.jsonl");
    let answered = &project.lines("answer.jsonl")[0];
    assert_eq!(answered["finish_reason"], "stop");
    general["response"] = answered["response"].clone();
    fs::write(project.at("both.jsonl"), format!("{task}\n{general}\n")).unwrap();

    let train = "train --model digits --set objective.kind=sft --set data.suffix= --set run.epochs=0 --set run.steps=2 \
                 --set optim.gradient_batches=1 --set optim.learning_rate=1e-3";
    let replay = "--set replay.share=0.5 --set replay.sources=['general.jsonl']";
    let replayed = project.train("replayed", &format!("{train} --data task.jsonl {replay}"));
    assert_eq!(replayed, project.train("both", &format!("{train} --data both.jsonl")));
    assert_ne!(replayed, project.train("alone", &format!("{train} --data task.jsonl")));

    fs::copy(project.at("2.png"), project.at("1.png")).unwrap();
    project.output_of("extend replayed --steps 3");
    project.refuses("resume replayed", "lacks images that this run replays");
}

#[test]
fn a_run_with_replay_ends_with_the_same_weights_wherever_it_is_killed() {
    let project = Project::new();
    let line = format!("{ADAPT} --set replay.share=0.25 --set run.epochs=2");
    let whole = project.train("whole", &line);
    project.output_of(&format!("{line} --answers-only --out killed"));
    assert!(!project.at("killed/replay").exists(), "pseudo-labels alone need no replay");
    let answering = project.start("killed", &line);
    answering.wait_for("the answers", LIMIT, |dir| dir.join("replay/run/ledger.db").exists().then_some(()));
    answering.kill();
    project.kill_after(3, "killed", &line);
    assert_eq!(project.train("killed", &line), whole);
    assert!(!project.at("killed/replay").exists());

    // Eight steps replay two rows each, which the two sources share.
    let sources = read_replayed(&project, "whole");
    assert_eq!(Vec::from_iter(sources.iter().map(Vec::len)), [8, 8]);
    let own: HashSet<Value> = (0..24).map(|i| json!(hash_file(&project, &format!("{i}.png")))).collect();
    assert!(sources[0].iter().all(|row| own.contains(&row["images"][0])));
    assert!(sources[1].iter().all(|row| !own.contains(&row["images"][0])));
    for step in project.lines("whole/metrics.jsonl") {
        let groups = ["groups_used", "groups_dropped"].map(|key| step[key].as_f64().unwrap());
        assert_eq!(groups[0] + groups[1], 6.0, "replayed rows are no groups of the task: {step}");
    }
    project.output_of("export whole --to trained");
    assert!(project.read("trained/README.md").contains("2 of 8 rows replayed"));
}

#[test]
fn a_worker_started_by_hand_answers_for_replay_and_then_serves_the_run() {
    let project = Project::new();
    let line = format!("{ADAPT} --set replay.share=0.25");
    let run = project.start("run", &format!("{line} --workers 0"));
    let members = ["rollout-worker", "learner"].map(|name| {
        let mut member = Command::new(executable(name));
        member.arg("--coordinator-file").arg(project.at("run/endpoints.json")).args(["--join-seconds", "240"]);
        member.env("QUORUM_CACHE_DIR", project.at("cache"));
        std::thread::spawn(move || stdout(&mut member))
    });
    assert_eq!(run.finish(LIMIT)["weights_sha256"], project.train("local", &line));
    members.into_iter().for_each(|member| drop(member.join().unwrap()));
}

#[test]
fn a_listed_answer_is_not_replayed_for_the_users_own_images() {
    let project = Project::new();
    std::os::unix::fs::symlink(repository().join("assets/model"), project.at("digits")).unwrap();
    let rows = (0..8).map(|i| json!({"image": format!("{i}.png"), "question": "What is the sum?", "response": "7"}));
    fs::write(project.at("task.jsonl"), String::from_iter(rows.map(|row| format!("{row}\n")))).unwrap();
    let replay = |run: &str, listed: &str| {
        let train = "train --model digits --data task.jsonl --set objective.kind=sft --set run.epochs=2 \
                     --set replay.share=0.5 --set replay.sources=['own']";
        project.train(run, &format!("{train} --set data.choices=[['{listed}'],['zebra']]"));
        let rows = read_replayed(&project, run).remove(0);
        Vec::from_iter(rows.iter().map(|row| row["response"].as_str().unwrap().to_owned()))
    };
    let all = replay("all", "giraffe");
    let numbers = |text: &str| Vec::from_iter(text.split(|c: char| !c.is_alphanumeric()).flat_map(str::parse::<u32>));
    let count = |number: &u32| all.iter().filter(|text| numbers(text).contains(number)).count();
    let rarest = all.iter().flat_map(|text| numbers(text)).min_by_key(count).unwrap();
    let others = Vec::from_iter(all.iter().filter(|text| !numbers(text).contains(&rarest)).cloned());
    assert_eq!(replay("others", &rarest.to_string()), others);
}

fn hash_file(project: &Project, name: &str) -> String {
    quorum_data::ImageBytes::new(fs::read(project.at(name)).unwrap(), None).hash()
}

#[test]
fn a_source_that_cannot_be_replayed_is_refused() {
    let project = Project::new();
    let line = format!("{ADAPT} --set replay.share=0.25");
    project.refuses(&format!("{line} --set replay.sources=['missing.jsonl'] --out missing"), "replay.sources");
    assert!(!project.at("missing").exists());
    let checked = "--set replay.sources=['rows.jsonl'] --set forgetting.questions=rows.jsonl";
    project.refuses(&format!("{line} {checked}"), "that the check for forgetting does not use");
    project.refuses(&format!("{line} --set objective.kind=grpo"), "replay.share needs objective.kind");
}

#[test]
fn a_source_without_usable_questions_is_refused_before_the_run_begins() {
    let project = Project::new();
    std::fs::write(project.at("text.jsonl"), "{\"question\": \"1 + 1?\", \"response\": \"two\"}\n".repeat(4)).unwrap();
    let line = "train --data text.jsonl --set objective.kind=sft --set run.steps=1 --set replay.share=0.33 --workers 1";
    let text_model =
        format!("{line} --model {}", quorum_tests::repository().join("tests/fixtures/qwen3_text").display());
    project.refuses(&format!("{line} --model model --out run"), "`own` asks about the training images");
    project.refuses(&format!("{text_model} --out run"), "give a file of general questions");
    project.refuses(&format!("{text_model} --out run --set replay.sources=[\"bundled\"]"), "the model takes none");
    assert!(!project.at("run").exists());
    assert!(project.train("run", &format!("{text_model} --set replay.sources=[\"text.jsonl\"]")).is_string());
}
