//! A text that is too long for a cell of a workbook costs no answer.

use super::AnswerFolder;
use serde_json::json;
use std::fs;
use std::io::read_to_string;

#[test]
fn a_long_text_is_shortened_and_another_format_needs_no_sampling() {
    let work = AnswerFolder::new();
    let long = format!("Start {}end?", "1 ".repeat(20_000));
    fs::write(work.at("in.jsonl"), format!("{}\n{}\n", json!({"problem": "Sum?"}), json!({"problem": long}))).unwrap();
    let answer = "answer --model assets/model --short-answers --data in.jsonl";

    let [_, notes] = work.run(&format!("{answer} --to a.xlsx"), 0);
    assert!(notes.contains("shortened 1 cell"), "{notes}");
    let mut workbook = zip::ZipArchive::new(fs::File::open(work.at("a.xlsx")).unwrap()).unwrap();
    let texts = read_to_string(workbook.by_name("xl/sharedStrings.xml").unwrap()).unwrap();
    assert!(["Sum?", "Start 1 1", "shortened: 24010 characters", "1 end?"].iter().all(|part| texts.contains(part)));

    // Another request does not take these answers.
    work.run(&format!("{answer} --samples 2 --to votes.jsonl"), 0);
    assert!(work.at("a.xlsx.work").is_dir());

    // No worker can sample from here on.
    fs::remove_file(work.at("rollout-worker")).unwrap();
    std::os::unix::fs::symlink("/bin/false", work.at("rollout-worker")).unwrap();
    work.run(&format!("{answer} --to a.jsonl"), 0);
    assert_eq!(work.column("a.jsonl", "question")[1], long);
    assert!(work.column("a.jsonl", "response")[0].is_string());
    assert!(!work.at("a.xlsx.work").exists());
}
