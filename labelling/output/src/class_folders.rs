//! Sorts images into one folder for each label, as copies or links. The originals are never moved.

mod scratch;

use crate::{Inputs, directory, require_one_image, unwritable};
use anyhow::{Context, ensure};
use image::ImageFormat;
use quorum_cluster::foreign::printable;
use quorum_cluster::logging::notify;
use quorum_core::durable;
use quorum_core::parallel::parallel;
use quorum_corrections::known::MODEL_LABELLED;
use quorum_data::pages::{DocumentFormat, split_page_name};
use quorum_data::{Dataset, ImageBytes};
use scratch::Scratch;
use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// File systems allow 255 bytes, and a name may still gain a number and an extension.
const LONGEST_NAME: usize = 200;
/// Files that are synced at once, so that they share the wait for the disk.
const SYNC_THREADS: usize = 16;

pub struct ClassFolders {
    root: PathBuf,
    links: bool,
}

impl ClassFolders {
    pub fn new(path: &Path, inputs: &Inputs, links: bool) -> anyhow::Result<Self> {
        let root = directory(path)?;
        ensure!(
            !inputs.surrounds(&root),
            "cannot write {}: it is inside the input folder, where every image would be read twice; choose a folder \
             outside it",
            path.display()
        );
        Ok(Self { root, links })
    }

    /// Refuses data whose labels do not fit into folders.
    pub fn check(&self, data: &Dataset) -> anyhow::Result<()> {
        ensure!(data.schema().is_none(), "class folders hold one label for each image, not fields; write a table");
        require_one_image(data, "class folders", count_files)?;
        let records = data.records();
        ensure!(
            records.iter().all(|record| record.shared_question() == records[0].shared_question()),
            "class folders hold the answers to one question, but the data has several; write a table"
        );
        let are_files = records.iter().flat_map(|record| &record.images).all(|image| image.original().file().is_some());
        ensure!(
            are_files || !self.links,
            "the images are stored inside a data file or a document; leave out --links to copy them"
        );
        Ok(())
    }

    /// The folder appears only once it has all images.
    pub fn write(&self, by_label: &BTreeMap<&str, Vec<&ImageBytes>>) -> anyhow::Result<()> {
        let failed = || unwritable(&self.root);
        let parent = self.root.parent().with_context(failed)?;
        fs::create_dir_all(parent).with_context(failed)?;
        let name = self.root.file_name().unwrap_or_default().to_string_lossy();
        let scratch = Scratch::create(parent, &make_safe(&name)).with_context(failed)?;
        let draft = scratch.locate_draft();
        fs::create_dir(&draft).with_context(failed)?;

        let mut names = UniqueNames::default();
        let mut label_by_folder = BTreeMap::new();
        for (label, images) in by_label {
            let name = names.claim(label, "");
            if name != *label {
                notify(&format!("note: the label `{}` has the folder `{name}`", printable(label, 80)));
            }
            self.fill(&draft.join(&name), images).with_context(failed)?;
            label_by_folder.insert(name, label);
        }
        let listing = serde_json::to_string_pretty(&label_by_folder)?;
        fs::write(draft.join(MODEL_LABELLED), listing + "\n").with_context(failed)?;

        sync_folder(&draft).with_context(failed)?;
        durable::rename(&draft, &self.root).with_context(failed)
    }

    fn fill(&self, folder: &Path, images: &[&ImageBytes]) -> anyhow::Result<()> {
        fs::create_dir(folder)?;
        let mut names = UniqueNames::default();
        for image in images {
            if let Err(error) = image.ensure_rendered() {
                notify(&format!("warning: a page is left out: {error}"));
                continue;
            }
            // This also makes sure that the file is still the image that was labelled.
            let bytes = image.load()?;
            let original = image.file().or(image.path.as_deref().map(Path::new)).unwrap_or(Path::new("image"));
            let stem = find_stem(original);
            let target = folder.join(names.claim(&stem, &choose_extension(original, &bytes)?));
            match image.file().filter(|_| self.links) {
                Some(file) => std::os::unix::fs::symlink(file.canonicalize()?, target)?,
                None => fs::write(target, bytes)?,
            }
        }
        Ok(())
    }
}

/// The pages of a document count as one file.
fn count_files(images: &[ImageBytes]) -> usize {
    images.chunk_by(|one, next| next.is_page() && one.original() == next.original()).count()
}

/// A page of `scan.pdf` has a name such as `scan-page-2`.
fn find_stem(original: &Path) -> String {
    let stem = original.file_stem().unwrap_or_default().to_string_lossy();
    match original.to_str().and_then(split_page_name) {
        Some((_, page)) => format!("{stem}-page-{page}"),
        None => stem.into_owned(),
    }
}

/// Syncs a folder and everything in it. Links are not followed.
fn sync_folder(folder: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let file_type = entry.file_type()?;
        if file_type.is_dir() {
            sync_folder(&entry.path())?;
        } else if file_type.is_file() {
            files.push(entry.path());
        }
    }
    parallel(SYNC_THREADS, files.len(), io::Error::other, |index| File::open(&files[index])?.sync_all())?;
    durable::sync_directory(folder)
}

/// Other tools know an image by its extension, so one that has none gets that of its format.
fn choose_extension(original: &Path, bytes: &[u8]) -> anyhow::Result<String> {
    let document = DocumentFormat::detect(bytes);
    let own = original.extension().and_then(|extension| extension.to_str());
    let extension = match own.filter(|own| document.is_some() || ImageFormat::from_extension(own).is_some()) {
        Some(own) => own,
        None if document == Some(DocumentFormat::Pdf) => "pdf",
        None if document == Some(DocumentFormat::Heic) => "heic",
        None => image::guess_format(bytes)?.extensions_str().first().context("the image has an unknown format")?,
    };
    Ok(format!(".{extension}"))
}

/// The names in one folder. They differ in more than case, which macOS and Windows ignore.
#[derive(Default)]
struct UniqueNames(HashSet<String>);

impl UniqueNames {
    fn claim(&mut self, wanted: &str, extension: &str) -> String {
        let stem = make_safe(wanted);
        let mut name = format!("{stem}{extension}");
        let mut number = self.0.len();
        while !self.0.insert(name.to_lowercase()) {
            number += 1;
            name = format!("{stem}-{number}{extension}");
        }
        name
    }
}

/// A model can answer anything, and its answer must neither leave the folder nor hide in it.
fn make_safe(text: &str) -> String {
    let short = &text[..text.floor_char_boundary(LONGEST_NAME)];
    let name = short.replace(|c: char| c.is_control() || c == '/' || c == '\\', "_");
    if name.is_empty() || name.starts_with('.') { format!("_{name}") } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_label_gets_a_visible_folder_of_its_own() {
        let mut names = UniqueNames::default();
        let claimed = ["mW", "MW", "../up", "a/b", "a_b", "", "Äpfel"].map(|label| names.claim(label, ""));
        assert_eq!(claimed, ["mW", "MW-2", "_.._up", "a_b", "a_b-5", "_", "Äpfel"]);
        assert!(names.claim(&"梨".repeat(200), ".jpeg").len() <= 255);
    }
}
