//! A folder of images with one question for all of them: which other files are ignored, and the notes that report them.

use super::OpenOptions;
use super::kinds::{Kind, is_unsupported_image};
use super::reading::FileReader;
use super::source::Input;
use crate::template::Template;
use quorum_core::text::count;
use std::path::{Path, PathBuf};

/// Whether a data file beside images has nothing to do with them: the template needs no column, and the file has no image column.
pub(super) fn is_stray(file: &Input, root: &Path, options: &OpenOptions) -> bool {
    if matches!(file.kind, Kind::Image | Kind::Parquet) || !Template::parse(&options.template, |_| false).is_fixed() {
        return false;
    }
    // A table that cannot be read is reported. JSON of another shape is some program's sidecar file, even if it names an image.
    let is_table = matches!(file.kind, Kind::Csv | Kind::Jsonl);
    let has_images =
        |mut reader: FileReader| Ok(reader.has_image_column() || file.kind != Kind::Json && reader.find_images()?);
    // An archive beside images is a copy of them.
    file.kind == Kind::Tar || FileReader::open(file, root, options).and_then(has_images).map_or(!is_table, |has| !has)
}

/// One note for each kind of thing that is skipped although the user may expect it to be read.
pub(super) fn skipped(stray: &[Input], others: &[PathBuf], too_deep: &[PathBuf]) -> Vec<String> {
    let note = |paths: Vec<&PathBuf>, noun: &str, why: &str| {
        Some(format!("skipped {} {why}, such as {}", count(paths.len() as u64, noun), paths.first()?.display()))
    };
    let unsupported = others.iter().filter(|path| is_unsupported_image(path)).collect();
    let notes = [
        note(stray.iter().map(|file| &file.path).collect(), "data file", "without an image column"),
        note(unsupported, "image", "in an unsupported format (convert to PNG or JPEG)"),
        note(too_deep.iter().collect(), "folder", "nested too deeply"),
    ];
    notes.into_iter().flatten().collect()
}
