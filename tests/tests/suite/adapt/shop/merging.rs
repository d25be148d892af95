//! A sheet, a browser and a second tab that are all open at once.

use super::{COLOURS, LABEL, Project};
use crate::review_page::Page;
use serde_json::{Value, json};

fn open_review(photos: usize) -> (Project, Page) {
    let project = Project::shop(photos);
    project.output_of(&format!("{LABEL} --to out.csv"));
    let page = Page::open(&project, "out.csv");
    (project, page)
}

fn answer_row(page: &Page, row: &Value, answer: &Value) -> Value {
    page.post(json!({"action": "label", "item": row["item"], "seen": row["seen"], "answer": answer}))
}

#[test]
fn a_reloaded_page_shows_the_sheets_label() {
    let (project, page) = open_review(3);
    let item = page.items()["1.png"].clone();
    project.edit("out.csv", 1, "teal");
    let row = page.post(json!({"action": "row", "item": item}));
    assert_eq!(row["answer"], "teal");
    answer_row(&page, &row, &row["answer"]);
    page.finish();
    assert_eq!(project.decided("out.csv"), ["1=teal"]);
}

#[test]
fn a_copy_from_before_new_rows_gets_them_back() {
    let project = Project::shop(3);
    project.output_of(&format!("{LABEL} --to out.csv"));
    let older_copy = project.read("out.csv");
    project.photograph("photos", 3);
    project.vote(&COLOURS);
    project.output_of(&format!("{LABEL} --to out.csv --continue"));
    project.put("out.csv", &older_copy);
    Page::open(&project, "out.csv").pick("3.png", "teal").finish();
    assert_eq!(project.cells("out.csv", "label").len(), 4);
    assert_eq!(project.decided("out.csv"), ["3=teal"]);
}

#[test]
fn an_edit_that_is_taken_back_in_the_open_sheet_is_gone() {
    let (project, page) = open_review(3);
    let written = project.read("out.csv");
    project.put("out.csv", &written.replacen(",red,", ",teal,", 1));
    page.pick("1.png", "plum");
    project.put("out.csv", &written);
    page.finish();
    assert_eq!(Vec::from_iter(project.cells("out.csv", "label").into_values()), ["red", "plum", "blue"]);
}

#[test]
fn undone_decisions_leave_the_file_after_ctrl_c() {
    let (project, page) = open_review(4);
    page.pick("0.png", "teal").pick("1.png", "plum").pick("2.png", "kiwi").finish();
    drop(page);
    let page = Page::open(&project, "out.csv");
    for _ in 0..3 {
        page.post(json!({"action": "undo"}));
    }
    page.interrupt();
    assert_eq!(project.decided("out.csv"), [""; 0]);
}

#[test]
fn a_second_tabs_answer_is_a_conflict_that_the_page_asks_about() {
    let (project, page) = open_review(3);
    let row = page.state()["row"].take();
    answer_row(&page, &row, &"teal".into());
    let state = answer_row(&page, &row, &"plum".into());
    let asked = &state["row"];
    assert_eq!(
        json!([asked["item"], asked["options"][0]["answer"], asked["options"][1]["answer"]]),
        json!([row["item"], "plum", "teal"])
    );
    assert_eq!(answer_row(&page, asked, &"teal".into())["conflicts"], 0);
    page.finish();
    assert!(project.decided("out.csv")[0].ends_with("=teal"));
}

#[test]
fn a_persons_own_column_outlasts_new_rows() {
    let project = Project::shop(3);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.resave("out.csv", |line| drop(line.insert("note".into(), format!("see {}", line["image"]))));
    project.photograph("photos", 3);
    project.vote(&COLOURS);
    project.output_of(&format!("{LABEL} --to out.csv --continue"));
    assert_eq!(
        Vec::from_iter(project.cells("out.csv", "note").into_values()),
        ["see 0.png", "see 1.png", "see 2.png", ""]
    );
}

#[test]
fn a_workbook_that_could_not_be_read_back_is_refused_before_any_vote() {
    let project = Project::shop(1);
    let question = "Why? ".repeat(6000);
    let rows = (0..3400).map(|row| format!("{{\"id\": \"{row}\", \"question\": \"{row} {question}\"}}\n"));
    project.put("long.jsonl", &String::from_iter(rows));
    project.put("answers.csv", "id,prediction\n0,yes\n");
    project.refuses("label long.jsonl --voter answers.csv --to out.xlsx", "write CSV");
    assert!(!project.at("out.xlsx").exists());
}

#[test]
fn a_sheet_that_stayed_open_does_not_type_over_a_decision_that_it_never_showed() {
    let (project, page) = open_review(3);
    page.pick("0.png", "teal").finish();
    drop(page);
    let open_sheet = project.read("out.csv");
    Page::open(&project, "out.csv").pick("0.png", "plum").finish();
    project.put("out.csv", &open_sheet.replace(",teal,", ",kiwi,"));
    Page::open(&project, "out.csv").finish();
    assert_eq!(project.cells("out.csv", "error")[&0], "conflict: “kiwi” in the sheet or “plum” in the review");
}
