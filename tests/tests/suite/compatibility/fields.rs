//! A `label --schema` run and its review, as release 1594bb59 stored them. They keep even the labels that it misread.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::compatibility::{assert_preserved, leaves};
use crate::review_page::Page;
use itertools::Itertools;
use quorum_tests::stdout;
use serde_json::{Map, Value};
use std::fs;

const CONFIG: &str = "labels.csv.run/config.resolved.toml";

/// The cells of a line by column.
type OutputLine = Map<String, Value>;

fn copy_fields() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("1594bb59", "fields");
    for name in [CONFIG, "labels.csv.run/review/sheets.jsonl"] {
        folder.relocate(name, "/tmp/schema-run");
    }
    folder
}

fn read_lines(folder: &ReleasedFolder, name: &str) -> Vec<OutputLine> {
    if name.ends_with(".jsonl") {
        return folder.read(name).lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    }
    let table = folder.table(name);
    let to_line = |row: &csv::StringRecord| {
        OutputLine::from_iter(table[0].iter().zip_eq(row).map(|(column, cell)| (column.to_owned(), cell.into())))
    };
    table[1..].iter().map(to_line).collect()
}

/// New columns may follow the released ones, and an error may be worded differently.
#[track_caller]
pub(super) fn assert_same_lines(folder: &ReleasedFolder, released: &str, now: &str) {
    let is_blank = |cell: &Value| cell.is_null() || cell == "";
    for (then, now) in read_lines(folder, released).iter().zip_eq(read_lines(folder, now)) {
        assert_eq!(Vec::from_iter(now.keys().take(then.len())), Vec::from_iter(then.keys()));
        for (column, cell) in then {
            match column.as_str() {
                "error" => assert_eq!(is_blank(&now[column]), is_blank(cell), "{then:?}\n{now:?}"),
                _ => assert_eq!(now[column], *cell, "`{column}` of {}", then["image"]),
            }
        }
    }
}

#[track_caller]
fn assert_exports(folder: &ReleasedFolder, released: &str) {
    stdout(&mut folder.command("export labels.csv --to now.jsonl"));
    assert_same_lines(folder, released, "now.jsonl");
}

#[test]
fn its_settings_and_its_review_guide_a_new_run_under_todays_rules() {
    let folder = copy_fields();
    stdout(&mut folder.command(&format!("label --config {CONFIG} --known-labels labels.csv.run --to now.csv")));
    let mut corrections = 0;
    for (then, now) in read_lines(&folder, "again.csv").iter().zip_eq(read_lines(&folder, "now.csv")) {
        let Some((_, fields)) = then["source"].as_str().unwrap().split_once("a person: ") else { continue };
        for field in fields.split(", ").filter(|field| then.contains_key(*field)) {
            assert_eq!(now[field], then[field], "`{field}` of {}", then["image"]);
            corrections += 1;
        }
    }
    assert!(corrections > 0);
}

#[test]
fn its_review_goes_on_where_it_was_and_finishes() {
    let folder = copy_fields();
    let page = Page::start(&mut folder.command("review labels.csv"));
    let then = leaves(&serde_json::from_str(&folder.read("page.json")).unwrap());
    let now = leaves(&page.state());
    assert_preserved(then.keys(), &Vec::from_iter(now.keys().cloned()));
    for field in [".decisions", ".progress", ".checked", ".row.item"] {
        assert_eq!(now[field], then[field]);
    }
    page.finish();
    assert_same_lines(&folder, "finished.csv", "labels.csv");
}

#[test]
fn it_is_exported_with_its_review() {
    assert_exports(&copy_fields(), "exported.jsonl");
}

#[test]
fn an_edit_that_it_took_up_does_not_undo_a_later_decision() {
    let folder = copy_fields();
    fs::copy(folder.at("first.csv"), folder.at("labels.csv")).unwrap();
    folder.replace("labels.csv", ",E-5,", ",E-55,");
    stdout(&mut folder.command("export labels.csv --to now.jsonl"));
    // That copy names no revision, so its older values may as well have been typed back.
    assert!(folder.read("now.jsonl").contains("conflict: total: “8.99” in the review or “3.99” in the sheet"));
    for (then, now) in read_lines(&folder, "exported.jsonl").iter().zip_eq(read_lines(&folder, "now.jsonl")) {
        for (column, cell) in then.iter().filter(|(column, _)| *column != "error") {
            assert_eq!(now[column], *cell, "`{column}` of {}", then["image"]);
        }
    }
}

#[test]
fn only_the_new_answer_of_its_sheet_is_read() {
    let folder = copy_fields();
    fs::write(folder.at("sheet.csv"), folder.read("sheet-continued.csv")).unwrap();
    let output = folder.command("review labels.csv --csv sheet.csv").output().unwrap();
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("read 1 new label"), "{notes}");
    // Without its history, the answer that the page overruled would be read again.
    assert!(!notes.contains("kept the later decision"), "{notes}");
    assert_exports(&folder, "continued.jsonl");
}
