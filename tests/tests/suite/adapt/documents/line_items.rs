//! Nested objects and lists, on the manual's invoice: the vote, each format of the output, and corrections.

use super::invoice::{LABEL, VOTERS, label, list_amounts, open_form, project, run_to_line};
use crate::review_page::Page;
use quorum_tests::chat::{message, serve};
use serde_json::{Value, json};
use std::fs;

const AMOUNTS: [f64; 4] = [98.0, 168.4, 119.85, 876.0];

/// Confirms another vendor, and rows such as `name;quantity;amount`.
fn confirm(page: &Page, form: &Value, rows: &[&str]) -> Value {
    let item = |at: usize| form["fields"][at]["item"].as_str().unwrap();
    let rows = rows.iter().map(|row| Value::from_iter(row.split(';').map(|text| json!({"typed": text}))));
    let answers = json!({item(2): {"typed": "Mine"}, item(4): Value::from_iter(rows)});
    page.post(json!({"action": "confirm", "item": form["item"], "answers": answers, "as_form": true}))
}

#[test]
fn an_infinite_amount_is_reported() {
    let project = project();
    for (value, word) in [("\"Desk lamp\"", "Infinity"), ("163.4", "-Infinity")] {
        fs::write(project.at("x.jsonl"), project.read("a.jsonl").replace(value, word)).unwrap();
        let (line, _) = run_to_line(&project, &format!("{LABEL} --voter x.jsonl"));
        assert!(line["error"].as_str().is_some_and(|error| error.contains("Infinity")), "{line}");
        assert_eq!(line["items_confidence"], 0.0);
    }
}

#[test]
fn an_infinity_inside_a_cells_text_is_reported_unless_it_is_quoted() {
    let project = project();
    for (word, is_reported) in [("Infinity", true), ("-inf", true), ("\"Infinity\"", false)] {
        for (key, value) in [("items", "\"Desk lamp\""), ("vendor", "\"Example Office Supplies Ltd\"")] {
            let mut answer = project.lines("a.jsonl").remove(0);
            answer[key] = answer[key].to_string().replace(value, word).into();
            fs::write(project.at("x.jsonl"), answer.to_string()).unwrap();
            let (line, _) = run_to_line(&project, &format!("{LABEL} --voter x.jsonl"));
            assert_eq!(line["error"].to_string().contains("Infinity"), is_reported, "{word} in {key}: {line}");
            assert_eq!(line[key].to_string().contains("Infinity"), !is_reported, "{word} in {key}: {line}");
        }
    }
}

#[test]
fn three_endpoints_with_a_mistake_each_give_the_right_invoice() {
    let project = project();
    let answer_with = |file: &str| {
        let reply = project.read(file);
        serve(move |_, request| {
            let items = &request["response_format"]["json_schema"]["schema"]["properties"]["items"]["items"];
            let is_whole = items["required"][2] == "amount" && request.to_string().matches("data:image").count() == 2;
            (200, message(if is_whole { reply.as_str() } else { "{}" }.into()))
        })
    };
    let voters = ["a.jsonl", "b.jsonl", "c.jsonl"].map(|file| format!("--voter {}#wise", answer_with(file)));
    let mut command = project.command(&format!("{LABEL} {} --to out.jsonl", voters.join(" ")));
    let keys = (1..=3).map(|voter| (format!("QUORUM_VOTER_KEY_{voter}"), "secret"));
    quorum_tests::stdout(command.env_remove("QUORUM_VOTER_KEY").envs(keys));
    let line = project.lines("out.jsonl").remove(0);
    assert_eq!(list_amounts(&line), AMOUNTS);
    assert_eq!(line["vendor"], json!({"name": "Example Office Supplies Ltd", "vat_id": null}));
    assert_eq!(json!([line["total"], line["items_confidence"]]), json!([1514.7, 0.6667]));
}

#[test]
fn every_format_holds_the_lists_and_takes_a_reviews_rows() {
    for file in ["out.csv", "out.xlsx", "out.jsonl", "out.parquet"] {
        let project = label(file);
        let as_voter = format!("{LABEL} --voter {file}");
        assert_eq!(list_amounts(&run_to_line(&project, &as_voter).0), AMOUNTS, "{file}");
        assert!(!run_to_line(&project, &format!("export {file}")).1.contains("correction"), "{file}");

        let (page, form) = open_form(&project, file);
        confirm(&page, &form, &["Pen;;0.125", "Ink;1;2", "Desk lamp;3;119.85", "Tape;1;3", "Office chair;4;5"]);
        page.finish();
        for command in [as_voter, format!("export {file}")] {
            let (line, said) = run_to_line(&project, &command);
            assert_eq!(list_amounts(&line), [0.125, 2.0, 119.85, 3.0, 5.0], "{command}");
            assert!(line["vendor"]["name"] == "Mine", "{command}: {line} {said}");
            assert!(!said.contains("correction"), "{command}: {line} {said}");
        }
    }
}

#[test]
fn edits_of_a_lists_file_are_corrections_but_sorting_it_is_none() {
    let project = label("out.csv");
    let written = project.read("out.items.csv");
    assert!(written.contains("0,0142.pdf,2,\"Toner cartridge, black\",2,168.4,0.6667,amount,"), "{written}");
    let mut lines = Vec::from_iter(written.lines());
    let export = |lines: &[&str]| {
        fs::write(project.at("out.items.csv"), lines.join("\n")).unwrap();
        run_to_line(&project, "export out.csv")
    };
    lines[1..].reverse();
    assert!(!export(&lines).1.contains("correction"));

    lines.remove(1);
    lines.extend([",0142.pdf,1.5,Pen,1,$2.50", ",,,Sum,,1"]);
    let (line, said) = export(&lines);
    assert_eq!(list_amounts(&line), [98.0, 2.5, 168.4, 119.85]);
    assert!(said.contains("read 1 correction") && said.contains("names no document"), "{said}");

    fs::write(project.at("out.items.csv"), written.replace("168.4", "1O8")).unwrap();
    project.refuses("export out.csv --to x.csv", "line 3 in `amount`");
    fs::remove_file(project.at("out.items.csv")).unwrap();
    project.refuses("export out.csv --to x.csv", "out.items.csv is missing");
}

#[test]
fn a_persons_list_outlasts_an_old_copy_and_other_voters_but_not_a_new_column() {
    let project = label("out.csv");
    let old_copy = project.read("out.items.csv");
    let (page, form) = open_form(&project, "out.csv");
    confirm(&page, &form, &["Pen;1;2"]);
    page.finish();
    fs::write(project.at("out.items.csv"), old_copy).unwrap();
    let again = format!("{LABEL} --voter c.jsonl --known-labels out.csv");
    assert_eq!(list_amounts(&run_to_line(&project, &again).0), [2.0]);

    let wider = project.read("invoice.json").replace("\"quantity\"", "\"unit\": {\"type\": \"string\"}, \"quantity\"");
    fs::write(project.at("invoice.json"), wider).unwrap();
    let (line, said) = run_to_line(&project, &again);
    assert!(list_amounts(&line) == AMOUNTS[..3], "{said}");
    assert!(said.contains("its items have no `unit`"), "{said}");
}

#[test]
fn an_old_copy_of_a_corrected_list_differs_from_typing_its_values_again() {
    let project = label("out.csv");
    let correct = |old: &str, new: &str| {
        fs::write(project.at("out.items.csv"), project.read("out.items.csv").replace(old, new)).unwrap();
        open_form(&project, "out.csv").0.finish();
        project.read("out.items.csv")
    };
    let old_copy = correct("168.4", "111.5");
    let newest = correct("111.5", "222.5");
    let typed_again = newest.replace("222.5", "111.5");
    let without_revision = old_copy.replace("quorum_revision", "note");
    for (saved, amount, note) in [
        (old_copy.replace("119.85", "5"), 222.5, "1 correction"),
        (old_copy, 222.5, "is an older copy"),
        (typed_again, 111.5, "1 correction"),
        (without_revision, 222.5, "has a conflict"),
    ] {
        fs::write(project.at("out.items.csv"), saved).unwrap();
        let (line, said) = run_to_line(&project, "export out.csv");
        assert_eq!(list_amounts(&line)[1], amount, "{said}");
        assert!(said.contains(note), "{said}");
    }
}

#[test]
fn an_edited_list_is_not_ignored_when_its_documents_are_gone() {
    let project = label("out.csv");
    fs::write(project.at("out.items.csv"), project.read("out.items.csv").replace("168.4", "111.5")).unwrap();
    fs::write(project.at("out.csv"), "").unwrap();
    project.refuses("export out.csv.run --to lost.jsonl", "out.csv is missing or empty");
    fs::remove_file(project.at("out.csv")).unwrap();
    project.refuses("export out.csv.run --to lost.jsonl", "out.csv is missing or empty");
    project.refuses(&format!("{LABEL} --voter c.jsonl --to out.csv"), "out.items.csv exists; move it aside");
    let (_, said) = run_to_line(&project, &format!("{LABEL} --voter out.csv.run"));
    assert!(said.contains("out.csv is missing or empty"), "{said}");

    fs::rename(project.at("out.items.csv"), project.at("aside.csv")).unwrap();
    assert_eq!(list_amounts(&run_to_line(&project, "export out.csv.run").0)[1], 168.4);
}

#[test]
fn the_form_shows_lost_rows_and_places_and_saves_all_or_nothing() {
    let project = label("out.jsonl");
    let (page, form) = open_form(&project, "out.jsonl");
    let lost = &form["fields"][4]["list"]["rows"][3];
    assert_eq!(json!([lost["is_kept"], lost["cells"][0]["label"]]), json!([false, "Carried forward"]));
    for (field, text, page_index, top) in
        [(1, "2026-03-14", 0, 0.21), (4, "desk lamp", 0, 0.63), (5, "1514.7", 1, 0.45)]
    {
        let places =
            page.post(json!({"action": "locate", "item": form["fields"][field]["item"], "column": 0, "text": text}));
        let distance = places[0]["edges"][1].as_f64().unwrap() - top;
        assert!(places[0]["page"] == page_index, "{text}: {places}");
        assert!(distance.abs() < 0.01, "{text}: {places}");
        assert!(places[1].is_null(), "{text}: {places}");
    }

    let refused = confirm(&page, &form, &["Pen;1;2", "Ink;1;1,234"])["refused"].take();
    assert_eq!(json!([refused["row"], refused["column"], page.state()["decisions"]]), json!([1, 2, 0]));
    assert_eq!(confirm(&page, &form, &[])["last"], "Corrected 2 fields of 0142.pdf");
    drop(page);
    assert_eq!(open_form(&project, "out.jsonl").0.post(json!({"action": "undo"}))["decisions"], 0);
}

#[test]
fn a_cell_that_no_voter_could_read_is_reported() {
    let project = project();
    fs::write(project.at("a.jsonl"), project.read("a.jsonl").replace("163.4", "\"16?.4\"")).unwrap();
    let (line, said) = run_to_line(&project, &format!("{LABEL} --voter a.jsonl"));
    assert_eq!(json!([line["items"][1]["amount"], line["items_confidence"]]), json!([null, 0.0]));
    assert!(line["error"].as_str().unwrap().contains("`amount` of its item 2"), "{line}");
    assert!(said.contains("no label"), "{line}");
    project.refuses(&format!("{LABEL} {VOTERS} --to tasks.json"), "cannot hold the list `items`");
}

#[test]
fn an_item_that_is_numbered_again_is_still_compared_with_itself() {
    let project = project();
    let codes = project.read("c.jsonl").replace("Toner cartridge, black", "002").replace("Desk lamp", "003");
    fs::write(project.at("c.jsonl"), codes).unwrap();
    project.output_of(&format!("{LABEL} --voter c.jsonl --to out.csv"));
    let saved = "image,item,name,quantity,amount\n0142.pdf,1,2,2,168.4\n0142.pdf,2,3,3,119.85\n";
    fs::write(project.at("out.items.csv"), saved).unwrap();
    let items = run_to_line(&project, "export out.csv").0["items"].take();
    assert_eq!(json!([items[0]["name"], items[1]["name"], items[2]]), json!(["002", "003", null]));
}

#[test]
fn a_key_that_is_added_to_an_item_stays_and_one_that_is_gone_is_refused() {
    let project = label("out.jsonl");
    let written = project.read("out.jsonl");
    for (key, name) in [("vat_id\"", "`vendor.vat_id`"), ("amount\"", "`items.amount`")] {
        fs::write(project.at("out.jsonl"), written.replace(key, "other\"")).unwrap();
        project.refuses("export out.jsonl --to x.csv", name);
    }
    fs::write(project.at("out.jsonl"), written.replace("119.85", "119.85,\"account\":7")).unwrap();
    let (page, form) = open_form(&project, "out.jsonl");
    confirm(&page, &form, &["Desk lamp;3;120"]);
    page.finish();
    let expected = json!([{"name": "Desk lamp", "quantity": 3, "amount": 120.0, "account": 7}]);
    assert_eq!(project.lines("out.jsonl")[0]["items"], expected);
}
