//! The sheet and the form are merged cell by cell, whichever comes first.

use super::Project;
use super::invoice::{Form, LABEL, LAMP, PAPER, Sheet, TOTAL, VOTERS, label, list_amounts, project, run_to_line};
use crate::review_page::Page;
use quorum_tests::repository;
use serde_json::json;
use std::fs;
use std::io::{Cursor, Write, read_to_string};

const FROM_FORM: [(&str, &str); 2] = [(PAPER, "11"), ("Pen", "55")];
const MERGED: [f64; 5] = [11.0, 168.4, 33.0, 876.0, 55.0];

fn read_part(project: &Project, name: &str) -> String {
    let mut book = zip::ZipArchive::new(fs::File::open(project.at("out.xlsx")).unwrap()).unwrap();
    read_to_string(book.by_name(name).unwrap()).unwrap()
}

/// Saves the workbook with these parts replaced or added.
fn save_parts(project: &Project, parts: &[(&str, String)]) {
    let mut book = zip::ZipArchive::new(Cursor::new(fs::read(project.at("out.xlsx")).unwrap())).unwrap();
    let mut saved = zip::ZipWriter::new(fs::File::create(project.at("out.xlsx")).unwrap());
    for index in 0..book.len() {
        let file = book.by_index_raw(index).unwrap();
        if parts.iter().all(|(name, _)| name.as_bytes() != file.name_raw()) {
            saved.raw_copy_file(file).unwrap();
        }
    }
    for (name, xml) in parts {
        saved.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
        saved.write_all(xml.as_bytes()).unwrap();
    }
    saved.finish().unwrap();
}

fn edit_lamp_in_workbook(project: &Project) {
    let items = "xl/worksheets/sheet2.xml";
    save_parts(project, &[(items, read_part(project, items).replace("<v>119.85</v>", "<v>33</v>"))]);
}

#[test]
fn the_form_and_then_the_workbook_keep_all_changes() {
    for finishes in [true, false] {
        let project = label("out.xlsx");
        let page = Page::open(&project, "out.xlsx");
        Form::load(&page).confirm(&page, &FROM_FORM);
        edit_lamp_in_workbook(&project);
        if finishes {
            page.finish();
        } else {
            page.interrupt();
            project.output_of(&format!("{LABEL} {VOTERS} --to out.xlsx --continue"));
        }
        assert_eq!(list_amounts(&run_to_line(&project, &format!("{LABEL} --voter out.xlsx")).0), MERGED);
    }
}

#[test]
fn the_workbook_and_then_the_form_keep_all_changes() {
    for reloads in [true, false] {
        let project = label("out.xlsx");
        let page = Page::open(&project, "out.xlsx");
        let stale = Form::load(&page);
        edit_lamp_in_workbook(&project);
        (if reloads { Form::load(&page) } else { stale }).confirm(&page, &FROM_FORM);
        page.finish();
        assert_eq!(list_amounts(&run_to_line(&project, "export out.xlsx").0), MERGED);
    }
}

#[test]
fn an_edit_of_the_items_file_alone_counts_after_the_review_was_stopped() {
    let project = label("out.csv");
    let page = Page::open(&project, "out.csv");
    Form::load(&page).confirm(&page, &FROM_FORM);
    page.interrupt();
    fs::write(project.at("out.items.csv"), project.read("out.items.csv").replace("119.85", "33")).unwrap();
    Page::open(&project, "out.csv").finish();
    assert_eq!(Sheet::open(&project).list_amounts(), MERGED);
}

#[test]
fn two_values_for_one_cell_are_both_shown_until_a_person_chooses() {
    for cell in [LAMP, TOTAL] {
        for is_sheet_first in [true, false] {
            let project = label("out.csv");
            let page = Page::open(&project, "out.csv");
            let form = Form::load(&page);
            let mut sheet = Sheet::open(&project);
            if is_sheet_first {
                sheet.edit(&project, cell, "777");
            }
            form.confirm(&page, &[(cell, "888")]);
            sheet.edit(&project, cell, "777");

            let state = page.post(json!({"action": "finish", "as_form": true}));
            assert!(state["next_step"].is_null(), "{state}");
            let error = &Sheet::open(&project).documents[0]["error"];
            let (_, said) = run_to_line(&project, "export out.csv");
            assert!(said.contains("0142.pdf has a conflict"), "{said}");
            for shown in [&state["document"]["conflicts"].to_string(), error, &said] {
                assert!(shown.contains("777” in the sheet") && shown.contains("888” in the review"), "{shown}");
            }

            assert_eq!(Form::load(&page).confirm(&page, &[(cell, "888")])["conflicts"], 0);
            page.finish();
            let line = run_to_line(&project, "export out.csv").0.to_string();
            assert!(line.contains(":888") && !line.contains("conflict"), "{line}");
        }
    }
}

#[test]
fn a_letter_among_the_digits_is_refused() {
    let project = label("out.csv");
    let page = Page::open(&project, "out.csv");
    for cell in [TOTAL, LAMP] {
        let state = Form::load(&page).confirm(&page, &[(cell, "19x")]);
        assert!(state["refused"]["reason"].as_str().unwrap().contains("letter"), "{state}");
    }
}

/// Gives the workbook a sheet with the number 4711.
fn add_own_sheet(project: &Project) {
    let sheet = r#"<sheet name="Notes" sheetId="9" r:id="rId99"/></sheets>"#;
    let kind = "http://schemas.openxmlformats.org/officeDocument/2006/relationships/worksheet";
    let link = format!(r#"<Relationship Id="rId99" Type="{kind}" Target="worksheets/sheet9.xml"/></Relationships>"#);
    let notes = r#"<worksheet><sheetData><row r="1"><c r="A1"><v>4711</v></c></row></sheetData></worksheet>"#;
    let links = "xl/_rels/workbook.xml.rels";
    let parts = [
        ("xl/workbook.xml", read_part(project, "xl/workbook.xml").replace("</sheets>", sheet)),
        (links, read_part(project, links).replace("</Relationships>", &link)),
        ("xl/worksheets/sheet9.xml", notes.to_owned()),
    ];
    save_parts(project, &parts);
}

#[test]
fn a_persons_own_sheet_outlasts_new_labels() {
    let project = label("out.xlsx");
    add_own_sheet(&project);
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.xlsx --continue"));
    assert!(read_part(&project, "xl/worksheets/sheet9.xml").contains("4711"));
    let (line, said) = run_to_line(&project, "export out.xlsx");
    assert_eq!(list_amounts(&line), [98.0, 163.4, 119.85, 876.0]);
    assert!(!said.contains("correction"), "{said}");
}

#[test]
fn a_correction_follows_its_items_name_and_joins_changes_of_its_other_cells() {
    let project = label("out.csv");
    let page = Page::open(&project, "out.csv");
    let form = Form::load(&page);
    let mut sheet = Sheet::open(&project);
    for column in ["quantity", "amount"] {
        let [paper, lamp] = [0, 2].map(|item| sheet.items[item][column].clone());
        sheet.items[0].insert(column.into(), lamp);
        sheet.items[2].insert(column.into(), paper);
    }
    sheet.items[3].extend([("name".into(), "Stool".into()), ("quantity".into(), "9".into())]);
    sheet.save(&project);

    let state = form.confirm(&page, &[(PAPER, "31"), ("Office chair", "44")]);
    assert_eq!(
        state["document"]["conflicts"],
        json!(["items: amount of item 1 is “31” in the review or “119.85” in the sheet"])
    );
    let items = run_to_line(&project, "export out.csv").0["items"].take();
    assert_eq!(items[3], json!({"name": "Stool", "quantity": 9, "amount": 44.0}));
}

#[test]
fn a_new_item_takes_neither_the_correction_nor_the_note_of_a_deleted_one() {
    for is_sheet_first in [true, false] {
        let project = label("out.csv");
        let page = Page::open(&project, "out.csv");
        let form = Form::load(&page);
        let mut sheet = Sheet::open(&project);
        sheet.items.iter_mut().for_each(|item| drop(item.insert("note".into(), format!("see {}", item["name"]))));
        sheet.items.pop();
        sheet.add("Castor set", "7", "876");
        if is_sheet_first {
            sheet.save(&project);
        }
        form.confirm(&page, &[("Office chair", "6")]);
        sheet.save(&project);

        let state = page.post(json!({"action": "finish", "as_form": true}));
        assert!(state["document"]["conflicts"].to_string().contains("the item “Office chair"), "{state}");
        let items = Sheet::open(&project).items;
        let added = items.iter().find(|item| item["name"] == "Castor set").unwrap();
        assert_eq!((added["amount"].parse(), added["note"].as_str()), (Ok(876.0), ""));
    }
}

/// Confirms all plain fields in the form, with these texts typed into those of their indices, and finishes.
fn confirm_fields(project: &Project, typed: &[(usize, &str)]) {
    let page = Page::open(project, "out.csv");
    let form = Form::load(&page).0;
    let mut answers = json!({});
    for (index, field) in form["fields"].as_array().unwrap().iter().enumerate().filter(|(index, _)| *index != 4) {
        answers[field["item"].as_str().unwrap()] = match typed.iter().find(|(at, _)| *at == index) {
            Some((_, text)) => json!({"typed": text}),
            None => json!({"label": field["cell"]["label"]}),
        };
    }
    page.post(json!({
        "action": "confirm", "item": form["item"], "seen": form["seen"], "answers": answers, "picked": true,
        "as_form": true,
    }));
    Form::load(&page).confirm(&page, &[]);
    page.finish();
}

#[test]
fn old_values_that_are_typed_back_hold_and_each_replaced_file_is_kept() {
    for is_corrected_in_form in [true, false] {
        let project = label("out.csv");
        // The old values then have the same source and confidence as the corrections.
        confirm_fields(&project, &[]);
        if is_corrected_in_form {
            confirm_fields(&project, &[(1, "2026-04-15"), (5, "1600.5")]);
        } else {
            let edited = project.read("out.csv").replace("1514.7", "1600.5").replace("2026-03-14", "2026-04-15");
            fs::write(project.at("out.csv"), edited).unwrap();
            Page::open(&project, "out.csv").finish();
        }

        let corrected = project.read("out.csv");
        assert!(corrected.contains("1600.5") && corrected.contains("2026-04-15"), "{corrected}");
        let typed_back = corrected.replace("1600.5", "1514.7").replace("2026-04-15", "2026-03-14");
        fs::write(project.at("out.csv"), &typed_back).unwrap();
        Page::open(&project, "out.csv").finish();

        let line = run_to_line(&project, "export out.csv").0;
        assert_eq!(json!([line["total"], line["date"], line["error"]]), json!([1514.7, "2026-03-14", null]));
        let mut copies = fs::read_dir(project.at("out.csv.run/replaced")).unwrap();
        assert!(copies.any(|copy| fs::read_to_string(copy.unwrap().path()).unwrap() == typed_back));
    }
}

#[test]
fn a_sheet_that_stayed_open_does_not_repeat_its_earlier_edit() {
    let project = label("out.csv");
    let mut sheet = Sheet::open(&project);
    sheet.edit(&project, LAMP, "21");
    let page = Page::open(&project, "out.csv");
    Form::load(&page).confirm(&page, &[(LAMP, "22")]);
    page.interrupt();
    sheet.edit(&project, PAPER, "5");
    let (line, _) = run_to_line(&project, "export out.csv");
    assert_eq!((list_amounts(&line), line["error"].as_str()), (vec![5.0, 168.4, 22.0, 876.0], None));
}

#[test]
fn a_comment_outlasts_new_labels() {
    let project = label("out.xlsx");
    let comments =
        r#"<comments><commentList><comment ref="B2"><text><t>4711</t></text></comment></commentList></comments>"#;
    let properties = "<Properties><Application>LibreOffice</Application></Properties>";
    save_parts(&project, &[("xl/comments1.xml", comments.to_owned()), ("docProps/app.xml", properties.to_owned())]);
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.xlsx --continue"));
    assert!(read_part(&project, "xl/comments1.xml").contains("4711"));
    assert_eq!(list_amounts(&run_to_line(&project, "export out.xlsx").0)[1], 163.4);
}

#[test]
fn the_page_names_an_item_without_a_document() {
    let project = label("out.csv");
    let mut sheet = Sheet::open(&project);
    sheet.add("Pen", "1", "2");
    sheet.items[4].insert("image".into(), String::new());
    sheet.save(&project);
    let state = Page::open(&project, "out.csv").state();
    assert!(state["warnings"].to_string().contains("names no document"), "{state}");
}

#[test]
fn a_workbooks_filter_reaches_the_ids_that_it_gets() {
    let project = label("out.xlsx");
    let strings = "xl/sharedStrings.xml";
    let renamed = read_part(&project, strings).replace("quorum_", "other_");
    save_parts(&project, &[(strings, renamed)]);
    let items = "xl/worksheets/sheet2.xml";
    assert!(read_part(&project, items).contains(r#"ref="A1:K5""#));
    Page::open(&project, "out.xlsx").state();
    assert!(read_part(&project, items).contains(r#"<autoFilter ref="A1:M5""#), "{}", read_part(&project, items));
}

#[test]
fn fields_and_items_vote_with_the_zeros_that_a_program_has_dropped() {
    let project = project();
    let reading = project.read("a.jsonl").replace("2026-0142", "00123").replace(LAMP, "0077");
    fs::write(project.at("a.jsonl"), reading).unwrap();
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.csv"));
    let mut sheet = Sheet::open(&project);
    sheet.documents[0].insert("number".into(), "123".into());
    sheet.items[2].insert("name".into(), "77".into());
    sheet.edit(&project, PAPER, "5");

    let (line, _) = run_to_line(&project, &format!("{LABEL} --voter out.csv"));
    assert_eq!(json!([line["number"], line["items"][2]["name"]]), json!(["00123", "0077"]));
    assert_eq!(list_amounts(&line), [5.0, 163.4, 119.85, 876.0]);
}

#[test]
fn a_note_in_json_stays_with_its_item_and_goes_with_it() {
    let project = label("out.jsonl");
    let mut line = project.lines("out.jsonl").remove(0);
    for item in line["items"].as_array_mut().unwrap() {
        item["note"] = item["name"].clone();
    }
    fs::write(project.at("out.jsonl"), line.to_string()).unwrap();
    let page = Page::open(&project, "out.jsonl");
    let mut form = Form::load(&page);
    form.0["fields"][4]["list"]["rows"][2]["is_kept"] = false.into();
    form.confirm(&page, &[(PAPER, "5"), ("Pen", "119.85")]);
    page.finish();

    let items = project.lines("out.jsonl").remove(0)["items"].take();
    assert_eq!(json!([items[0]["amount"], items[0]["note"], items[2]["note"]]), json!([5.0, PAPER, "Office chair"]));
    assert_eq!(items[3], json!({"name": "Pen", "quantity": 1, "amount": 119.85}));
}

#[test]
fn a_count_stays_a_number_in_a_workbook_with_additions() {
    let project = label("out.xlsx");
    add_own_sheet(&project);
    let mut reading = project.lines("a.jsonl").remove(0);
    reading["items"].as_array_mut().unwrap().pop();
    fs::write(project.at("short.jsonl"), reading.to_string()).unwrap();
    project.output_of(&format!("{LABEL} --voter short.jsonl --to out.xlsx --continue"));
    let documents = read_part(&project, "xl/worksheets/sheet1.xml");
    assert!(documents.contains(r#""><v>3</v></c>"#) && !documents.contains(">3</t>"), "{documents}");
}

#[test]
fn the_grid_opens_on_the_value_that_most_documents_have() {
    let project = project();
    let first = project.read("a.jsonl");
    let second = first.replace("0142", "0143");
    fs::copy(repository().join("tests/fixtures/555f7270/workbook/invoices/0143.pdf"), project.at("invoices/0143.pdf"))
        .unwrap();
    fs::write(project.at("a.jsonl"), first + &second).unwrap();
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.csv"));
    let grid = Page::open(&project, "out.csv").post(json!({"action": "grid", "group": null, "page": 0}));
    assert_eq!(grid["tiles"].as_array().unwrap().len(), 2, "{grid}");
}

#[test]
fn notes_inside_json_outlast_new_labels() {
    let project = label("out.jsonl");
    let mut line = project.lines("out.jsonl").remove(0);
    line["vendor"]["note"] = "new".into();
    line["items"][2]["note"] = "broken".into();
    fs::write(project.at("out.jsonl"), line.to_string()).unwrap();
    project.output_of(&format!("{LABEL} --voter a.jsonl --to out.jsonl --continue"));
    let line = project.lines("out.jsonl").remove(0);
    let notes = json!([line["vendor"]["note"], line["items"][1]["note"], line["items"][2]["note"]]);
    assert_eq!((notes, list_amounts(&line)[1]), (json!(["new", null, "broken"]), 163.4));
}
