//! A folder of images with one question for all of them: which other files in it are ignored, and what the user is told about those.

use super::OpenOptions;
use super::kinds::{Kind, is_unsupported_image};
use super::source::Input;
use crate::template::Template;
use quorum_core::words::count;
use std::path::{Path, PathBuf};

/// Whether a data file beside images has nothing to do with them: the template needs no column, and the file has no image column.
pub(super) fn is_stray(file: &Input, root: &Path, options: &OpenOptions) -> bool {
    if matches!(file.kind, Kind::Image | Kind::Parquet) || !Template::parse(&options.template, |_| false).is_fixed() {
        return false;
    }
    // A table that cannot be read is reported. JSON of another shape is some program's sidecar file.
    file.read(root, options).map_or(file.kind == Kind::Json, |reading| !reading.has_images)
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

/// The note for a labelled file whose own questions are not asked.
pub(super) fn replaced(column: &str) -> String {
    format!(
        "--question (data.template) replaces the questions in column `{column}`, so the labels must answer it; to evaluate a run on the file's own \
         questions: coordinator eval RUN_DIR --set 'data.template={{question}}'"
    )
}
