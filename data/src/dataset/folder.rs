//! A folder of images with one question for all of them: which data files beside them are ignored.
//!
//! `--question` sets `data.template`, with braces taken literally. Each image is a record whose id is its path within
//! the folder. Sub-folders and links are followed. If a data file in the folder has an image column, its rows are used
//! instead; COCO annotations are not such a file. Every command counts the files that it leaves out, by reason and with
//! an example, such as hidden files, NAS thumbnails, unsupported formats and images that no row names.
//!
//! The question also applies to a `--test` table, and every row then needs an image. If that file has its own
//! questions, they are replaced and the run says so. To evaluate on them, use
//! `quorum eval RUN_DIR --set 'data.template={question}'`.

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
