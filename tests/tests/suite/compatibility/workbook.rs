//! A reviewed workbook with line items, as release 555f7270 stored it.

use super::fields::assert_same_lines;
use super::released_folder::ReleasedFolder;
use crate::review_page::Page;
use quorum_data::dataset::SheetRequest;
use quorum_tests::stdout;
use serde_json::{Value, json};
use std::fs::File;
use std::io::{Cursor, Write, read_to_string};

fn copy_workbook() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("555f7270", "workbook");
    folder.relocate("labels.xlsx.run/config.resolved.toml", "/tmp/workbook-run");
    folder
}

fn read_items(folder: &ReleasedFolder) -> String {
    let sheets = SheetRequest::default().read_rivals(&folder.at("labels.xlsx"), &["items"]).unwrap();
    sheets.into_iter().find(|sheet| sheet.name == "items").unwrap().csv
}

/// Types another number over the one cell of the items that has `old`.
fn edit_items(folder: &ReleasedFolder, old: &str, new: &str) {
    const ITEMS: &str = "xl/worksheets/sheet2.xml";
    let mut book = zip::ZipArchive::new(Cursor::new(std::fs::read(folder.at("labels.xlsx")).unwrap())).unwrap();
    let xml = read_to_string(book.by_name(ITEMS).unwrap()).unwrap();
    assert_eq!(xml.matches(&format!("<v>{old}</v>")).count(), 1);
    let mut saved = zip::ZipWriter::new(File::create(folder.at("labels.xlsx")).unwrap());
    for index in 0..book.len() {
        let part = book.by_index_raw(index).unwrap();
        if part.name_raw() != ITEMS.as_bytes() {
            saved.raw_copy_file(part).unwrap();
        }
    }
    saved.start_file(ITEMS, zip::write::SimpleFileOptions::default()).unwrap();
    saved.write_all(xml.replace(&format!("<v>{old}</v>"), &format!("<v>{new}</v>")).as_bytes()).unwrap();
    saved.finish().unwrap();
}

#[test]
fn it_gets_its_ids_once_and_keeps_its_labels_and_its_note() {
    let folder = copy_workbook();
    stdout(&mut folder.command("export labels.xlsx --to before.jsonl"));
    assert_same_lines(&folder, "reviewed.jsonl", "before.jsonl");

    let review = || {
        let page = Page::start(&mut folder.command("review labels.xlsx"));
        assert_eq!(page.state()["conflicts"], 0);
        page.finish();
        read_items(&folder)
    };
    let items = review();
    assert!(items.lines().next().unwrap().ends_with("note,quorum_id,quorum_revision"), "{items}");
    assert!(items.lines().any(|line| line.contains("Toner") && line.contains("ask the vendor,i")), "{items}");
    assert_eq!(review(), items);
    stdout(&mut folder.command("export labels.xlsx --to after.jsonl"));
    assert_same_lines(&folder, "reviewed.jsonl", "after.jsonl");
}

#[test]
fn an_edit_that_may_be_from_any_of_its_revisions_is_a_conflict() {
    let folder = copy_workbook();
    edit_items(&folder, "2.5", "3.25");
    let page = Page::start(&mut folder.command("review labels.xlsx"));
    let state = page.post(json!({"action": "state", "as_form": true}));
    let conflicts: &Value = &state["document"]["conflicts"];
    assert_eq!(*conflicts, json!(["items: amount of item 5 is “2.5” in the review or “3.25” in the sheet"]));
}
