//! After the first run: the answers that changed, two runs side by side, and a run that goes on from another.

use super::{Ending, Lab, PORTS};
use crate::drift::RUINOUS;
use quorum_tests::{Cluster, coordinator, copy_model, get, report};
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

/// A run that changes many of its answers.
const RESTLESS: [&str; 4] =
    ["eval.questions=40", "eval.samples=1", "optim.learning_rate=1e-3", "sentinel.on_trip=note"];
const ADAPTERS: [&str; 3] = ["train.lora.rank=4", "train.lora.projector_rank=2", "forgetting.check=false"];

/// A running `quorum view`.
struct View {
    process: Cluster,
    address: String,
}

impl View {
    fn fetch(&self, route: &str) -> Value {
        serde_json::from_slice(&get(&format!("http://{}/api/v1/{route}", self.address)).bytes().unwrap()).unwrap()
    }

    fn has_image(&self, route: &str, change: &Value) -> bool {
        let hash = change["images"][0].as_str().unwrap();
        get(&format!("http://{}/api/v1/{route}images/{hash}", self.address)).bytes().unwrap().starts_with(b"\x89PNG")
    }
}

impl Lab {
    fn view(&self, name: &str) -> View {
        let process = Cluster::spawn(&self.at("view"), coordinator(&["view", "--http=127.0.0.1:0"]).arg(self.at(name)));
        let find_address = |_: &_| Some(process.log().split_once("http://")?.1.split_once('/')?.0.to_owned());
        View { address: process.wait_for("its address", Duration::from_secs(60), find_address), process }
    }

    /// Runs a command with a cache of its own.
    fn run_apart(&self, line: &str) -> Ending {
        let mut command = coordinator(&Vec::from_iter(self.expand(line).split_whitespace()));
        Ending::wait_for(command.env("QUORUM_CACHE_DIR", self.at("cache")))
    }

    /// The rows that are wrong in the first file of results, and right in the second.
    fn list_fixed_rows(&self, before: &str, after: &str) -> Vec<Value> {
        let grades = self.read_column(before, "greedy").into_iter().zip(self.read_column(after, "greedy"));
        let rows = self.read_column(before, "row").into_iter().zip(grades);
        rows.filter(|(_, (old, new))| old == false && new == true).map(|(row, _)| row).collect()
    }
}

fn list_rows(page: &Value) -> Vec<Value> {
    page["rows"].as_array().unwrap().iter().map(|change| change["row"].clone()).collect()
}

#[test]
fn the_summary_the_dashboard_and_the_report_list_the_changed_answers() {
    let lab = Lab::new();
    let said = lab.train(&RESTLESS).expect(0, "held-out answers changed at step 4");
    let fixed = lab.list_fixed_rows("run/eval-before.jsonl", "run/eval-after.jsonl");
    let broken = lab.list_fixed_rows("run/eval-after.jsonl", "run/eval-before.jsonl");
    assert!(said.contains(&format!("{} fixed, {} broken", fixed.len(), broken.len())), "{said}");
    assert!(said.contains(&format!("row {}, broken: ", broken[0])), "{said}");

    let view = lab.view("run");
    assert_eq!(list_rows(&view.fetch("changes?show=fixed")), fixed);
    assert_eq!(list_rows(&view.fetch("changes?show=broken&offset=1&limit=500")), broken[1..]);
    assert_eq!(view.fetch("changes?show=all")["matching"], 40);
    let page = view.fetch("changes");
    let first = &page["rows"][0];
    let row = first["row"].as_u64().unwrap() as usize;
    assert_eq!(first["before"]["answer"], lab.read_column("run/eval-before.jsonl", "greedy_answer")[row]);
    assert_eq!(first["after"]["answer"], lab.read_column("run/eval-after.jsonl", "greedy_answer")[row]);
    assert_eq!(first["label"], lab.read_column("run/eval-after.jsonl", "label")[row]);
    assert!(view.has_image("", first));
    assert_eq!(view.fetch("changes?pattern=0")["matching"], page["commonest"][0]["rows"]);

    lab.run("report @run").expect(0, "report.html");
    let image = format!("{}:\"data:image/", first["images"][0]);
    assert!(lab.read("run/report.html").contains(&image));

    // The open page follows the run.
    lab.run("extend @run --steps 5 --workers 1").expect(0, "");
    assert_eq!(view.fetch("run")["outcome"], lab.report()["outcome"]);
    assert_eq!(view.fetch("changes")["step"], 5);
}

#[test]
fn changed_answers_need_no_labels() {
    let lab = Lab::new();
    let said = lab.train(&[&RUINOUS[..], &["data.test=", "sentinel.on_trip=note"]].concat()).expect(0, "");
    assert!(said.contains("clear training answers changed at step 16"), "{said}");
    let lost = lab.report()["drift"]["checks"].as_array().unwrap().last().unwrap()["lost"].clone();
    assert_eq!(lab.report()["changes"]["changed"], lost);

    lab.write_questions("held-out.jsonl", 16, |_| Some(json!({})));
    let said = lab.run("compare @run @held-out.jsonl --step 16 --csv @sheet.csv --json").expect(0, "");
    let view = lab.view("run");
    let page = view.fetch("changes");
    assert_eq!((&page["origin"], &page["is_graded"]), (&json!("comparison"), &json!(false)));
    assert!(said.contains(&format!("\"differing\": {},", page["changed"])), "{said}");
    assert!(view.has_image("", &page["rows"][0]));
}

#[test]
fn two_runs_are_compared_by_their_stored_answers() {
    let lab = Lab::new();
    lab.write_questions("test.jsonl", 24, |row| Some(json!({"answer": (row % 10).to_string()})));
    let reversed = Vec::from_iter(lab.read("test.jsonl").lines().rev().map(|line| format!("{line}\n")));
    fs::write(lab.at("reversed.jsonl"), reversed.concat()).unwrap();
    lab.train_as("runs/a", &[&RESTLESS[..], &["data.test=@test.jsonl", "optim.learning_rate=1e-5"]].concat())
        .expect(0, "");
    lab.train_as("runs/b", &[&RESTLESS[..], &["data.test=@reversed.jsonl"]].concat()).expect(0, "");
    let [a, b] = ["runs/a", "runs/b"].map(|run| report(&lab.at(run)));

    let line = lab.expand("compare @runs/a @runs/b --json");
    let printed = quorum_tests::stdout(&mut coordinator(&Vec::from_iter(line.split(' '))));
    let compared: Value = serde_json::from_str(&printed).unwrap();
    let keys = Value::from_iter(compared["settings"].as_array().unwrap().iter().map(|setting| setting["key"].clone()));
    assert_eq!(keys, json!(["data.test", "optim.learning_rate"]));
    assert_eq!([&compared["runs"][0]["outcome"], &compared["runs"][1]["outcome"]], [&a["outcome"], &b["outcome"]]);
    let difference = &compared["runs"][1]["against_first"];
    let read_accuracy = |report: &Value| report["eval"]["after"]["greedy"].as_f64().unwrap();
    assert!((difference["gain"]["change"].as_f64().unwrap() - (read_accuracy(&b) - read_accuracy(&a))).abs() < 1e-9);
    let answers = |run: &str| lab.read_column(&format!("runs/{run}/eval-after.jsonl"), "greedy_answer");
    let differing = answers("a").into_iter().zip(answers("b").into_iter().rev()).filter(|(a, b)| a != b).count();
    assert_eq!(
        (&difference["changes"]["compared"], &difference["changes"]["changed"]),
        (&json!(24), &json!(differing))
    );

    lab.run("compare @runs/a @runs/b").expect(0, "the paired difference is");
    lab.run("compare @runs/a @runs/b --by-labels").expect(1, "does not use --by-labels with two runs");
    lab.run("report @runs/a @runs/b").expect(2, "quorum compare A B");
    let view = lab.view("runs");
    assert_eq!(view.fetch("comparison"), compared);
    assert!(view.has_image("runs/1/", &view.fetch("comparison/1/changes")["rows"][0]));
    assert!(view.process.log().contains("against the first"), "{}", view.process.log());
}

#[test]
fn a_run_goes_on_from_another_and_its_card_names_both() {
    let lab = Lab::new();
    copy_model(&lab.at("base"));
    fs::write(lab.at("base/README.md"), "---\nlicense: mit\n---\n").unwrap();
    // On more questions, this prompt would be measured as worse than the bare question.
    let own =
        ["model.path=@base", "data.suffix= Briefly.", "eval.questions=4", "run.seed=3", "optim.learning_rate=3e-3"];
    lab.train_as("first", &[&ADAPTERS[..], &own].concat()).expect(0, "");
    lab.write_questions("more.jsonl", 20, |_| Some(json!({})));

    lab.run(&format!("train @missing.jsonl --model @first --out @run {PORTS}")).expect(1, "missing.jsonl");
    assert!(!lab.at("run/start-model").exists());
    // This prompt confuses the model so much that a trial of the vote would decline.
    let limit = lab.read_settings("first").rollout.max_new_tokens;
    let by_own_vote =
        format!("--set teacher.samples=0 --set rollout.max_new_tokens={limit} --set eval.max_new_tokens=0");
    let line = format!(
        "train @more.jsonl --model @first --out @run --epochs 1 --learning-rate 2e-3 --continue {PORTS} {by_own_vote}"
    );
    lab.run(&line).expect(0, "the model is that of step 4");
    let config = quorum_core::config::from_toml(&lab.read("run/config.resolved.toml"), "run").unwrap();
    assert_eq!((config.data.suffix.as_str(), config.run.seed, config.train.lora.rank), (" Briefly.", 1, 8));
    assert_eq!((config.run.steps, config.optim.learning_rate), (3, 2e-3));
    let responses = |file: &str| lab.read_column(file, "response");
    assert_eq!(responses("run/eval-before.jsonl"), responses("first/eval-after.jsonl"));
    assert_ne!(responses("run/eval-before.jsonl"), responses("first/eval-before.jsonl"));
    lab.run(&line).expect(0, "this run is finished");
    lab.run(&line.replace("@first ", "@first/checkpoints/step-000002 ")).expect(1, "began with another model");

    // The new run needs neither its old place nor the first run.
    let first_id = report(&lab.at("first"))["run_id"].as_str().unwrap().to_owned();
    fs::remove_dir_all(lab.at("first")).unwrap();
    fs::rename(lab.at("run"), lab.at("moved")).unwrap();
    lab.run("export @moved --step last --to @trained").expect(0, "");
    let card = lab.read("trained/README.md");
    for text in ["base_model: \"base\"", "license: \"mit\"", &format!("| first | {first_id} |"), "| more.jsonl | 3 |"] {
        assert!(card.contains(text), "{text}: {card}");
    }
    let example = card.split("```").nth(1).unwrap();
    assert!(example.lines().filter(|line| !line.is_empty()).count() <= 12, "{example}");
}

#[test]
fn an_exported_adapter_is_a_model() {
    let lab = Lab::new();
    copy_model(&lab.at("base"));
    lab.train(&[&ADAPTERS[..], &["model.path=@base", "optim.learning_rate=3e-3"]].concat()).expect(0, "");
    lab.run_apart("export @run --step last --adapter --to @adapter").expect(0, "");
    lab.run_apart("export @run --step last --dtype f32 --to @whole").expect(0, "");
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({})));
    for (model, to) in [("adapter", "a"), ("whole", "b"), ("run/checkpoints/step-000004", "c")] {
        lab.run_apart(&format!("answer --model @{model} --data @rows.jsonl --to @{to}.jsonl")).expect(0, "");
        assert_eq!(lab.read(&format!("{to}.jsonl")), lab.read("a.jsonl"));
    }

    let method = "--recipe mm_upt_lora --steps 1 --set forgetting.check=false";
    lab.run_apart(&format!("train @rows.jsonl --model @adapter --out @next {method} {PORTS}")).expect(0, "");
    let read_weights = |model: &str| fs::read(lab.at(&format!("{model}/model.safetensors"))).unwrap();
    assert!(read_weights("next/start-model") == read_weights("whole"));

    fs::remove_dir_all(lab.at("cache")).unwrap();
    lab.run_apart("ask --model @adapter Which?").expect(1, "base_model_name_or_path");
}

#[test]
fn rewards_are_compared_only_if_the_same_functions_gave_them() {
    let lab = Lab::new();
    for (file, score) in [("one.py", 1), ("five.py", 5)] {
        let code =
            format!("def score(completions, **_):\n    return [{score} * len(str(one)) for one in completions]\n");
        fs::write(lab.at(file), code).unwrap();
    }
    // No label is right, so only the functions can judge.
    lab.write_questions("test.jsonl", 8, |_| Some(json!({"answer": "none"})));
    for (run, file) in [("a", "one.py"), ("b", "one.py"), ("c", "five.py")] {
        let functions = format!("rollout.reward_functions=['@{file}:score']");
        let frozen =
            ["run.steps=1", "eval.questions=8", "eval.samples=1", "optim.learning_rate=1e-12", "data.test=@test.jsonl"];
        lab.train_as(run, &[&frozen[..], &["rollout.reward=function", &functions]].concat()).expect(0, "");
    }
    lab.run("compare @a @b").expect(0, "+0.000 [");
    let said = lab.run("compare @a @c --json").expect(0, "\"reward\": null");
    assert!(said.contains("\"changed\": 0,"), "{said}");
}

#[test]
fn a_file_of_answers_does_not_vote_on_the_data_of_the_next_run() {
    let lab = Lab::new();
    copy_model(&lab.at("base"));
    lab.write_questions("rows.jsonl", 8, |_| Some(json!({})));
    lab.write_questions("more.jsonl", 6, |_| Some(json!({})));
    let answers = String::from_iter((0..8).map(|row| format!("{row},{row}\n")));
    fs::write(lab.at("answers.csv"), format!("row,answer\n{answers}")).unwrap();
    let short = format!("--steps 1 --set forgetting.check=false --set rollout.prompts_per_step=2 {PORTS}");
    let voters = "--voter @answers.csv --voter-weight answers=1";
    lab.run(&format!("train @rows.jsonl --model @base {voters} --out @first {short}")).expect(0, "");

    let line = format!("train @more.jsonl --model @first/checkpoints/step-000001 --steps 1 --out @run {PORTS}");
    lab.run(&line).expect(0, "");
    assert!(lab.read_settings("run").teacher.voters.is_empty());
}
