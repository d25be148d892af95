//! A value is read whole or not at all, and keeps its type from a voter to the output and back.

use super::{LABEL, Project, column, project_with, write_table};
use crate::review_page::Page;
use quorum_tests::repository;
use serde_json::{Value, json};
use std::fs;

fn write_lines(project: &Project, name: &str, field: &str, values: &[Value]) {
    let line = |(at, value)| format!("{}\n", json!({"image": format!("{at:02}.png"), field: value}));
    fs::write(project.at(name), String::from_iter(values.iter().enumerate().map(line))).unwrap();
}

fn edit(project: &Project, name: &str, changes: &[(&str, &str)]) {
    let mut text = project.read(name);
    for (old, new) in changes {
        assert!(text.contains(old), "{old} in {text}");
        text = text.replace(old, new);
    }
    fs::write(project.at(name), text).unwrap();
}

/// Exports `out.csv` with its corrections. Returns a field's values and what the command said.
fn export(project: &Project, field: &str) -> (Value, String) {
    _ = fs::remove_file(project.at("export.jsonl"));
    let said = project.output_of("export out.csv --to export.jsonl");
    (column(project, "export.jsonl", field), said)
}

/// Three fuel prices, labelled to `out.csv`.
fn label_prices(more: &str) -> Project {
    let project = project_with(3, json!({"price": {"type": "number"}}));
    write_lines(&project, "a.jsonl", "price", &[json!(1.509), json!(1.519), json!(1.529)]);
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.csv {more}"));
    project
}

#[test]
fn the_locale_decides_what_a_column_leaves_open_and_the_run_says_so() {
    let project = project_with(1, json!({"total": {"type": "number"}, "day": {"type": "string", "format": "date"}}));
    write_table(&project, "a.csv", "total;day", &["1.234;03/04/2026"]);
    let said = project.output_of(&format!("{LABEL} --voter a.csv --to open.jsonl"));
    assert!(said.contains("warning: `total` of a.csv: 1 value such as `1.234` can be read in two ways"), "{said}");
    assert_eq!(column(&project, "open.jsonl", "total"), json!([null]));
    for (locale, total, day) in [("de-DE", 1234.0, "2026-04-03"), ("en-US", 1.234, "2026-03-04")] {
        let said = project.output_of(&format!("{LABEL} --voter a.csv --locale {locale} --to {locale}.jsonl"));
        assert!(said.contains(&format!("as in {locale}")), "{said}");
        let line = &project.lines(&format!("{locale}.jsonl"))[0];
        assert_eq!(json!([line["total"], line["day"]]), json!([total, day]));
    }
    project.refuses(&format!("{LABEL} --voter a.csv --locale en-UK --to x.csv"), "such as de-DE");
    project.refuses("label photos --question Which? --voter a.csv#total --locale de --to x.csv", "--schema");
}

#[test]
fn an_open_reading_does_not_confirm_another_voters_value() {
    let project = project_with(2, json!({"day": {"type": "string", "format": "date"}}));
    write_table(&project, "a.csv", "day", &["03/04/2026", "2026-01-20"]);
    write_table(&project, "b.csv", "day", &["2026-03-04", "2026-01-20"]);
    project.output_of(&format!("{LABEL} --voter a.csv --voter b.csv --to out.jsonl"));
    let line = &project.lines("out.jsonl")[0];
    assert_eq!(json!([line["day"], line["day_confidence"]]), json!(["2026-03-04", 0.5]));
}

#[test]
fn typed_cells_of_parquet_and_workbooks_keep_their_meaning() {
    let text = |format: &str| json!({"type": "string", "format": format});
    let fields =
        json!({"total": {"type": "number"}, "date": text("date"), "paid_at": text("date-time"), "code": text("")});
    let project = project_with(1, fields);
    for (file, code) in [("frame.parquet", "10045"), ("book.xlsx", "00123")] {
        fs::copy(repository().join("tests/fixtures/typed_fields").join(file), project.at(file)).unwrap();
        project.output_of(&format!("{LABEL} --voter {file} --to {file}.jsonl"));
        let line = &project.lines(&format!("{file}.jsonl"))[0];
        let values = json!([line["total"], line["date"], line["paid_at"], line["code"]]);
        assert_eq!(values, json!([12.5, "2024-03-15", "2024-03-15T10:30:00", code]), "{file}");
    }
    fs::write(project.at("long.jsonl"), r#"{"image": "00.png", "code": 24952000000010910141}"#).unwrap();
    project.output_of(&format!("{LABEL} --voter long.jsonl --to out.jsonl"));
    assert_eq!(column(&project, "out.jsonl", "code"), json!(["24952000000010910141"]));
}

#[test]
fn a_typed_cell_changes_no_other_cell() {
    let project = label_prices("");
    edit(&project, "out.csv", &[("1.509", "\"1,62\""), ("1.529", "1529")]);
    let (prices, said) = export(&project, "price");
    assert_eq!(prices, json!([1.62, 1.519, 1529.0]));
    assert!(said.contains("read 2 corrections"), "{said}");

    let project = label_prices("");
    edit(&project, "out.csv", &[("1.509", "1.625"), ("1.519", "\"1,625\"")]);
    project.refuses("export out.csv --to x.jsonl", "line 3: `1,625` can be read in two ways");

    let project = label_prices("--locale de-DE");
    edit(&project, "out.csv", &[("1.509", "1.625")]);
    project.refuses("export out.csv --to x.jsonl", "line 2: `1.625` can be read in two ways");
}

#[test]
fn an_output_votes_with_the_numbers_that_it_was_written_with() {
    let project = label_prices("");
    project.output_of(&format!("{LABEL} --voter out.csv --to again.jsonl"));
    assert_eq!(column(&project, "again.jsonl", "price"), json!([1.509, 1.519, 1.529]));
}

#[test]
fn lost_digits_and_seconds_are_no_corrections() {
    let fields = json!({"code": {"type": "integer"}, "at": {"type": "string", "format": "date-time"}});
    let project = project_with(2, fields);
    let lines = ["4006381333931;2024-03-13T10:30:15", "4006382333934;2024-03-14T10:30:15"];
    write_table(&project, "a.csv", "code;at", &lines);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    edit(&project, "out.csv", &[("2024-03-13T10:30:15", "3/13/2024 10:30")]);
    // Beside an intact time, a person may have typed it.
    assert!(export(&project, "at").1.contains("line 2 in `at`, that a spreadsheet"));
    edit(&project, "out.csv", &[("4006381333931", "4.00638E+12"), ("2024-03-14T10:30:15", "3/14/2024 10:30")]);
    let (codes, said) = export(&project, "code");
    assert_eq!(codes, json!([4006381333931u64, 4006382333934u64]));
    assert!(said.contains("line 2 in `code`, that a spreadsheet") && !said.contains("correction"), "{said}");
}

#[test]
fn a_correction_follows_its_field_through_two_changes() {
    let amount = |question: &str| json!({"type": "number", "description": question});
    let project = project_with(1, json!({"total": amount("How much?")}));
    write_table(&project, "a.csv", "total;net", &["10.5;10.5"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to 0.csv"));
    edit(&project, "0.csv", &[("10.5", "77")]);
    let schemas = [json!({"net": amount("How much?")}), json!({"net": amount("Net?"), "total": amount("Gross?")})];
    for (at, fields) in schemas.iter().enumerate() {
        fs::write(project.at("schema.json"), json!({"properties": fields}).to_string()).unwrap();
        project.output_of(&format!("{LABEL} --voter a.csv --known-labels {at}.csv --to {}.csv", at + 1));
    }
    project.output_of("export 2.csv --to out.jsonl");
    let line = &project.lines("out.jsonl")[0];
    assert_eq!(json!([line["net"], line["total"]]), json!([77.0, 10.5]));
}

#[test]
fn a_yes_is_no_list_of_tags_and_no_text_in_a_sheet() {
    let marks = json!({"type": "array", "items": {"enum": ["stamp", "tear"]}});
    let project = project_with(1, json!({"marks": marks}));
    write_table(&project, "a.csv", "marks", &["[]"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    edit(&project, "out.csv", &[("[]", "yes")]);
    project.refuses("export out.csv --to x.jsonl", "list the tags");

    let project = project_with(1, json!({"shop": {"type": "string"}}));
    write_table(&project, "a.csv", "shop", &["Acme"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    project.output_of("review out.csv --csv sheet.csv");
    edit(&project, "sheet.csv", &[("Acme,,,", "Acme,,yes,")]);
    project.refuses("review out.csv --csv sheet.csv", "looks like a remark");
}

#[test]
fn the_review_begins_with_a_cell_that_has_two_meanings_and_offers_both() {
    let project = project_with(9, json!({"day": {"type": "string", "format": "date"}}));
    let mut days = vec!["2024-01-20"; 9];
    days[4] = "03/04/2024";
    write_table(&project, "a.csv", "day", &days);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.jsonl"));
    let state = Page::start(&mut project.command("review out.jsonl")).state();
    let offered = Value::from_iter(state["row"]["options"].as_array().unwrap().iter().map(|one| one["answer"].clone()));
    assert_eq!(offered, json!(["2024-03-04", "2024-04-03"]));
}

#[test]
fn a_blank_from_pandas_is_no_correction_unless_it_left_another_alone() {
    let project = project_with(2, json!({"country": {"type": ["string", "null"]}}));
    write_table(&project, "a.csv", "country", &["NA", "NA"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    let written = project.read("out.csv");
    fs::write(project.at("out.csv"), written.replace(",NA,", ",,")).unwrap();
    assert_eq!(export(&project, "country").0, json!(["NA", "NA"]));
    fs::write(project.at("out.csv"), written.replacen(",NA,", ",,", 1)).unwrap();
    assert_eq!(export(&project, "country").0, json!([null, "NA"]));
}

#[test]
fn a_correction_stays_with_its_field_or_the_run_says_why_not() {
    let text = json!({"type": "string"});
    let project = project_with(1, json!({"shop": text, "total": {"type": "number"}, "city": text}));
    write_table(&project, "a.csv", "shop;total;city", &["Acme;5;Bern"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    edit(&project, "out.csv", &[("Acme", "Route 66"), ("5.0", "99.5"), ("Bern", "Basel")]);
    let changed =
        json!({"total": {"type": "integer"}, "shop": {"type": "string", "description": "Who?"}, "town": text});
    let original = project.read("schema.json");
    fs::write(project.at("schema.json"), json!({"properties": changed}).to_string()).unwrap();
    let said = project.output_of(&format!("{LABEL} --voter a.csv --known-labels out.csv --to next.jsonl"));
    let line = &project.lines("next.jsonl")[0];
    assert_eq!(json!([line["shop"], line["total"]]), json!(["Route 66", 5]));
    for warning in ["`shop` asks another question", "`99.5` is not a whole number", "1 label of `city`"] {
        assert!(said.contains(warning), "{said}");
    }
    // The new run has kept the labels that it could not use.
    fs::write(project.at("schema.json"), original).unwrap();
    project.output_of(&format!("{LABEL} --voter a.csv --known-labels next.jsonl --to back.jsonl"));
    let line = &project.lines("back.jsonl")[0];
    assert_eq!(json!([line["shop"], line["total"], line["city"]]), json!(["Route 66", 99.5, "Basel"]));
}

#[test]
fn a_field_that_becomes_a_string_keeps_what_the_table_showed() {
    let project = project_with(1, json!({"price": {"type": "number"}, "paid": {"type": "boolean"}}));
    write_table(&project, "a.csv", "price;paid", &["5.5;true"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.csv"));
    edit(&project, "out.csv", &[("5.5", "1.625"), ("true", "false")]);
    project.output_of(&format!("{LABEL} --voter a.csv --known-labels out.csv --to same.csv"));
    let text = json!({"type": "string"});
    fs::write(project.at("schema.json"), json!({"properties": {"price": text, "paid": text}}).to_string()).unwrap();
    for earlier in ["out.csv", "same.csv"] {
        project.output_of(&format!("{LABEL} --voter a.csv --known-labels {earlier} --to {earlier}.jsonl"));
        let line = &project.lines(&format!("{earlier}.jsonl"))[0];
        assert_eq!(json!([line["price"], line["paid"]]), json!(["1.625", "false"]));
    }
    write_table(&project, "own.csv", "price", &["new: null"]);
    project.refuses(&format!("{LABEL} --voter a.csv --known-labels own.csv --to x.csv"), "write `new: Null`");
}

#[test]
fn a_default_in_a_line_that_failed_does_not_vote() {
    let project = project_with(4, json!({"tip": {"type": "number"}, "tax": {"type": "number"}}));
    let lines = ["0;0;NaN;timeout;ocr", "0;0;0;timeout;ocr", "2;0;0.9;no tax found;ocr", "3;1;0.9;;ocr"];
    write_table(&project, "a.csv", "tip;tax;tip_confidence;error;source", &lines);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.jsonl"));
    project.output_of(&format!("{LABEL} --voter out.jsonl --to again.jsonl"));
    for file in ["out.jsonl", "again.jsonl"] {
        assert_eq!(column(&project, file, "tip"), json!([null, null, 2.0, 3.0]));
        assert_eq!(column(&project, file, "tax"), json!([null, null, null, 1.0]));
    }
    write_table(&project, "own.csv", "tip;error", &["7;timeout"]);
    project.output_of(&format!("{LABEL} --voter a.csv --known-labels own.csv --to known.jsonl"));
    assert_eq!(column(&project, "known.jsonl", "tip")[0], json!(7.0));
}

#[test]
fn a_failure_never_votes_for_absent() {
    let project = project_with(3, json!({"tip": {"type": ["number", "null"]}}));
    write_table(&project, "a.csv", "tip;error", &[";", ";timeout", "illegible;"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.jsonl"));
    assert_eq!(column(&project, "out.jsonl", "tip_confidence"), json!([1.0, null, null]));
    assert!(project.lines("out.jsonl")[1]["error"].as_str().unwrap().contains("timeout"));
}

#[test]
fn a_field_may_be_called_id_and_a_text_is_never_cut() {
    let project = project_with(2, json!({"id": {"type": "string"}}));
    let long = "word ".repeat(400) + "end";
    write_lines(&project, "a.jsonl", "id", &[json!("01.png"), json!(long)]);
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.csv"));
    assert!(project.read("out.csv").starts_with("row,image,id,id_confidence,source,"));
    edit(&project, "out.csv", &[("00.png,01.png", "00.png,€")]);
    assert_eq!(export(&project, "id").0, json!(["€", long]));
}

#[test]
fn a_persons_table_names_what_it_does_not_use() {
    let project = project_with(2, json!({"shop": {"type": "string"}, "total": {"type": "number"}}));
    write_table(&project, "a.csv", "shop;total", &["Nam;1", "Bolt;2"]);
    write_table(&project, "mine.csv", "shop;Total amount", &["Nan;3", "n/a;4"]);
    let said = project.output_of(&format!("{LABEL} --voter a.csv --known-labels mine.csv --to out.jsonl"));
    assert!(said.contains("no column for `total`, and nothing is read from `Total amount`"), "{said}");
    assert!(said.contains("took no label from 1 cell, such as `n/a` in line 3"), "{said}");
    assert_eq!(column(&project, "out.jsonl", "shop"), json!(["Nan", "Bolt"]));
}

#[test]
fn the_review_takes_a_word_for_absent_as_a_text_after_new() {
    let project = project_with(1, json!({"name": {"type": "string"}, "grade": {"enum": ["A", "B"]}}));
    write_table(&project, "a.csv", "name;grade", &["Nam;A"]);
    project.output_of(&format!("{LABEL} --voter a.csv --to out.jsonl"));
    let page = Page::start(&mut project.command("review out.jsonl"));
    let state = page.state();
    let decide = |name: &str, answer: &str| {
        let field = state["row"]["fields"].as_array().unwrap().iter().find(|field| field["name"] == name).unwrap();
        json!({"action": "label", "item": field["item"], "answer": answer, "picked": true})
    };
    assert!(page.refusal(decide("grade", "B-")).contains("does not fit"));
    assert!(page.refusal(decide("name", "None")).contains("new: None"));
    page.post(decide("name", "new: None"));
    page.finish();
    assert_eq!(column(&project, "out.jsonl", "name"), json!(["None"]));
}

#[test]
fn label_studio_gives_back_its_own_numbers_and_can_take_the_last_tag_away() {
    let marks = json!({"type": "array", "items": {"enum": ["stamp", "$5 note"]}});
    let project = project_with(2, json!({"price": {"type": "number"}, "marks": marks}));
    write_table(&project, "a.csv", "price;marks", &["1.5090;stamp", "1.5190;[]"]);
    let said = project.output_of(&format!("{LABEL} --voter a.csv --to tasks.json"));
    assert!(said.contains("takes the `$` in the answer `$5 note` for a variable"), "{said}");
    assert!(project.read("tasks.xml").contains(r#"<Choice value="none of these"/>"#));
    let mut tasks: Value = project.read("tasks.json").parse().unwrap();
    let unticked = json!([tasks[0]["predictions"][0]["result"][0]]);
    tasks[0]["annotations"] = json!([{"result": unticked}]);
    tasks[1]["annotations"] = json!([{"result": tasks[1]["predictions"][0]["result"]}]);
    fs::write(project.at("export.json"), tasks.to_string()).unwrap();
    project.output_of(&format!("{LABEL} --voter a.csv --known-labels export.json --to out.jsonl"));
    assert_eq!(column(&project, "out.jsonl", "price"), json!([1.509, 1.519]));
    assert_eq!(column(&project, "out.jsonl", "marks"), json!([[], []]));

    write_table(&project, "flat.csv", "marks", &[r#""{""choices"":[""stamp"",""$5 note""]}""#]);
    project.output_of(&format!("{LABEL} --voter a.csv --known-labels flat.csv --to flat.jsonl"));
    assert_eq!(column(&project, "flat.jsonl", "marks"), json!([["stamp", "$5 note"], []]));
}
