//! Finish updates the labels' file, and what a person changed in it counts.

use super::{Desk, LABEL, number};
use crate::review_page::Page;
use quorum_data::table::{Cells, Table};
use serde_json::{Value, json};
use std::fs;

#[test]
fn finish_writes_what_a_new_run_would_in_every_format() {
    let desk = Desk::shop(4);
    for file in ["out.csv", "out.jsonl", "out.parquet"] {
        desk.output_of(&format!("{LABEL} --to {file}"));
        Page::open(&desk, file).pick("0.png", "teal").pick("1.png", Value::Null).finish();
        assert_eq!(desk.decided(file), ["0=teal", "1="]);
        desk.output_of(&format!("{LABEL} --known-labels {file} --to new-{file}"));
        for column in ["label", "confidence", "voter1_votes_csv", "source", "error", "image_hash"] {
            assert_eq!(desk.cells(file, column), desk.cells(&format!("new-{file}"), column));
        }
        fs::remove_file(desk.at(file)).unwrap();
        Page::open(&desk, file).finish();
        assert_eq!(desk.decided(file), ["0=teal", "1="]);
    }
}

#[test]
fn a_persons_own_column_or_table_is_read_beside_a_run_too() {
    let desk = Desk::shop(3);
    desk.output_of(&format!("{LABEL} --to out.csv"));
    desk.refuses(&format!("{LABEL} --known-labels out.csv --to none.csv"), "was written by a model");
    desk.resave("out.csv", |line| {
        line.insert("answer".into(), if line["row"] == "0" { "teal" } else { "" }.into());
    });
    desk.output_of(&format!("{LABEL} --known-labels out.csv --to column.csv"));
    assert_eq!(desk.decided("column.csv"), ["0=teal"]);
    desk.edit("out.csv", 1, "plum");
    desk.output_of(&format!("{LABEL} --known-labels out.csv --to both.csv"));
    assert_eq!(desk.decided("both.csv"), ["0=teal", "1=plum"]);
    desk.put("out.csv", "image,label\n2.png,blue\n");
    desk.output_of(&format!("{LABEL} --known-labels out.csv --to table.csv"));
    assert_eq!(desk.decided("table.csv"), ["2=blue"]);
}

#[test]
fn an_id_corrects_a_line_of_json_and_a_list_does_not() {
    let desk = Desk::shop(2);
    desk.put("data.yaml", "names: [red, green, blue]\n");
    desk.output_of(&format!("{LABEL} --choices data.yaml --to out.jsonl"));
    let written = desk.read("out.jsonl");
    let page = Page::open(&desk, "out.jsonl");
    desk.put("out.jsonl", &written.replace(r#""label":"red""#, r#""label":["red","blue"]"#));
    assert!(page.refusal(json!({"action": "finish"})).contains("line 1: a row has one label"));
    desk.put("out.jsonl", &written.replace(r#""label_id":"0""#, r#""label_id":2,"tags":["ripe"]"#));
    page.finish();
    assert_eq!(desk.decided("out.jsonl"), ["0=blue"]);
    assert_eq!(desk.lines("out.jsonl")[0]["tags"], json!(["ripe"]));
}

#[test]
fn a_data_frame_may_drop_and_add_columns() {
    let desk = Desk::shop(2);
    desk.output_of(&format!("{LABEL} --to out.parquet"));
    let text = |cells: [&str; 2]| Cells::Text(cells.map(|cell| Some(cell.into())).into());
    let columns = [
        ("image", text(["1.png", "0.png"])),
        ("price", Cells::Whole(vec![Some(5), None])),
        ("label", text(["teal", "red"])),
    ];
    let mut table = Table::create(&desk.at("out.parquet"), &columns).unwrap();
    table.write(&columns).unwrap();
    table.close().unwrap();
    Page::open(&desk, "out.parquet").pick("0.png", "blue").finish();
    assert_eq!(Vec::from_iter(desk.cells("out.parquet", "label").into_values()), ["blue", "teal"]);
    assert_eq!(desk.cells("out.parquet", "price")[&1], "5");
}

#[test]
fn edits_and_added_columns_stay_and_a_spreadsheets_rewriting_goes() {
    let desk = Desk::shop(9);
    desk.vote(&["007", "4-6", "lime"]);
    desk.put("choices.txt", "007\n4-6\n8-12\nlime\n");
    desk.output_of(&format!("{LABEL} --choices choices.txt --to out.csv"));
    desk.resave("out.csv", |line| {
        line.insert("label".into(), line["label"].replace("007", "7").replace("4-6", "6-Apr"));
        line.insert("note".into(), format!("shelf {}", number(&line["image"])));
    });
    desk.edit("out.csv", 0, "12-Aug");
    let page = Page::open(&desk, "out.csv");
    desk.edit("out.csv", 1, "lime");
    page.pick("1.png", "007").pick("2.png", "007");
    desk.edit("out.csv", 2, "none of these");
    desk.edit("out.csv", 5, "");
    desk.edit("out.csv", 3, "lmie");
    let saved = desk.read("out.csv");
    assert!(page.refusal(json!({"action": "finish"})).contains("did you mean `lime`"));
    assert_eq!(desk.read("out.csv"), saved);
    desk.edit("out.csv", 3, "lime");
    page.finish();
    assert_eq!(desk.decided("out.csv"), ["0=8-12", "1=007", "2=", "3=lime"]);
    assert_eq!(Vec::from_iter(desk.cells("out.csv", "label").into_values())[4..], ["4-6", "", "007", "4-6", "lime"]);
    assert_eq!(desk.cells("out.csv", "note")[&3], "shelf 3");
}

#[test]
fn neither_a_stale_copy_nor_a_kill_turns_an_old_label_into_a_correction() {
    let desk = Desk::shop(6);
    desk.output_of(&format!("{LABEL} --to out.csv"));
    desk.edit("out.csv", 0, "plum");
    let stale = desk.read("out.csv");
    Page::open(&desk, "out.csv").pick("0.png", "pear").pick("1.png", "teal").finish();
    desk.vote(&["black", "white"]);
    desk.relabel(LABEL, "out.csv");
    desk.put("out.csv", &stale);
    desk.edit("out.csv", 2, "kiwi");
    Page::open(&desk, "out.csv").finish();
    assert_eq!(desk.decided("out.csv"), ["0=pear", "1=teal", "2=kiwi"]);
    assert_eq!(desk.cells("out.csv", "label")[&3], "white");

    let before = desk.read("out.csv");
    Page::open(&desk, "out.csv").pick("0.png", "mango").finish();
    let mut record = desk.lines("out.csv.run/revisions.json").remove(0);
    record["published"] = (record["published"].as_u64().unwrap() - 1).into();
    // As after a kill just before the file is replaced, and just after.
    for file in [before, desk.read("out.csv")] {
        desk.put("out.csv.run/revisions.json", &record.to_string());
        desk.put("out.csv", &file);
        Page::open(&desk, "out.csv").finish();
        assert_eq!(desk.decided("out.csv"), ["0=mango", "1=teal", "2=kiwi"]);
    }
    desk.edit("out.csv", 0, "pear");
    desk.edit("out.csv", 1, "green");
    Page::open(&desk, "out.csv").finish();
    assert_eq!(desk.decided("out.csv"), ["0=pear", "1=green", "2=kiwi"]);

    desk.put("out.csv", &stale.replace("by votes.csv", "by other.csv"));
    assert!(Page::open(&desk, "out.csv").refusal(json!({"action": "finish"})).contains("written by another run"));
}
