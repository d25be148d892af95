//! A folder of images with one question for all of them: which data files beside them are ignored.

use super::OpenOptions;
use super::kinds::{Input, Kind};
use super::reading::FileReader;
use crate::template::Template;
use std::path::Path;

/// Whether a data file beside images has nothing to do with them: the template needs no column, and the file has no
/// image column.
pub(super) fn is_stray(file: &Input, root: &Path, options: &OpenOptions) -> bool {
    if matches!(file.kind, Kind::Image | Kind::Parquet) || !Template::parse(&options.template, |_| false).is_fixed() {
        return false;
    }
    // A table that cannot be read is reported.
    // JSON of another shape is some program's sidecar file, even if it names an image.
    let is_table = matches!(file.kind, Kind::Csv | Kind::Jsonl);
    let has_images =
        |mut reader: FileReader| Ok(reader.has_image_column() || file.kind != Kind::Json && reader.find_images()?);
    // An archive beside images is a copy of them.
    file.kind == Kind::Tar || FileReader::open(file, root, options).and_then(has_images).map_or(!is_table, |has| !has)
}
