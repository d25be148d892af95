//! Files vote on documents without their pages, which are rendered only for a model or a person.

use super::rendering::{read_fixture, write_chinese};
use super::{Office, list_files};
use crate::review_page::Page;
use serde_json::json;
use std::fs;

const BY_FILE: &str = "label docs --schema schema.json --voter ocr.csv";

/// Only `a.pdf` and `b.pdf` can be rendered, and `ocr.csv` has an answer for every document.
fn make_office() -> Office {
    let office = Office::with_two_documents();
    office.add("chinese.pdf", write_chinese(0));
    office.add("locked.pdf", read_fixture("locked.pdf"));
    fs::write(office.project.at("ocr.csv"), "image,greys\na.pdf,123\nb.pdf,4\nchinese.pdf,7\nlocked.pdf,8\n").unwrap();
    office
}

fn count_rendered_pages(office: &Office) -> usize {
    let files = list_files(office.project.at("cache/pages"));
    files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "image")).count()
}

#[test]
fn files_vote_on_every_document_and_no_page_is_rendered() {
    let office = make_office();
    let said = office.project.output_of(&format!("{BY_FILE} --to out.jsonl"));
    assert!(
        said.contains("1 document that cannot be rendered (locked.pdf); locked.pdf: it needs a password"),
        "{said}"
    );
    let labels = json!({"a.pdf": "123", "b.pdf": "4", "chinese.pdf": "7", "locked.pdf": "8"});
    assert_eq!(office.read("out.jsonl"), labels);
    office.project.output_of("export out.jsonl --to export.jsonl");
    assert_eq!(office.read("export.jsonl"), labels);
    assert_eq!(count_rendered_pages(&office), 0);
}

#[test]
fn a_person_can_label_what_cannot_be_rendered() {
    let project = make_office().project;
    fs::write(project.at("data.csv"), "image,mine\ndocs/a.pdf,\ndocs/locked.pdf,9\n").unwrap();
    let label = "label data.csv --question Grey? --voter ocr.csv#greys";
    project.output_of(&format!("{label} --known-labels mine --to known.jsonl"));
    assert_eq!(project.column("known.jsonl", "label"), ["123", "9"]);
    project.output_of(&format!("{label} --to out.jsonl"));
    project.output_of("review out.jsonl --csv sheet.csv");
    assert!(project.read("sheet.csv").contains("needs a password"));
}

#[test]
fn a_model_beside_a_file_abstains_on_what_cannot_be_rendered() {
    let office = make_office();
    let said = office.label("docs --voter ocr.csv --to out.jsonl");
    assert!(said.contains("answered 2 of 4") && said.contains("font `STSong-Light`"), "{said}");
    assert_eq!(office.take_received().len(), 4);
    assert_eq!(office.read("out.jsonl")["chinese.pdf"], "7");

    fs::write(office.project.at("kinds.csv"), "image,label\nchinese.pdf,red\nlocked.pdf,blue\n").unwrap();
    let local = "label docs --pages 1 --choices choices.txt --question Which? --voter kinds.csv --voter siglip";
    let said = office.project.output_of(&format!("{local} --to local.jsonl"));
    assert!(said.contains("siglip answered 2 of 4"), "{said}");
    assert_eq!(office.project.column("local.jsonl", "label")[2..], ["red", "blue"]);
}

#[test]
fn the_review_renders_a_page_when_it_is_shown_or_says_why_it_cannot() {
    let office = make_office();
    office.project.output_of(&format!("{BY_FILE} --to out.jsonl"));
    let page = Page::start(&mut office.project.command("review out.jsonl"));
    let items = page.items();
    let show = |name: &str, index: usize| {
        let (_, item) = items.iter().find(|(row, _)| row.contains(name)).unwrap();
        page.post(json!({"action": "page", "item": item, "index": index}))
    };
    assert!(show("a.pdf", 2)["url"].as_str().unwrap().starts_with("data:image/png"));
    assert!(show("locked.pdf", 0)["error"].as_str().unwrap().contains("needs a password"));
    assert!(show("chinese.pdf", 0)["error"].as_str().unwrap().contains("STSong-Light"));
    page.pick(items.keys().find(|row| row.contains("locked.pdf")).unwrap(), "9").finish();
    assert_eq!(office.read("out.jsonl")["locked.pdf"], "9");
}
