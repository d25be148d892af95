//! A person's labels by field: known labels, the review page and edits of the output.

use super::{LABEL, Project, column, project_with, receipt_fields, write_table};
use crate::review_page::Page;
use serde_json::{Value, json};
use std::fs;

/// Three receipts, labelled to `out.FORMAT` by one file.
fn labelled(format: &str) -> Project {
    let project = project_with(3, receipt_fields());
    let lines = ["Acme;25/12/18;9.00;yes;stamp", "Bolt;26/12/18;12.50;no;[]", "Cove;27/12/18;7;no;tear"];
    write_table(&project, "a.csv", "shop;date;total;paid;marks", &lines);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.{format}"));
    project
}

/// The item of a field of the image that is due.
fn find_item(state: &Value, name: &str) -> Value {
    let mut fields = state["row"]["fields"].as_array().unwrap().iter();
    fields.find(|field| field["name"] == name).unwrap()["item"].clone()
}

fn correct(item: Value, answer: Value) -> Value {
    json!({"action": "label", "item": item, "answer": answer, "picked": true})
}

#[test]
fn a_review_corrects_single_fields_in_every_format() {
    for format in ["jsonl", "csv", "parquet"] {
        let project = labelled(format);
        let page = Page::start(&mut project.command(&format!("review out.{format}")));
        let state = page.state();
        let row: usize = state["row"]["name"].as_str().unwrap()[..2].parse().unwrap();
        assert!(page.refusal(correct(find_item(&state, "date"), "03/04/18".into())).contains("YYYY-MM-DD"));
        assert!(page.refusal(correct(find_item(&state, "total"), "lots".into())).contains("is not a number"));
        for (name, answer) in [("total", json!("1.234,5")), ("date", json!(null)), ("paid", json!("yes"))] {
            page.post(correct(find_item(&state, name), answer));
        }
        for tag in ["marks: stamp", "marks: tear"] {
            page.post(correct(find_item(&state, tag), "yes".into()));
        }
        page.finish();
        // The updated file is read as a voter, which shows its cells whatever its format.
        project.output_of(&format!("{LABEL} --voter out.{format} --to copy.jsonl"));
        let copy = project.lines("copy.jsonl");
        let cells =
            |line: &Value| json!([line["total"], line["date"], line["date_confidence"], line["paid"], line["marks"]]);
        assert_eq!(cells(&copy[row]), json!([1234.5, null, 1.0, true, ["stamp", "tear"]]), "{format}");
        assert_eq!(copy.iter().filter(|line| line["date"].is_string()).count(), 2, "{format}");
        let again = Page::start(&mut project.command(&format!("review out.{format}")));
        assert!(!again.notes.contains("warning") && !again.notes.contains("correction"), "{}", again.notes);
    }
}

#[test]
fn changed_cells_of_the_output_are_corrections_and_what_a_spreadsheet_rewrites_is_not() {
    let project = labelled("csv");
    let saved = project.read("out.csv").replace("2018-12-25", "25/12/2018").replace("true", "TRUE").replace("9.0", "9");
    let edited = saved.replace("12.5", "13.5").replace("2018-12-27", "").replace(",[],", ",tear,");
    fs::write(project.at("out.csv"), edited).unwrap();
    let output = project.output_of(&format!("{LABEL} --voter a.csv --known-labels out.csv --to next.jsonl"));
    assert!(output.contains("read 3 corrections"), "{output}");
    assert_eq!(column(&project, "next.jsonl", "total"), json!([9.0, 13.5, 7.0]));
    assert_eq!(column(&project, "next.jsonl", "date"), json!(["2018-12-25", "2018-12-26", null]));
    assert_eq!(column(&project, "next.jsonl", "marks"), json!([["stamp"], ["tear"], ["tear"]]));
    let sources = project.column("next.jsonl", "source");
    assert!(sources[1].as_str().unwrap().ends_with("; a person: total"), "{sources:?}");
    assert!(!sources[0].as_str().unwrap().contains("a person: "), "{sources:?}");

    fs::write(project.at("out.csv"), saved.replace("12.5", "lots")).unwrap();
    project.refuses(
        &format!("{LABEL} --voter a.csv --known-labels out.csv --to wrong.csv"),
        "line 3: `lots` does not fit",
    );
}

#[test]
fn a_table_of_known_labels_may_be_partly_filled() {
    let project = labelled("jsonl");
    write_table(&project, "mine.csv", "date;total", &["03/04/18;", "absent;nan", "31/01/18;-1"]);
    project.output_of(&format!("{LABEL} --voter a.csv --locale en-GB --known-labels mine.csv --to next.jsonl"));
    assert_eq!(column(&project, "next.jsonl", "date"), json!(["2018-04-03", null, "2018-01-31"]));
    assert_eq!(column(&project, "next.jsonl", "total"), json!([9.0, 12.5, -1.0]));
    write_table(&project, "mine.csv", "date", &["03/04/18"]);
    project
        .refuses(&format!("{LABEL} --voter a.csv --known-labels mine.csv --to wrong.csv"), "can be read in two ways");
}

#[test]
fn reviewed_cells_tell_field_by_field_which_voter_to_trust() {
    let project = project_with(24, json!({"net": {"type": "integer"}, "tax": {"type": "integer"}}));
    // The right values are 100 + row and 200 + row. Each voter has one field right, and the other too low.
    for (name, [net, tax]) in [("a.csv", [100, 150]), ("b.csv", [50, 200])] {
        let lines = Vec::from_iter((0..24).map(|row| format!("{};{}", net + row, tax + row)));
        write_table(&project, name, "net;tax", &Vec::from_iter(lines.iter().map(String::as_str)));
    }
    let output = project.output_of(&format!("{LABEL} --voter a.csv --voter b.csv --to out.jsonl"));
    assert_eq!(output.matches("cannot tell which voter to trust").count(), 1, "{output}");
    let page = Page::start(&mut project.command("review out.jsonl"));
    let mut state = page.state();
    for _ in 0..24 {
        let due = &state["row"];
        let row: u32 = due["name"].as_str().unwrap()[..2].parse().unwrap();
        let right = row + if due["question"].as_str().unwrap().contains("net") { 100 } else { 200 };
        state = page.post(json!({"action": "label", "item": due["item"], "answer": right.to_string()}));
    }
    page.finish();
    assert_eq!(column(&project, "out.jsonl", "net"), Value::from_iter(100..124));
    assert_eq!(column(&project, "out.jsonl", "tax"), Value::from_iter(200..224));
}

#[test]
fn a_spreadsheet_corrects_single_cells() {
    let project = labelled("jsonl");
    let review = "review out.jsonl --csv sheet.csv";
    project.output_of(review);
    let mut reader = csv::Reader::from_path(project.at("sheet.csv")).unwrap();
    let header = reader.headers().unwrap().clone();
    let at = |name: &str| header.iter().position(|column| column == name).unwrap();
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(&header).unwrap();
    for line in reader.records().map(Result::unwrap) {
        let mut cells = Vec::from_iter(&line);
        if cells[at("question")].contains("total") && cells[at("file_name")] == "01.png" {
            cells[at("answer")] = "1.234,5";
        }
        writer.write_record(cells).unwrap();
    }
    fs::write(project.at("sheet.csv"), writer.into_inner().unwrap()).unwrap();
    project.output_of(review);
    assert_eq!(column(&project, "out.jsonl", "total"), json!([9.0, 1234.5, 7.0]));
    assert_eq!(column(&project, "out.jsonl", "shop"), json!(["Acme", "Bolt", "Cove"]));
}
