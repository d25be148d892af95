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

#[test]
fn a_lone_number_without_its_zeros_is_asked_about() {
    let project = Project::shop(3);
    project.vote(&["00142", "red", "blue"]);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.edit("out.csv", 0, "142");
    let row = Page::open(&project, "out.csv").state()["row"].take();
    assert_eq!([&row["options"][0]["answer"], &row["options"][1]["answer"]], ["00142", "142"], "{row}");
}

#[test]
fn the_page_says_why_deleted_rows_are_back() {
    let (project, page) = open_review(4);
    project.put("out.csv", &String::from_iter(project.read("out.csv").split_inclusive('\n').take(2)));
    let state = page.post(json!({"action": "finish"}));
    assert!(state["warnings"].to_string().contains("are back, because"), "{state}");
    assert_eq!(project.cells("out.csv", "label").len(), 4);
}

#[test]
fn undo_takes_back_only_what_was_done_on_the_page() {
    let (project, page) = open_review(4);
    page.pick("3.png", "fig");
    for (photo, label) in ["teal", "plum", "kiwi"].into_iter().enumerate() {
        project.edit("out.csv", photo, label);
    }
    page.state();
    for _ in 0..2 {
        page.post(json!({"action": "undo"}));
    }
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=teal", "1=plum", "2=kiwi"]);
}

#[test]
fn the_page_names_a_typo_and_reads_the_other_edits() {
    let project = Project::shop(9);
    project.vote(&["apple", "pear", "lime"]);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.edit("out.csv", 0, "pear");
    project.edit("out.csv", 1, "aple");
    let page = Page::open(&project, "out.csv");
    let warnings = page.state()["warnings"].to_string();
    assert!(warnings.contains("line 3") && warnings.contains("aple"), "{warnings}");
    assert_eq!(page.post(json!({"action": "row", "item": page.items()["0.png"]}))["answer"], "pear");
}

#[test]
fn the_voters_decide_a_correction_that_is_cleared() {
    let (project, page) = open_review(3);
    page.pick("0.png", "teal").finish();
    drop(page);
    project.edit("out.csv", 0, "");
    project.output_of("export out.csv --to before.csv");
    Page::open(&project, "out.csv").finish();
    project.output_of("export out.csv --to after.csv");
    for file in ["before.csv", "out.csv", "after.csv"] {
        assert_eq!(project.cells(file, "label")[&0], "red", "{file}");
    }
}

#[test]
fn decisions_that_were_undone_before_a_kill_leave_the_file() {
    let (project, page) = open_review(3);
    page.pick("0.png", "teal").finish();
    drop(page);
    Page::open(&project, "out.csv").post(json!({"action": "undo"}));
    Page::open(&project, "out.csv").interrupt();
    assert_eq!(project.decided("out.csv"), [""; 0]);
}

#[test]
fn a_correction_that_is_cleared_and_typed_again_stays() {
    let (project, page) = open_review(3);
    page.pick("0.png", "teal").finish();
    drop(page);
    let page = Page::open(&project, "out.csv");
    for label in ["", "teal"] {
        project.edit("out.csv", 0, label);
        page.state();
    }
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=teal"]);
}

#[test]
fn a_second_number_without_its_zeros_leaves_the_choice_for_the_first() {
    let project = Project::shop(3);
    project.vote(&["00142", "00143", "blue"]);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.edit("out.csv", 0, "142");
    let page = Page::open(&project, "out.csv");
    answer_row(&page, &page.state()["row"], &"142".into());
    project.edit("out.csv", 1, "143");
    page.finish();
    assert_eq!(project.decided("out.csv"), ["0=142"]);
}

#[test]
fn an_edit_of_a_line_without_a_revision_is_a_conflict_that_undo_leaves_alone() {
    for typed in ["plum", ""] {
        let (project, page) = open_review(3);
        page.pick("0.png", "teal").finish();
        drop(page);
        project.resave("out.csv", |line| line.retain(|column, _| !column.starts_with("quorum_")));
        project.edit("out.csv", 0, typed);
        let page = Page::open(&project, "out.csv");
        if !typed.is_empty() {
            assert_eq!(page.post(json!({"action": "undo"}))["conflicts"], 1);
        }
        page.finish();
        project.output_of("export out.csv --to export.csv");
        assert_eq!(project.decided("export.csv"), ["0=teal"]);
    }
}

#[test]
fn an_ok_in_a_review_sheet_that_meets_a_later_label_is_only_a_conflict() {
    let project = Project::shop(1);
    project.output_of(&format!("{LABEL} --to out.csv"));
    project.output_of("review out.csv --csv sheet.csv");
    Page::open(&project, "out.csv").pick("0.png", "teal").finish();
    project.resave("sheet.csv", |line| drop(line.insert("answer".into(), "ok".into())));
    let said = project.output_of("review out.csv --csv sheet.csv");
    assert!(said.contains("has a conflict") && !said.contains("is an answer here"), "{said}");
}

#[test]
fn an_output_votes_as_it_was_written_whatever_a_program_has_rewritten() {
    let project = Project::shop(4);
    project.vote(&["00142", "00143", "00144", "00145"]);
    project.output_of(&format!("{LABEL} --to out.csv"));
    for (photo, label) in ["142", "143", "teal", "new: 145"].into_iter().enumerate() {
        project.edit("out.csv", photo, label);
    }
    let said = project.output_of("label photos --question Which? --voter out.csv --to again.csv");
    assert!(said.contains("2 labels that a spreadsheet seems to have rewritten"), "{said}");
    assert_eq!(Vec::from_iter(project.cells("again.csv", "label").into_values()), ["00142", "00143", "teal", "145"]);
}

#[test]
fn an_edit_in_the_copy_of_a_line_outlasts_an_update() {
    let project = Project::shop(3);
    project.output_of(&format!("{LABEL} --to out.csv"));
    let written = project.read("out.csv");
    let copy = written.lines().nth(1).unwrap().replacen(",red,", ",teal,", 1);
    project.put("out.csv", &format!("{written}{copy}\n"));
    Page::open(&project, "out.csv").pick("1.png", "plum").finish();
    assert_eq!(project.decided("out.csv"), ["0=teal", "1=plum"]);
}
