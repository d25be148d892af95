//! `label --continue`, and a workbook that is exported more than once.

use super::{Folder, LABEL, assert_says};
use std::fs;

const AGAIN: &str = "labels.csv --continue";

/// `labels.csv` with a corrected label and a column of a person's own.
fn label_and_correct() -> Folder {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to(AGAIN).unwrap();
    let corrected = folder.read("labels.csv").replace("0.png,Which?,apple", "0.png,Which?,pear");
    folder.write("labels.csv", &String::from_iter(corrected.lines().map(|line| format!("{line},mine\n"))));
    folder
}

#[test]
fn repeating_keeps_corrections_and_added_columns() {
    let folder = label_and_correct();
    assert_says(&folder.label_to(AGAIN).unwrap(), "labels.csv is up to date");
    let kept = folder.read("labels.csv");
    assert_says(&kept, "0.png,Which?,pear");
    assert_says(&kept, ",mine");

    folder.label_to(&format!("{AGAIN} --voter missing.csv")).unwrap_err();
    assert_eq!(folder.read("labels.csv"), kept);

    folder.add_photo("2.png", [9, 9, 9, 255]);
    folder.write("model.csv", "image,prediction\n0.png,apple\n1.png,apple\n2.png,lime\n");
    assert_says(&folder.label_to(AGAIN).unwrap(), "earlier-1");
    assert_eq!(folder.read("labels.csv.run/earlier-1/labels.csv"), kept);
    folder.run("export labels.csv --to out.jsonl").unwrap();
    assert_eq!(folder.column("label"), "pear apple lime");
}

#[test]
fn a_file_that_is_not_its_output_is_never_replaced() {
    let folder = label_and_correct();
    for name in ["labels.csv", "other.csv"] {
        folder.write(name, "something,else\n1,2\n");
        folder.label_to(&format!("{name} --continue")).unwrap_err();
        assert_eq!(folder.read(name), "something,else\n1,2\n");
    }
}

#[test]
fn an_exported_workbook_is_reviewed_and_then_keeps_its_name() {
    let folder = label_and_correct();
    let export = || folder.run("export labels.csv --to book.xlsx");
    export().unwrap();
    fs::remove_file(folder.at("book.xlsx")).unwrap();
    export().unwrap();

    let page = folder.open_page("book.xlsx");
    page.post(serde_json::json!({"action": "label", "item": page.items()["1.png"], "answer": "apple", "picked": true}));
    drop(page);
    folder.run("export book.xlsx --to out.jsonl").unwrap();
    assert_eq!(folder.column("label"), "pear apple");
    fs::remove_file(folder.at("book.xlsx")).unwrap();
    assert_says(&export().unwrap_err(), "belongs to the run");
}

#[test]
fn class_folders_follow_the_data_until_a_person_sorts_them() {
    let folder = Folder::new(&["apple", "lime", "lime"]);
    let label = || folder.label_to("sorted --continue");
    label().unwrap();
    folder.write("sorted/.DS_Store", "");
    folder.write("sorted/lime/Thumbs.db", "");
    assert_says(&label().unwrap(), "is up to date");
    fs::remove_file(folder.at("photos/2.png")).unwrap();
    label().unwrap();
    assert!(!folder.at("sorted/lime/2.png").exists());

    let page = folder.open_page("sorted");
    page.post(serde_json::json!({"action": "label", "item": page.items()["0.png"], "answer": "pear", "picked": true}));
    drop(page);
    assert_says(&label().unwrap(), "wrote 2");
    assert_says(&label().unwrap(), "is up to date");
    fs::rename(folder.at("sorted/pear/0.png"), folder.at("sorted/lime/0.png")).unwrap();
    assert_says(&label().unwrap_err(), "--known-labels sorted");
}

#[test]
fn a_form_is_written_again_if_it_is_missing_or_lists_other_answers() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to("tasks.json").unwrap();
    fs::remove_file(folder.at("tasks.xml")).unwrap();
    folder.label_to("tasks.json --continue").unwrap();
    assert_says(&folder.read("tasks.xml"), "pear");
    folder.run(&format!("{LABEL} --voter model.csv --choices apple,lime,plum --to tasks.json --continue")).unwrap();
    assert_says(&folder.read("tasks.xml"), "plum");
}

#[test]
fn edited_tasks_are_neither_replaced_nor_called_up_to_date() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to("tasks.json").unwrap();
    assert_says(&folder.label_to("tasks.json --continue").unwrap(), "is up to date");
    let edited = folder.read("tasks.json").replace("lime", "pear");
    fs::write(folder.at("tasks.json"), &edited).unwrap();
    folder.write("tasks.xml", "<View/>");
    assert_says(&folder.label_to("tasks.json --continue").unwrap_err(), "--known-labels tasks.json");
    assert_eq!(folder.read("tasks.json"), edited);
}

#[test]
fn a_file_that_lacks_rows_is_written_again() {
    let folder = label_and_correct();
    folder.write("labels.csv", &String::from_iter(folder.read("labels.csv").split_inclusive('\n').take(2)));
    assert_says(&folder.label_to(AGAIN).unwrap(), "wrote 2 rows");
    assert_says(&folder.read("labels.csv"), "0.png,Which?,pear");
    assert_says(&folder.label_to(AGAIN).unwrap(), "is up to date");
}

#[test]
fn known_labels_stay_until_their_own_table_drops_them() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.write("mine.csv", "image,label\n0.png,pear\n1.png,pear");
    folder.label_to("out.jsonl --known-labels mine.csv").unwrap();
    folder.write("mine.csv", "image,label\n1.png,pear");
    for (flags, labels) in [("", "pear pear"), ("", "pear pear"), ("--known-labels mine.csv", "apple pear")] {
        folder.label_to(&format!("out.jsonl --continue {flags}")).unwrap();
        assert_eq!(folder.column("label"), labels);
    }
}

#[test]
fn saving_a_file_again_does_not_overrule_its_corrected_workbook() {
    let folder = label_and_correct();
    folder.run("export labels.csv --to book.xlsx").unwrap();
    let page = folder.open_page("book.xlsx");
    page.post(serde_json::json!({"action": "label", "item": page.items()["0.png"], "answer": "lime", "picked": true}));
    drop(page);
    folder.write("labels.csv", &folder.read("labels.csv").replace("1.png,Which?,lime", "1.png,Which?,pear"));
    for flags in ["--known-labels book.xlsx", "", "--known-labels book.xlsx"] {
        folder.label_to(&format!("{AGAIN} {flags}")).unwrap();
        folder.run("export labels.csv --to out.jsonl").unwrap();
        assert_eq!(folder.column("label"), "lime pear");
        fs::remove_file(folder.at("out.jsonl")).unwrap();
    }
}

#[test]
fn a_correction_follows_a_field_that_is_renamed_and_then_reworded() {
    let folder = Folder::new(&["apple"]);
    let label = |name: &str, description: &str| {
        let schema = serde_json::json!({"properties": {name: {"type": "string", "description": description}}});
        folder.write("schema.json", &schema.to_string());
        folder.write("model.csv", &format!("image,{name}\n0.png,apple"));
        folder.run("label photos --schema schema.json --voter model.csv --to out.jsonl --continue").unwrap()
    };
    label("kind", "Which?");
    folder.write("out.jsonl", &folder.read("out.jsonl").replace("apple", "pear"));
    for description in ["Which?", "Which fruit?", "Which fruit?"] {
        assert_says(&label("fruit", description), "keeps a person's labels of 1 cell");
        assert_eq!(folder.column("fruit"), "pear");
    }
}

#[test]
fn a_copy_without_votes_takes_no_label_from_its_original() {
    let folder = label_and_correct();
    fs::copy(folder.at("photos/1.png"), folder.at("photos/1 (1).png")).unwrap();
    folder.label_to(AGAIN).unwrap();
    assert_says(&folder.read("labels.csv"), "1.png,Which?,lime");
}

#[test]
fn a_new_unreadable_document_gets_a_line_in_an_output_that_stays_private() {
    use std::os::unix::fs::PermissionsExt;
    let folder = label_and_correct();
    fs::set_permissions(folder.at("labels.csv"), fs::Permissions::from_mode(0o600)).unwrap();
    folder.write("photos/cut.pdf", "%PDF-1.7");
    folder.label_to(AGAIN).unwrap();
    assert_says(&folder.read("labels.csv"), "cut.pdf");
    assert_eq!(folder.at("labels.csv").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_says(&folder.label_to(AGAIN).unwrap(), "up to date");
    fs::rename(folder.at("photos/cut.pdf"), folder.at("photos/torn.pdf")).unwrap();
    folder.label_to(AGAIN).unwrap();
    assert_says(&folder.read("labels.csv"), "torn.pdf");
}

#[test]
fn an_export_says_that_it_does_not_read_moved_images() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to("sorted/").unwrap();
    assert!(!folder.run("export sorted --to before.csv").unwrap().contains("not read"));
    fs::rename(folder.at("sorted/apple/0.png"), folder.at("sorted/lime/0.png")).unwrap();
    assert_says(&folder.run("export sorted --to after.csv").unwrap(), "are not read");
}
