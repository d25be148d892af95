//! `quorum samples`: writes the images, documents and lists that the tutorials use.

use crate::show::print;
use anyhow::{Context, ensure};
use quorum_core::shell;
use std::fs;
use std::io::{Cursor, Read};
use std::path::Path;
use zip::ZipArchive;

const ARCHIVE: &[u8] = include_bytes!("../../../../assets/samples/samples.zip");

/// Repeating it restores missing files, and never replaces one.
pub(crate) fn run(dir: &Path) -> anyhow::Result<()> {
    let mut archive = ZipArchive::new(Cursor::new(ARCHIVE))?;
    let mut missing = Vec::new();
    for index in 0..archive.len() {
        let mut file = archive.by_index(index)?;
        let path = dir.join(file.enclosed_name().context("a sample has no name")?);
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        if path.symlink_metadata().is_ok() {
            let is_same = fs::read(&path).is_ok_and(|found| found == content);
            ensure!(is_same, "{} exists and differs from the sample; choose another folder", path.display());
        } else {
            missing.push((path, content));
        }
    }
    let is_new = missing.len() == archive.len();
    let has_files = fs::read_dir(dir.join("photos")).is_ok() || fs::read_dir(dir.join("invoices")).is_ok();
    ensure!(!(is_new && has_files), "{} has images of its own; choose another folder", dir.display());

    for (path, content) in missing {
        let written = fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| fs::write(&path, content));
        written.with_context(|| format!("cannot write {}", path.display()))?;
    }
    print(&format!(
        "wrote drawings of fruit (photos, held-out, week2), questions.jsonl and an invoice to {}",
        shell::path(dir)
    ));
    print(
        "to try MM-UPT there: quorum train questions.jsonl --model HuggingFaceTB/SmolVLM-256M-Instruct \
         --test test-questions.jsonl",
    );
    print(
        "to label: quorum label photos --voter google/siglip2-base-patch16-224 --choices choices.txt --to labels.csv",
    );
    Ok(())
}
