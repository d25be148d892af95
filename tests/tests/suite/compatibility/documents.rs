//! A `label` run on PDFs with line items, and its review, as release 31eb2b64 stored them.

use super::fields::assert_same_lines;
use super::released_folder::ReleasedFolder;
use crate::review_page::Page;
use quorum_tests::stdout;

const CONFIG: &str = "labels.jsonl.run/config.resolved.toml";

fn copy_documents() -> ReleasedFolder {
    let folder = ReleasedFolder::copy("31eb2b64", "documents");
    folder.relocate(CONFIG, "/tmp/documents-run");
    folder
}

#[test]
fn its_settings_give_the_same_labels_and_confidences() {
    let folder = copy_documents();
    stdout(&mut folder.command(&format!("label --config {CONFIG} --to now.jsonl")));
    assert_same_lines(&folder, "first.jsonl", "now.jsonl");
}

#[test]
fn its_review_is_exported_and_can_be_finished() {
    let folder = copy_documents();
    stdout(&mut folder.command("export labels.jsonl --to now.jsonl"));
    assert_same_lines(&folder, "reviewed.jsonl", "now.jsonl");

    let page = Page::start(&mut folder.command("review labels.jsonl"));
    assert_eq!(page.state()["decisions"], 7);
    page.finish();
    assert_same_lines(&folder, "reviewed.jsonl", "labels.jsonl");
}
