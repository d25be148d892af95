//! Prompts and images reach the model as they were meant, and what cannot is refused before any work.

use super::{Ending, Lab};
use quorum_tests::{TINY_MODEL, executable, repository};
use serde_json::{Value, json};
use std::fs;
use std::process::Command;

impl Lab {
    pub(super) fn write_rows(&self, name: &str, rows: impl IntoIterator<Item = Value>) {
        fs::write(self.at(name), String::from_iter(rows.into_iter().map(|row| format!("{row}\n")))).unwrap();
    }

    fn write_image(&self, name: &str, side: u32) {
        fs::create_dir_all(self.at(name).parent().unwrap()).unwrap();
        image::GrayImage::new(side, side).save(self.at(name)).unwrap();
    }

    /// What `data show` prints for this row.
    fn show(&self, row: Value, flags: &[&str]) -> Ending {
        self.write_image("a.png", 8);
        self.write_rows("rows.jsonl", [row]);
        let mut command = quorum_tests::coordinator(&["data", "show", "--model", TINY_MODEL]);
        Ending::wait_for(command.arg(self.at("rows.jsonl")).args(flags))
    }
}

#[test]
fn a_user_s_template_gets_no_instruction() {
    let lab = Lab::new();
    let row = || json!({"image": "a.png", "question": "How many?"});
    lab.show(row(), &[]).expect(0, "step by step");
    lab.show(row(), &["--question", "{question} Be brief."]).expect(0, "How many? Be brief.<|im_end|>");
    lab.show(row(), &["--set", "data.template=Q: {question}"]).expect(0, "Q: How many?<|im_end|>");
    lab.show(row(), &["--set", "data.suffix= Be brief."]).expect(0, "How many? Be brief.<|im_end|>");
}

#[test]
fn messages_keep_their_system_prompt_beside_a_query() {
    let messages = json!([{"role": "system", "content": "You count."}, {"role": "user", "content": "How many?"}]);
    for column in ["prompt", "messages"] {
        Lab::new().show(json!({"query": "How many?", column: messages}), &[]).expect(0, "system | You count.");
    }
}

#[test]
fn a_question_may_mention_the_placeholder() {
    let row = json!({"image": "a.png", "question": "What does the <image> tag do?"});
    Lab::new().show(row, &[]).expect(0, "What does the <image> tag do?");
}

#[test]
fn pages_that_a_document_lacks_skip_the_row() {
    let lab = Lab::new();
    fs::copy(repository().join("tests/fixtures/documents/alpha.tif"), lab.at("scan.tif")).unwrap();
    let said = lab.show(json!({"image": "scan.tif#page=1-50", "question": "Which?"}), &[]).said;
    assert!(said.contains("the row names page 50, but it has"), "{said}");
}

#[test]
fn mostly_unusable_data_is_refused_with_its_commonest_cause() {
    let lab = Lab::new();
    lab.write_image("0.png", 8);
    let row = |number| json!({"image": format!("{number}.png"), "question": "Which?", "answer": "1"});
    lab.write_rows("rows.jsonl", (0..10).map(row));
    let flags = format!("--model {TINY_MODEL} --set rollout.max_new_tokens=1");
    for command in ["train --out @run", "eval --test", "probe", "plan", "answer --to @answers.jsonl --data"] {
        let said = lab.run(&format!("{command} @rows.jsonl {flags}")).expect(1, "9 of 10 rows cannot be used");
        assert!(said.contains("1.png"), "{said}");
    }
    assert!(!lab.at("run/ledger.db").exists());
    lab.run(&format!("eval --test @rows.jsonl {flags} --set data.max_skipped=1")).expect(0, "greedy");

    lab.write_rows("rows.jsonl", (0..10).map(|row| json!({"question": "Why? ".repeat(1 + 1000 * row)})));
    lab.run(&format!("plan @rows.jsonl {flags}")).expect(1, "9 of 10 measured rows are too long");
}

#[test]
fn an_image_outside_the_folder_is_read_but_not_sent_to_a_hosted_model() {
    let lab = Lab::new();
    lab.write_image("private/a.png", 8);
    fs::create_dir(lab.at("data")).unwrap();
    lab.write_rows("data/rows.jsonl", [json!({"image": lab.at("private/a.png"), "question": "Which?"})]);
    lab.run(&format!("data show @data/rows.jsonl --model {TINY_MODEL}")).expect(0, "images:");

    let (sender, requests) = std::sync::mpsc::channel();
    let url = quorum_tests::chat::listen(move |_, _| {
        sender.send(()).unwrap();
        (200, quorum_tests::chat::message("cat".into()))
    });
    let label = |flags: &str| {
        let line = lab.expand(&format!("label --data @data/rows.jsonl --to @labels.csv --voter {url}#wise {flags}"));
        let mut command = quorum_tests::coordinator(&Vec::from_iter(line.split_whitespace()));
        Ending::wait_for(command.env("QUORUM_CACHE_DIR", lab.at("cache")))
    };
    label("").expect(1, "data.image_root");
    assert!(requests.try_recv().is_err());
    label("--set data.image_root=@private").expect(0, "labels.csv");
    assert!(requests.try_recv().is_ok());
}

#[test]
fn oversized_settings_are_refused_in_one_line_with_little_time_and_memory() {
    let lab = Lab::new();
    let alias = |level: usize| format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9));
    let reference = |level: usize| format!("  a{level}: \"{}\"\n", format!("${{trainer.a{}}}", level - 1).repeat(9));
    let references = String::from_iter((1..12).map(reference));
    for (name, text) in [
        ("aliases.yaml", format!("a0: &a0 [x]\n{}", String::from_iter((1..12).map(alias)))),
        ("references.yaml", format!("trainer:\n  a0: xxxxxxxx\n{references}  experiment_name: ${{trainer.a11}}\n")),
        ("nested.yaml", format!("data:\n  x:\n    {}1\n", "- ".repeat(200_000))),
        ("rows.json", json!(vec![json!({"question": "Why?"}); 100_000]).to_string()),
        ("more-rows.json", json!(vec![json!({"question": "Why?"}); 500_000]).to_string()),
        ("sum.jinja", format!("{{{{ 1{} }}}}{{{{ content }}}}", " + 1".repeat(200_000))),
    ] {
        fs::write(lab.at(name), text).unwrap();
        let flag = if name.ends_with(".jinja") { "--set data.template=" } else { "--config " };
        let script = format!("ulimit -v 2000000; ulimit -t 10; exec \"$0\" config {flag}{name}");
        let mut command = Command::new("sh");
        let output = command.args(["-c", &script]).arg(executable("quorum")).current_dir(lab.at("")).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(1) && said.lines().count() == 1 && said.len() < 400, "{name}: {said}");
    }
}
