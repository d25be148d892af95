//! Two reviewed `label` runs of release c5e8fb0b, whose data reads differently today.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::review_page::Page;
use quorum_tests::stdout;

/// The voter's labels with the review's corrections of rows 5 and 6. Row 2 is still wrong.
const REVIEWED: [&str; 8] = ["red", "green", "green", "red", "green", "blue", "red", "green"];

fn copy_runs() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("c5e8fb0b", "reread");
    for run in ["folder.csv.run", "chat.csv.run"] {
        folder.relocate(&format!("{run}/config.resolved.toml"), "/tmp/reworded");
    }
    folder
}

/// A column's cells in the lines of the eight photographs.
fn read_column(folder: &ReleasedFolder, file: &str, name: &str) -> Vec<String> {
    let table = folder.table(file);
    let find = |name: &str| table[0].iter().position(|column| column == name).unwrap();
    let lines = table[1..].iter().filter(|line| line[find("image")].ends_with(".png"));
    lines.map(|line| line[find(name)].to_owned()).collect()
}

#[track_caller]
fn assert_reviewed(folder: &ReleasedFolder, file: &str) {
    assert_eq!(read_column(folder, file, "label"), REVIEWED, "{file}");
    let sources = read_column(folder, file, "source");
    assert_eq!(Vec::from_iter((0..8).filter(|&row| sources[row] == "a person")), [3, 5, 6, 7], "{file}");
}

#[test]
fn every_label_and_correction_is_exported() {
    let folder = copy_runs();
    for file in ["folder.csv", "chat.csv"] {
        stdout(&mut folder.command(&format!("export {file} --to now-{file}")));
        assert_reviewed(&folder, &format!("now-{file}"));
        stdout(&mut folder.command(&format!("report {file}.run")));
    }
}

#[test]
fn the_review_goes_on_and_takes_an_edit_of_the_file() {
    let folder = copy_runs();
    for file in ["folder.csv", "chat.csv"] {
        folder.replace(file, "00004.png,Which colour?,green", "00004.png,Which colour?,blue");
        let page = Page::start(&mut folder.command(&format!("review {file}")));
        assert_eq!(page.items().len(), 8, "{}", page.notes);
        page.finish();
        let mut expected = REVIEWED;
        expected[4] = "blue";
        assert_eq!(read_column(&folder, file, "label"), expected, "{file}");
    }
}

#[test]
fn a_correction_does_not_reach_another_question_about_its_image() {
    let folder = copy_runs();
    std::fs::write(folder.at("shapes.jsonl"), folder.read("chat.jsonl").replace("Which colour?", "Which shape?"))
        .unwrap();
    let line =
        "label shapes.jsonl --voter chat-votes.csv --choices choices.txt --known-labels chat.csv.run --to new.csv";
    let output = folder.command(line).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("it asked another question"), "{output:?}");
}

#[test]
fn a_new_vote_keeps_the_corrections() {
    let folder = copy_runs();
    let common = "--choices choices.txt --continue --to";
    stdout(&mut folder.command(&format!("label chat.jsonl --voter chat-votes.csv {common} chat.csv")));
    assert_reviewed(&folder, "chat.csv");
    let mut label = folder.command(&format!("label photos --voter votes.csv {common} folder.csv"));
    stdout(label.args(["--question", "Which colour?"]));
    assert_reviewed(&folder, "folder.csv");
}
