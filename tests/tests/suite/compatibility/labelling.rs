//! A `label` run, its review and an endpoint's replies, as release c5e8fb0b stored them.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::compatibility::{assert_preserved, leaves};
use crate::review_page::Page;
use itertools::Itertools;
use quorum_tests::stdout;
use std::fs;

const CONFIG: &str = "labels.csv.run/config.resolved.toml";
/// Indices of columns.
const LABEL: usize = 4;
const CONFIDENCE: usize = 5;
const SOURCE: usize = 8;

fn copy_labelling() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("c5e8fb0b", "labelling");
    folder.link_model("siglip", "siglip");
    folder.relocate(CONFIG, "/tmp/labelling");
    let ledger = fs::File::open(folder.at("labels.csv.run/ledger.db")).unwrap();
    ledger.set_modified(std::time::SystemTime::now()).unwrap();
    folder
}

impl ReleasedFolder {
    /// New columns may follow the released ones, and processors round differently.
    pub fn assert_same_cells(&self, released: &str, now: &str) {
        assert_eq!(self.table(released).len(), self.table(now).len());
        for (then, now) in self.table(released).iter().zip_eq(self.table(now)) {
            for (column, cell) in then.iter().enumerate().filter(|(column, cell)| now[*column] != **cell) {
                let is_near = || (cell.parse::<f64>().unwrap() - now[column].parse::<f64>().unwrap()).abs() < 1e-4;
                assert!(column == CONFIDENCE, "{then:?}\n{now:?}");
                assert!(is_near(), "{then:?}\n{now:?}");
            }
        }
    }
}

/// The label of each row that a person has labelled, or of each other row.
fn list_labels(folder: &ReleasedFolder, name: &str, by_person: bool) -> Vec<(String, String)> {
    let rows = folder.table(name).into_iter().filter(|row| (&row[SOURCE] == "a person") == by_person);
    rows.map(|row| (row[0].to_owned(), row[LABEL].to_owned())).collect()
}

#[test]
fn its_settings_give_the_same_labels_and_a_new_run_keeps_its_corrections() {
    let folder = copy_labelling();
    stdout(&mut folder.command(&format!("label --config {CONFIG} --to plain.csv")));
    folder.assert_same_cells("labels.csv", "plain.csv");
    stdout(&mut folder.command(&format!("label --config {CONFIG} --known-labels labels.csv.run --to again.csv")));
    assert_eq!(list_labels(&folder, "again.csv", true), list_labels(&folder, "reviewed.csv", true));
}

#[test]
fn its_review_goes_on_where_it_was_and_finishes() {
    let folder = copy_labelling();
    let page = Page::start(&mut folder.command("review labels.csv"));
    let then = leaves(&serde_json::from_slice(&fs::read(folder.at("page.json")).unwrap()).unwrap());
    let now = leaves(&page.state());
    assert_preserved(then.keys(), &Vec::from_iter(now.keys().cloned()));
    assert_eq!(now[".decisions"], then[".decisions"]);
    assert!(fs::read_to_string(folder.at("labels.csv")).unwrap().contains("quorum_id,quorum_revision"));
    let written = list_labels(&folder, "labels.csv", false);
    page.finish();
    assert_eq!(list_labels(&folder, "labels.csv", true), list_labels(&folder, "reviewed.csv", true));
    assert!(list_labels(&folder, "labels.csv", false).iter().all(|label| written.contains(label)));
}

#[test]
fn its_review_and_an_edit_outlast_changes_to_the_photographs() {
    let folder = copy_labelling();
    fs::remove_file(folder.at("photos/00000.png")).unwrap();
    fs::rename(folder.at("photos/00001.png"), folder.at("photos/teal.png")).unwrap();
    folder.replace("labels.csv", "00006.png,What is this?,red", "00006.png,What is this?,blue");
    let page = Page::start(&mut folder.command("review labels.csv"));
    assert!(page.notes.contains("only by their names"), "{}", page.notes);
    assert_eq!(page.items().len(), 23, "{}", page.notes);
    page.finish();
    let table = folder.table("labels.csv");
    assert_eq!([&table[2][2], &table[2][LABEL], &table[7][LABEL]], ["teal.png", "teal", "blue"]);
    assert_eq!(table.iter().filter(|row| &row[SOURCE] == "a person").count(), 8);
}

/// Labels the photographs with the endpoint at `url`, whose replies the release has stored. Returns its votes.
fn label_with_stored_replies(folder: &ReleasedFolder, url: &str, more: &str) -> Vec<String> {
    fs::create_dir_all(folder.at("cache/answers")).unwrap();
    let name = blake3::hash(format!("{url}/chat/completions#wise").as_bytes()).to_hex();
    fs::rename(folder.at("replies.jsonl"), folder.at(&format!("cache/answers/{name:.16}.jsonl"))).unwrap();
    let mut label =
        folder.command(&format!("label --data photos --choices choices.txt --voter {url}#wise --to paid.csv {more}"));
    stdout(label.args(["--question", "What is this?"]).env("QUORUM_VOTER_KEY", "secret"));
    Vec::from_iter(folder.table("paid.csv")[1..].iter().map(|row| row[CONFIDENCE + 1].to_owned()))
}

#[test]
fn an_endpoint_is_not_asked_again() {
    for more in ["", "--set rollout.max_new_tokens=5000", r#"--set teacher.extra_body={"max_tokens":9000}"#] {
        let url = quorum_tests::chat::serve(|_, _| panic!("every reply is stored"));
        assert_eq!(label_with_stored_replies(&copy_labelling(), &url, more), ["red", "green", "blue"].repeat(8));
    }
}

#[test]
fn only_the_stored_replies_that_are_of_no_use_are_asked_for_again() {
    let folder = copy_labelling();
    let stored = fs::read_to_string(folder.at("replies.jsonl")).unwrap();
    let others = [
        r#"{"response":""}"#,
        r#"{"refusal":"its response reached the token limit (rollout.max_new_tokens)"}"#,
        r#"{"response":"What a lovely colour!"}"#,
        r#"{"response":"The image is **red**, I think."}"#,
        r#"{"refusal":"it refused: content_filter"}"#,
    ];
    let changed = others.iter().fold(stored, |text, other| text.replacen(r#"{"response":"red"}"#, other, 1));
    fs::write(folder.at("replies.jsonl"), changed).unwrap();
    let url = quorum_tests::chat::serve(|_, _| (200, quorum_tests::chat::message("green".into())));
    let votes = label_with_stored_replies(&folder, &url, "");
    let count = |name: &str| votes.iter().filter(|vote| *vote == name).count();
    assert_eq!(["red", "green", "blue", ""].map(count), [4, 11, 8, 1]);
}
