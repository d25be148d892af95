//! Labels as class folders, workbooks and Label Studio's tasks, and the way back from each.

use super::{Folder, LABEL, assert_says};
use crate::review_page::Page;
use quorum_data::dataset::workbook_as_csv;
use quorum_tests::coordinator;
use serde_json::{Value, json};
use std::fs;

const VOTE: &str = "--voter model.csv --choices apple,lime,pear";

impl Folder {
    pub(super) fn label_to(&self, to: &str) -> Result<String, String> {
        self.run(&format!("{LABEL} {VOTE} --to {to}"))
    }

    pub(super) fn open_page(&self, file: &str) -> Page {
        Page::start(coordinator(&["review", file]).current_dir(self.0.path()))
    }

    /// Each file in class folders, as `CLASS/NAME`.
    fn list_sorted(&self, root: &str) -> Vec<String> {
        let classes = fs::read_dir(self.at(root)).unwrap().flatten().filter(|entry| entry.path().is_dir());
        let files = classes.flat_map(|class| fs::read_dir(class.path()).unwrap().flatten());
        let mut names =
            Vec::from_iter(files.map(|f| f.path().strip_prefix(self.at(root)).unwrap().display().to_string()));
        names.sort();
        names
    }
}

#[test]
fn class_folders_hold_copies_or_links_and_follow_corrections() {
    let folder = Folder::new(&["apple", "lime", "", "apple"]);
    assert_says(&folder.label_to("copies/").unwrap(), "1 row got no label");
    assert_eq!(folder.list_sorted("copies"), ["apple/0.png", "apple/3.png", "lime/1.png"]);
    assert_eq!(fs::read(folder.at("copies/lime/1.png")).unwrap(), fs::read(folder.at("photos/1.png")).unwrap());
    assert!(!folder.at("copies/lime/1.png").is_symlink());
    assert_eq!(folder.open_page("copies").items().len(), 4);
    assert_says(&folder.label(&format!("{VOTE} --known-labels copies")).unwrap(), "models sorted these folders");

    folder.label_to("labels.csv").unwrap();
    let corrected = folder.read("labels.csv").replace("3.png,Which?,apple", "3.png,Which?,pear");
    folder.write("labels.csv", &corrected);
    folder.run("export labels.csv --to links --links").unwrap();
    assert_eq!(folder.list_sorted("links"), ["apple/0.png", "lime/1.png", "pear/3.png"]);
    assert_eq!(folder.at("links/pear/3.png").read_link().unwrap(), folder.at("photos/3.png").canonicalize().unwrap());
    assert_eq!(folder.read("labels.csv"), corrected);
    assert_eq!(fs::read_dir(folder.at("photos")).unwrap().count(), 4);
}

#[test]
fn a_destination_that_would_mix_with_other_files_is_refused() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to("labels.csv").unwrap();
    folder.write("taken.xml", "mine");
    for (options, reason) in [
        ("photos", "is not empty"),
        ("photos/sorted", "inside the input folder"),
        ("taken.json", "taken.xml exists"),
        ("labels.csv", "belongs to the run"),
        ("other.csv --links", "--links is for class folders"),
        ("model --dtype f32", "has labels but no model"),
    ] {
        assert_says(&folder.run(&format!("export labels.csv --to {options}")).unwrap_err(), reason);
    }
}

#[test]
fn a_review_updates_a_workbook_and_one_undo_takes_back_many_labels() {
    let folder = Folder::new(&["apple", "apple", "apple"]);
    folder.label_to("labels.xlsx").unwrap();
    let page = folder.open_page("labels.xlsx");
    let label_many = |names: &[&str], answer: &str| {
        let items = Vec::from_iter(names.iter().map(|name| page.items().get(*name).cloned().unwrap_or(json!("gone"))));
        json!({"action": "label_many", "items": items, "answer": answer})
    };
    assert_eq!(page.post(label_many(&["0.png", "2.png"], "pear"))["last"], "Changed 2 rows from “apple” to “pear”");
    assert_eq!(page.post(label_many(&["0.png", "1.png"], "lime"))["decisions"], 4);
    assert_ne!(page.send(&label_many(&["1.png", "9.png"], "pear"), &page.origin, &page.token).0, 200);
    assert_eq!(page.post(json!({"action": "undo"}))["decisions"], 2);
    page.finish();
    let sheet = workbook_as_csv(&folder.at("labels.xlsx")).unwrap();
    let labels = Vec::from_iter(sheet.lines().map(|line| line.split(',').nth(4).unwrap()));
    assert_eq!(labels, ["label", "pear", "apple", "pear"]);
}

#[test]
fn only_what_a_person_submitted_in_label_studio_comes_back() {
    let folder = Folder::new(&["apple"; 4]);
    folder.label_to("tasks.json").unwrap();
    assert_says(&folder.read("tasks.xml"), r#"<Choice value="lime"/>"#);
    let mut tasks: Value = serde_json::from_str(&folder.read("tasks.json")).unwrap();
    assert_eq!(tasks[1]["data"]["image"], "/data/local-files/?d=photos/1.png");
    assert_eq!(tasks[1]["predictions"][0]["result"][0]["value"], json!({"choices": ["apple"]}));

    let result = |answer: &str| json!([{"from_name": "kind", "type": "choices", "value": {"choices": [answer]}}]);
    tasks[0]["annotations"] = json!([]);
    tasks[0]["data"]["label"] = "lime".into();
    tasks[1]["annotations"] = json!([{"result": result("pear")}, {"result": result("pear")}]);
    tasks[2]["annotations"] = json!([{"result": result("pear"), "was_cancelled": true}]);
    tasks[3]["annotations"] = json!([{"result": result("lime"), "ground_truth": true}, {"result": result("pear")}]);
    folder.write("export.json", &tasks.to_string());
    folder.label(&format!("{VOTE} --known-labels export.json")).unwrap();
    assert_eq!(folder.column("label"), "apple pear apple lime");
    assert_eq!(folder.lines("out.jsonl").iter().filter(|line| line["source"] == "a person").count(), 2);

    tasks[3]["annotations"][0]["ground_truth"] = false.into();
    folder.write("export.json", &tasks.to_string());
    assert_says(&folder.label(&format!("{VOTE} --known-labels export.json")).unwrap_err(), "is ambiguous");
}

#[test]
fn a_column_has_the_runner_up_until_a_person_decides() {
    let folder = Folder::new(&["apple", "lime"]);
    folder
        .write("model.csv", "image,prediction,score\n0.png,apple,0.6\n0.png,lime,0.1\n0.png,pear,0.3\n1.png,lime,1\n");
    folder.label(VOTE).unwrap();
    assert_eq!(folder.column("runner_up"), "pear -");
    let page = folder.open_page("out.jsonl");
    page.post(json!({"action": "label", "item": page.items()["0.png"], "answer": "pear", "picked": true}));
    page.finish();
    assert_eq!(folder.column("runner_up"), "- -");
}

#[test]
fn choices_with_commas_are_a_list_unless_they_name_a_file() {
    let folder = Folder::new(&[]);
    let read = |choices: &str| folder.run(&format!("config --json --model m --data d --choices {choices}"));
    let listed = |choices: &str| {
        let printed = read(choices).unwrap();
        serde_json::from_str::<Value>(&printed[printed.find('{').unwrap()..]).unwrap()["data"]["choices"].take()
    };
    assert_eq!(listed("apple,n/a,1.5"), json!([["apple"], ["n/a"], ["1.5"]]));
    folder.write("apple,pear", "red\ngreen\n");
    assert_eq!(listed("apple,pear"), json!([["red"], ["green"]]));
    assert_says(&read("fruit,vegetables.txt").unwrap_err(), "No such file");
    assert_says(&read("apple,").unwrap_err(), "fewer than two answers");
}

#[test]
fn resume_and_status_say_what_to_do_with_finished_labels() {
    let folder = Folder::new(&["apple", "lime"]);
    folder.label_to("out.csv").unwrap();
    for command in ["resume", "status"] {
        assert_says(&folder.run(&format!("{command} out.csv.run")).unwrap_err(), "`quorum review out.csv.run`");
    }
}
