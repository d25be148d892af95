//! Kinds of files by their names, and what to do about those that are not read.

use super::name::quoted;
use crate::error::DataError;
use crate::pages::split_range_name;
use std::ffi::OsStr;
use std::path::{Component, Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Parquet,
    /// One object a line.
    Jsonl,
    /// The same, or a list of objects; in a directory it may as well describe the others.
    Json,
    Csv,
    Arrow,
    /// A WebDataset shard.
    Tar,
    Sheet,
    Image,
}

/// A file of a kind that can be read.
#[derive(Debug, Clone)]
pub(super) struct Input {
    pub path: PathBuf,
    pub kind: Kind,
}

const READ: &str = "give .parquet, .jsonl, .json, .csv, .tsv, .xlsx, .arrow or .tar, or a directory of them or of \
                    images (.png, .jpg, .webp, .gif, .bmp, .tif, .pdf)";

/// Files that describe a data set and hold none of it.
const DESCRIPTIONS: [&str; 6] =
    ["dataset_info.json", "dataset_infos.json", "dataset_dict.json", "state.json", "config.json", "croissant.json"];

/// Files that are rendered first.
const DOCUMENTS: &[&str] = &["pdf", "tiff", "tif", "heic", "heif"];
const UNSUPPORTED_IMAGES: &[&str] = &["avif", "svg", "ico", "ppm", "jxl"];
/// Camera and scanner formats. A table or an archive may hold one beside the image that is read, so there they are not
/// images.
const RAW_IMAGES: &[&str] =
    &["dng", "cr2", "cr3", "nef", "arw", "raf", "orf", "rw2", "jp2", "psd", "dcm", "pgm", "tga"];

const VIDEOS: &[&str] = &["mp4", "avi", "mov", "mkv", "webm", "m4v", "mpg", "mpeg", "wmv", "flv"];

/// Extensions that are not read, with what would work.
const OTHERS: [(&[&str], &str); 9] = [
    (&["gz", "zst", "bz2", "xz", "lz4", "zip", "7z", "rar", "tgz"], "unpack it first"),
    (&["xls", "xlsb", "ods", "numbers"], "save the sheet as CSV or .xlsx"),
    (&["txt", "text", "md", "dat"], "write it as CSV with a first row of names, or as JSON lines"),
    (
        &["pkl", "pickle", "pt", "pth", "npy", "npz", "h5", "hdf5"],
        "write it as parquet: pandas.DataFrame(rows).to_parquet('NEW.parquet')",
    ),
    (&["feather"], "python -c \"import pandas; pandas.read_feather('OLD').to_parquet('NEW.parquet')\""),
    (UNSUPPORTED_IMAGES, "convert the images to PNG or JPEG"),
    (VIDEOS, "videos are not read: take still images out of them"),
    (&["tfrecord", "lance", "orc", "avro", "mds"], "write it as parquet"),
    (&["db", "sqlite", "sqlite3", "mdb", "lmdb"], "export the table as CSV or parquet"),
];

/// The kind of a file.
pub(super) fn kind_of(path: &Path) -> Option<Kind> {
    match extension(path)?.as_str() {
        "parquet" | "pq" => Some(Kind::Parquet),
        "jsonl" | "ndjson" => Some(Kind::Jsonl),
        "json" => Some(Kind::Json),
        "csv" | "tsv" | "tab" => Some(Kind::Csv),
        "arrow" => Some(Kind::Arrow),
        "tar" => Some(Kind::Tar),
        "xlsx" | "xlsm" => Some(Kind::Sheet),
        "png" | "jpg" | "jpeg" | "jpe" | "jfif" | "webp" | "gif" | "bmp" => Some(Kind::Image),
        _ => None,
    }
}

/// The kind of a file in a folder, where a document counts as an image.
pub(super) fn find_kind(path: &Path) -> Option<Kind> {
    kind_of(path).or((is_document(path)).then_some(Kind::Image))
}

pub(super) fn is_document(path: &Path) -> bool {
    extension(path).is_some_and(|extension| DOCUMENTS.contains(&extension.as_str()))
}

/// Whether a file only describes others.
pub(super) fn is_description(path: &Path) -> bool {
    path.file_name().and_then(OsStr::to_str).is_some_and(|name| DESCRIPTIONS.contains(&name))
}

/// Whether a file is an image in a format that is not read.
pub(super) fn is_unsupported_image(path: &Path) -> bool {
    extension(path)
        .is_some_and(|extension| UNSUPPORTED_IMAGES.iter().chain(RAW_IMAGES).any(|known| *known == extension))
}

/// Whether a file is an image in any format.
pub(super) fn is_image(path: &Path) -> bool {
    let is_other_image =
        |extension: String| extension != "pdf" && (is_document(path) || UNSUPPORTED_IMAGES.contains(&&*extension));
    kind_of(path) == Some(Kind::Image) || extension(path).is_some_and(is_other_image)
}

/// Whether a table's cell names an image, a document, or a page of one.
pub(super) fn names_image(name: &str) -> bool {
    let file = split_range_name(name).map_or(name, |(file, _)| file);
    is_image(name.as_ref()) || is_document(file.as_ref())
}

pub(super) fn is_video(path: &Path) -> bool {
    extension(path).is_some_and(|extension| VIDEOS.contains(&extension.as_str()))
}

fn extension(path: &Path) -> Option<String> {
    Some(path.extension()?.to_str()?.to_ascii_lowercase())
}

/// The error about a file that is not read.
pub(super) fn unknown(path: &Path) -> DataError {
    let (what, hint) = match kind_of(path) {
        Some(Kind::Image) => ("an image".to_string(), "give a table".to_string()),
        _ if is_document(path) => ("a document".to_string(), "give a table".to_string()),
        _ => ("unknown kind of file".to_string(), advice(path).unwrap_or_else(|| READ.to_string())),
    };
    DataError::UnknownKind { path: path.to_path_buf(), what, hint }
}

/// The error about a directory in which nothing is read; `others` are files in it.
pub(super) fn nothing_in(dir: &Path, others: &[PathBuf]) -> DataError {
    let what = match others.first() {
        None => "unknown kind of file or directory: it holds no files".to_string(),
        Some(first) => {
            let name = first.file_name().map(|n| quoted(&n.to_string_lossy())).unwrap_or_default();
            let more = if others.len() > 1 { format!(" and {} more", others.len() - 1) } else { String::new() };
            format!("unknown kind of file: it holds {name}{more}")
        }
    };
    let hint = others.iter().find_map(|f| advice(f)).unwrap_or_else(|| READ.to_string());
    DataError::UnknownKind { path: dir.to_path_buf(), what, hint }
}

fn advice(path: &Path) -> Option<String> {
    let extension = extension(path)?;
    OTHERS
        .iter()
        .find(|(extensions, _)| extensions.contains(&extension.as_str()))
        .map(|(_, what)| format!("{what}; then {READ}"))
}

impl DataError {
    pub(super) fn io(path: &Path, source: std::io::Error) -> Self {
        if source.kind() == std::io::ErrorKind::NotFound {
            return not_found(path);
        }
        Self::Io { path: path.to_path_buf(), source }
    }
}

/// The error about a path that is not there; it may be meant as a name of the hub, or as a link.
pub(super) fn not_found(path: &Path) -> DataError {
    let normal = |c: Component| match c {
        Component::Normal(name) => name.to_str().map(str::to_string),
        _ => None,
    };
    let names: Vec<String> = path.components().filter_map(normal).collect();
    let is_link = names.iter().any(|n| matches!(n.as_str(), "http:" | "https:" | "hf:" | "s3:" | "gs:"));
    let hint = match names.as_slice() {
        _ if is_link => "nothing is fetched: download the data set and give its directory".to_string(),
        [.., owner, name] if !path.parent().is_some_and(Path::exists) && kind_of(path).is_none() => {
            let name = name.split('#').next().unwrap_or(name);
            format!(
                "nothing is fetched: if `{owner}/{name}` is a data set of the hub, `hf download {owner}/{name} \
                 --repo-type dataset --local-dir {name}` and give that directory"
            )
        }
        _ => READ.to_string(),
    };
    DataError::Missing { path: path.to_path_buf(), hint }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_read_says_what_would_work() {
        let of = |name: &str| unknown(Path::new(name)).to_string();
        for (name, part) in [
            ("a.xls", "save the sheet as CSV"),
            ("a.jsonl.gz", "unpack"),
            ("a.feather", "to_parquet"),
            ("a.AVIF", "PNG or JPEG"),
            ("a.zzz", "give .parquet, .jsonl"),
            ("a", "give .parquet, .jsonl"),
            ("a.png", "give a table"),
        ] {
            assert!(of(name).contains(part), "{}", of(name));
        }
        let hub = not_found(Path::new("/nowhere/at/all/hiyouga/geometry3k#train")).to_string();
        assert!(hub.contains("hf download hiyouga/geometry3k --repo-type dataset"), "{hub}");
        let link = not_found(Path::new("/x/https:/a.org/b.parquet")).to_string();
        assert!(link.contains("nothing is fetched"), "{link}");
    }
}
