//! A `label` run of release ab15acfe, whose nine reviewed rows changed the labels of eight others.

use crate::compatibility::released_folder::ReleasedFolder;
use crate::review_page::Page;
use itertools::Itertools;
use quorum_tests::stdout;
use std::fs;

const CONFIG: &str = "labels.csv.run/config.resolved.toml";
/// Indices of columns.
const LABEL: usize = 4;
const SOURCE: usize = 8;

/// `reviewed.csv` keeps the labels of the release.
fn copy_review() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("ab15acfe", "spread");
    folder.link_model("siglip", "siglip");
    folder.relocate(CONFIG, "/tmp/spread-run");
    fs::copy(folder.at("labels.csv"), folder.at("reviewed.csv")).unwrap();
    folder
}

#[test]
fn its_export_has_the_corrections_and_the_labels_that_they_changed() {
    let folder = copy_review();
    stdout(&mut folder.command("export labels.csv --to now.csv"));
    folder.assert_same_cells("reviewed.csv", "now.csv");

    let rows = folder.table("first.csv").into_iter().zip_eq(folder.table("now.csv"));
    let spread = rows.filter(|(first, now)| first[LABEL] != now[LABEL] && &now[SOURCE] != "a person");
    assert_eq!(spread.count(), 8);
}

#[test]
fn its_review_goes_on_and_finishes_with_the_same_labels() {
    let folder = copy_review();
    let page = Page::start(&mut folder.command("review labels.csv"));
    assert_eq!(page.state()["decisions"], 9);
    page.finish();
    folder.assert_same_cells("reviewed.csv", "labels.csv");
}

#[test]
fn the_repeated_command_keeps_every_label() {
    let folder = copy_review();
    let mut label = folder.command("label photos --voter siglip --voter votes.csv --choices choices.txt --continue");
    stdout(label.args(["--question", "Which colour?", "--to", "labels.csv"]));
    folder.assert_same_cells("reviewed.csv", "labels.csv");
}
