//! What an export keeps of its run, and which step it takes.

use super::Lab;
use crate::drift::RUINOUS;
use quorum_tests::tiny;
use serde_json::json;
use std::fs;

#[test]
fn it_is_rounded_only_if_the_update_survives() {
    for (rate, dtype) in [("1e-6", "float32"), ("3e-3", "bfloat16")] {
        let lab = Lab::new();
        let rate = format!("optim.learning_rate={rate}");
        lab.train(&tiny(&[&rate, "eval.enabled=false", "sentinel.drift=false"])).expect(0, "");
        let said = lab.run("export @run --to @model").expect(0, &format!(" as {dtype} "));
        assert!(
            !said.contains("survives") && lab.read("model/config.json").contains(&format!("\"{dtype}\"")),
            "{said}"
        );
    }
}

#[test]
fn it_is_asked_and_read_as_its_run_was() {
    for (suffix, frames) in [("", false), ("Think.", true)] {
        let lab = Lab::new();
        lab.train(&[&format!("data.suffix={suffix}"), "vote.extract.last_number=true", "run.steps=2"]).expect(0, "");
        lab.run("export @run --step 2 --dtype f32 --to @model").expect(0, "");
        let template = lab.read("model/chat_template.json");
        assert_eq!(template.contains("Think."), frames, "{template}");
        lab.run("config --model @model --data d").expect(0, "last_number = true");

        let eval = "eval --test assets/data/validation.parquet --set eval.questions=12 --set eval.samples=1";
        lab.run(&format!("{eval} @run --to @run.jsonl")).expect(0, "");
        lab.run(&format!("{eval} --model @model --to @model.jsonl --against @run.jsonl")).expect(0, "+0.0");
        assert_eq!(lab.read_column("model.jsonl", "greedy"), lab.read_column("run.jsonl", "greedy"));
        let said = lab.run(&format!("{eval} --model @model --set data.suffix=Guess. --against @run.jsonl"));
        assert!(!said.expect(0, "not comparable").contains("paired"));
    }
}

#[test]
fn a_model_that_was_measured_as_worse_is_refused_and_is_not_the_best() {
    let lab = Lab::new();
    let tested = ["eval.enabled=true", "eval.questions=64", "eval.samples=1", "sentinel.drift=false", "run.steps=4"];
    let at_once = ["optim.warmup_steps=0", "optim.learning_rate=2e-3"];
    let said = lab.train(&[&RUINOUS[..], &tested, &at_once].concat()).expect(0, "worse: after step 4");
    assert!(!said.contains("quorum export"), "{said}");
    lab.run("export @run --to @model").expect(1, "measured as worse");
    lab.run("export @run --step best --to @model").expect(1, "the start model of run");
    lab.run("export @run --step 4 --to @model").expect(0, "warning: this model was measured as worse");
}

#[test]
fn only_the_best_step_is_chosen_by_the_test_and_its_card_says_so() {
    let lab = Lab::new();
    lab.train(&["run.steps=3", "eval.every=1", "optim.learning_rate=1e-7"]).expect(0, "");
    for (flags, folder) in [("", "plain"), ("--step best", "best")] {
        lab.run(&format!("export @run {flags} --to @{folder}")).expect(0, "");
        assert_eq!(lab.read(&format!("{folder}/README.md")).contains("chosen for its accuracy"), folder == "best");
    }
}

#[test]
fn a_lost_last_checkpoint_is_trained_again_and_no_older_one_takes_its_place() {
    let lab = Lab::new();
    lab.train(&tiny(&["eval.enabled=false"])).expect(0, "");
    let weights = lab.at("run/checkpoints/step-000004/model.safetensors");
    let whole = fs::read(&weights).unwrap();

    fs::remove_dir_all(weights.parent().unwrap()).unwrap();
    lab.run("export @run --to @model").expect(1, "step 4, is missing");
    lab.run("export @run --step 2 --to @model").expect(0, "exported 2 steps");
    for _ in 0..2 {
        lab.run("resume @run").expect(0, "trained again");
        assert!(fs::read(&weights).unwrap() == whole);
        fs::write(&weights, &whole[..100]).unwrap();
    }
}

#[test]
fn it_holds_no_path_and_only_a_system_message_that_all_rows_share() {
    for is_shared in [true, false] {
        let lab = Lab::new();
        let write_system = |row| Some(json!({"system": format!("Doe {}", if is_shared { 0 } else { row })}));
        lab.write_questions("rows.jsonl", 10, write_system);
        quorum_tests::copy_model(&lab.at("start"));
        let sets = ["model.path=@start", "data.train=@rows.jsonl", "cache.dir=@cache", "train.lora.rank=2"];
        lab.train(&[&sets[..], &["data.test=", "run.steps=1"]].concat()).expect(0, "");
        for (flag, folder) in [("", "merged"), ("--adapter", "adapter")] {
            lab.run(&format!("export @run --step 1 {flag} --to @{folder}")).expect(0, "");
            let files = fs::read_dir(lab.at(folder)).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
            let all = String::from_utf8_lossy(&Vec::from_iter(files).concat()).into_owned();
            assert!(!all.contains(&lab.expand("@")), "{folder}");
            assert_eq!(all.contains("Doe 0"), is_shared, "{folder}");
        }
    }
}

#[test]
fn its_fixed_question_is_only_for_data_without_other_questions() {
    let lab = Lab::new();
    lab.write_questions("own.jsonl", 10, |_| Some(json!({})));
    fs::write(lab.at("bare.jsonl"), "{\"image\": \"0.png\"}\n").unwrap();
    let sets = ["data.train=@own.jsonl", "data.test=", "data.template=Sum?", "data.suffix=Think.", "run.steps=1"];
    lab.train(&sets).expect(0, "");
    lab.run("export @run --step 1 --to @model").expect(0, "");
    lab.run("data show --model @model --data @bare.jsonl").expect(0, "Sum?Think.");
    assert!(!lab.run("data show --model @model --data @own.jsonl").expect(0, "Think.").contains("Sum?Think."));

    // As a voter, it keeps its suffix.
    lab.run("answer --model @model --data @own.jsonl --to @asked.jsonl").expect(0, "");
    lab.run("label @own.jsonl --voter @model --set teacher.temperature=0.01 --to @voted.jsonl").expect(0, "");
    assert_eq!(lab.read_column("asked.jsonl", "answer"), lab.read_column("voted.jsonl", "label"));
}

#[test]
fn an_export_removes_the_drafts_of_killed_exports_but_not_one_that_is_being_written() {
    let lab = Lab::new();
    lab.train(&["run.steps=1"]).expect(0, "");
    for draft in [".model.tmp-1-0", ".model.tmp-2-0"] {
        std::fs::create_dir(lab.at(draft)).unwrap();
        std::fs::write(lab.at(draft).join("model.safetensors"), "part").unwrap();
    }
    let writer = std::fs::File::open(lab.at(".model.tmp-2-0")).unwrap();
    writer.lock().unwrap();
    lab.run("export @run --step last --to @model").expect(0, "");
    assert!(!lab.at(".model.tmp-1-0").exists() && lab.at(".model.tmp-2-0").exists());

    let settings = lab.read("model/quorum.json") + &" ".repeat(9 << 20);
    std::fs::write(lab.at("model/quorum.json"), settings).unwrap();
    lab.run("ask --model @model Which?").expect(1, "larger than the limit of 8 MiB");
}

#[test]
fn a_stopped_export_leaves_no_draft() {
    let lab = Lab::new();
    lab.train(&["run.steps=1"]).expect(0, "");
    let has_draft = || lab.0.path().read_dir().unwrap().any(|entry| format!("{entry:?}").contains(".model.tmp-"));
    for number in [libc::SIGINT, libc::SIGTERM] {
        let mut command = quorum_tests::coordinator(&["export", "--step", "last", "--to"]);
        let pauses =
            quorum_tests::Pauses::before_creating(command.arg(lab.at("model")).arg(lab.at("run")), ".model.tmp-");
        let mut export = quorum_tests::Cluster::spawn(&lab.at("export"), &mut command);
        pauses.wait_for(&export, 1, super::LIMIT);
        assert!(has_draft());
        quorum_tests::signal(export.pid(), number);
        assert!(!export.status(super::LIMIT).success());
        assert!(!has_draft() && !lab.at("model").exists(), "{}", export.log());
    }
}
