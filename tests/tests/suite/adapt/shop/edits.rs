//! Finish updates the labels' file, and what a person changed in it counts.

use super::{LABEL, Project, number};
use crate::review_page::Page;
use quorum_data::table::{Cells, Table};
use serde_json::{Value, json};
use std::fs;

#[test]
fn finish_writes_what_a_new_run_would_in_every_format() {
    let project = Project::shop(4);
    for file in ["out.csv", "out.jsonl", "out.parquet"] {
        project.output_of(&format!("{LABEL} --to {file}"));
        Page::open(&project, file).pick("0.png", "teal").pick("1.png", Value::Null).finish();
        assert_eq!(project.decided(file), ["0=teal", "1="]);
        project.output_of(&format!("{LABEL} --known-labels {file} --to new-{file}"));
        for column in ["label", "confidence", "voter1_votes_csv", "source", "error", "image_hash"] {
            assert_eq!(project.cells(file, column), project.cells(&format!("new-{file}"), column));
        }
        fs::remove_file(project.at(file)).unwrap();
        Page::open(&project, file).finish();
        assert_eq!(project.decided(file), ["0=teal", "1="]);
    }
}

#[test]
fn a_persons_own_column_or_table_is_read_beside_a_run_too() {
    let project = Project::shop(3);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.refuses(&format!("{LABEL} --known-labels out.csv --to none.csv"), "was written by a model");
    project.resave("out.csv", |line| {
        line.insert("answer".into(), if line["row"] == "0" { "teal" } else { "" }.into());
    });
    project.output_of(&format!("{LABEL} --known-labels out.csv --to column.csv"));
    assert_eq!(project.decided("column.csv"), ["0=teal"]);
    project.edit("out.csv", 1, "plum");
    project.output_of(&format!("{LABEL} --known-labels out.csv --to both.csv"));
    assert_eq!(project.decided("both.csv"), ["0=teal", "1=plum"]);
    project.put("out.csv", "image,label\n2.png,blue\n");
    project.output_of(&format!("{LABEL} --known-labels out.csv --to table.csv"));
    assert_eq!(project.decided("table.csv"), ["2=blue"]);
}

#[test]
fn an_id_corrects_a_line_of_json_and_a_list_does_not() {
    let project = Project::shop(2);
    project.put("data.yaml", "names: [red, green, blue]\n");
    project.output_of(&format!("{LABEL} --choices data.yaml --to out.jsonl"));
    let written = project.read("out.jsonl");
    let page = Page::open(&project, "out.jsonl");
    project.put("out.jsonl", &written.replace(r#""label":"red""#, r#""label":["red","blue"]"#));
    assert!(page.refusal(json!({"action": "finish"})).contains("line 1: a row has one label"));
    project.put("out.jsonl", &written.replace(r#""label_id":"0""#, r#""label_id":2,"tags":["ripe"]"#));
    page.finish();
    assert_eq!(project.decided("out.jsonl"), ["0=blue"]);
    assert_eq!(project.lines("out.jsonl")[0]["tags"], json!(["ripe"]));
}

#[test]
fn a_data_frame_may_drop_and_add_columns() {
    let project = Project::shop(2);
    project.output_of(&format!("{LABEL} --to out.parquet"));
    let text = |cells: [&str; 2]| Cells::Text(cells.map(|cell| Some(cell.into())).into());
    let columns = [
        ("image", text(["1.png", "0.png"])),
        ("price", Cells::Whole(vec![Some(5), None])),
        ("label", text(["teal", "red"])),
    ];
    let mut table = Table::create(&project.at("out.parquet"), &columns).unwrap();
    table.write(&columns).unwrap();
    table.close().unwrap();
    Page::open(&project, "out.parquet").pick("0.png", "blue").finish();
    assert_eq!(Vec::from_iter(project.cells("out.parquet", "label").into_values()), ["blue", "teal"]);
    assert_eq!(project.cells("out.parquet", "price")[&1], "5");
}

#[test]
fn edits_and_added_columns_stay_and_a_spreadsheets_rewriting_goes() {
    let project = Project::shop(9);
    project.vote(&["007", "4-6", "lime"]);
    project.put("choices.txt", "007\n4-6\n8-12\nlime\n");
    project.output_of(&format!("{LABEL} --choices choices.txt --to out.csv"));
    project.resave("out.csv", |line| {
        line.insert("label".into(), line["label"].replace("007", "7").replace("4-6", "6-Apr"));
        line.insert("note".into(), format!("shelf {}", number(&line["image"])));
    });
    project.edit("out.csv", 0, "12-Aug");
    let page = Page::open(&project, "out.csv");
    project.edit("out.csv", 1, "lime");
    page.pick("1.png", "007").pick("2.png", "007");
    project.edit("out.csv", 2, "none of these");
    project.edit("out.csv", 5, "");
    project.edit("out.csv", 3, "lmie");
    let saved = project.read("out.csv");
    assert!(page.refusal(json!({"action": "finish"})).contains("did you mean `lime`"));
    assert_eq!(project.read("out.csv"), saved);
    project.edit("out.csv", 3, "lime");
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=8-12", "1=007", "2=", "3=lime"]);
    assert_eq!(Vec::from_iter(project.cells("out.csv", "label").into_values())[4..], ["4-6", "", "007", "4-6", "lime"]);
    assert_eq!(project.cells("out.csv", "note")[&3], "shelf 3");
}

#[test]
fn neither_a_stale_copy_nor_a_kill_turns_an_old_label_into_a_correction() {
    let project = Project::shop(6);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.edit("out.csv", 0, "plum");
    let stale = project.read("out.csv");
    Page::open(&project, "out.csv").pick("0.png", "pear").pick("1.png", "teal").finish();
    project.vote(&["black", "white"]);
    project.relabel(LABEL, "out.csv");
    project.put("out.csv", &stale);
    project.edit("out.csv", 2, "kiwi");
    Page::open(&project, "out.csv").finish();
    assert_eq!(project.decided("out.csv"), ["0=pear", "1=teal", "2=kiwi"]);
    assert_eq!(project.cells("out.csv", "label")[&3], "white");

    let before = project.read("out.csv");
    Page::open(&project, "out.csv").pick("0.png", "mango").finish();
    let mut record = project.lines("out.csv.run/revisions.json").remove(0);
    record["published"] = (record["published"].as_u64().unwrap() - 1).into();
    // As after a kill just before the file is replaced, and just after.
    for file in [before, project.read("out.csv")] {
        project.put("out.csv.run/revisions.json", &record.to_string());
        project.put("out.csv", &file);
        Page::open(&project, "out.csv").finish();
        assert_eq!(project.decided("out.csv"), ["0=mango", "1=teal", "2=kiwi"]);
    }
    project.edit("out.csv", 0, "pear");
    project.edit("out.csv", 1, "green");
    Page::open(&project, "out.csv").finish();
    assert_eq!(project.decided("out.csv"), ["0=pear", "1=green", "2=kiwi"]);

    let revision = project.cells("out.csv", "quorum_revision").remove(&0).unwrap();
    project.put("out.csv", &project.read("out.csv").replace(&revision, "r0123456789ab"));
    assert!(Page::open(&project, "out.csv").refusal(json!({"action": "finish"})).contains("written by another run"));
}
