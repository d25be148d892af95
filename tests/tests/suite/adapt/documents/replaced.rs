//! A person's corrections, after their document was saved again under its name.

use super::{Office, Pdf};
use serde_json::json;
use std::fs;

const LABEL: &str = "label docs --schema schema.json --voter ocr.csv --to out.csv --continue";

/// Labels and corrects `a.pdf`, replaces it, and labels again. Returns its line.
fn correct_and_replace(old: Vec<u8>, new: String) -> serde_json::Value {
    let office = Office::new();
    let project = &office.project;
    office.add("a.pdf", old);
    fs::write(project.at("ocr.csv"), "image,greys\na.pdf,voted\n").unwrap();
    project.output_of(LABEL);
    fs::write(project.at("out.csv"), project.read("out.csv").replacen(",voted,", ",mine,", 1)).unwrap();

    office.add("a.pdf", new);
    project.output_of(LABEL);
    project.output_of("export out.csv --to out.jsonl");
    project.lines("out.jsonl").remove(0)
}

#[test]
fn they_stay_if_the_pages_look_the_same_or_could_not_be_read() {
    let plain = Pdf::from_greys(&[1, 2]).write();
    let retitled = Pdf { catalogue: "/Lang (de)".into(), objects: vec!["(Title)".into()], ..Pdf::from_greys(&[1, 2]) };
    let locked = fs::read(quorum_tests::repository().join("tests/fixtures/documents/locked.pdf")).unwrap();
    for old in [plain.into_bytes(), locked] {
        let line = correct_and_replace(old, retitled.write());
        assert_eq!(json!([line["greys"], line["error"]]), json!(["mine", null]), "{line}");
    }
}

#[test]
fn they_are_a_conflict_if_the_pages_differ() {
    let line = correct_and_replace(Pdf::from_greys(&[1, 2]).write().into_bytes(), Pdf::from_greys(&[1, 3]).write());
    assert_eq!(line["greys"], "voted");
    assert!(line["error"].as_str().unwrap().contains("“mine” from you for the earlier file"), "{line}");
}
