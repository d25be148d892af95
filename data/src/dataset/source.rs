//! Which files a path stands for: a file, a directory of data files or images, one split of a directory (`DIR#SPLIT`).
//!
//! A directory of data files is searched four levels deep, and read in name order. `DIR#NAME` and `DIR@NAME` select one
//! split, or one file without its extension.
//!
//! Splits and subsets (`DIR/SUBSET`) come from the card's `configs`, or else from file and folder names. Unless a split
//! has that exact name, `val`, `valid` and `dev` mean `validation`, and `eval` means `test`.

use super::account::{FileCounts, LeftOut};
use super::card::{CARD, Card};
use super::kinds::{Input, Kind, find_kind, is_document, not_found, nothing_in, unknown};
use super::select::select;
use super::split_names::separate_split;
use super::walk::Walk;
use super::{OpenOptions, folder};
use crate::error::DataError;
use std::collections::HashSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Files in the order they are read, and the directory that image paths may not leave.
#[derive(Debug)]
pub(super) struct Source {
    pub root: PathBuf,
    pub files: Vec<Input>,
    /// Of a directory: every other file below it.
    pub rest: Option<Vec<(PathBuf, LeftOut)>>,
}

/// The files of `path`.
pub(super) fn find(path: &Path, options: &OpenOptions) -> Result<Source, DataError> {
    let (location, requested_split) = separate_split(path);
    let location = location.to_path_buf();
    let Layout { location, card, subset } = read_layout(location);
    let missing =
        |e: std::io::Error| if e.kind() == ErrorKind::NotFound { not_found(path) } else { DataError::io(&location, e) };
    if !fs::metadata(&location).map_err(missing)?.is_dir() {
        // Excel's "Unicode Text" is TSV in UTF-16, named `.txt`.
        let unicode =
            || super::stored::read_file(&location, 1).is_ok_and(|start| start == b"\xff\xfe").then_some(Kind::Csv);
        let kind = find_kind(&location).or_else(unicode).ok_or_else(|| unknown(&location))?;
        if requested_split.is_some() {
            return Err(not_found(path));
        }
        let root = location.parent().unwrap_or(Path::new("")).to_path_buf();
        return Ok(Source { root, files: vec![Input { path: location, kind }], rest: None });
    }
    let Walk { files, mut rest, .. } = Walk::scan(&location)?;
    // Beside archives, a document is more likely to describe them than to be the data.
    let has_archives = files.iter().any(|f| f.kind == Kind::Tar);
    let has_images = files.iter().any(|f| f.kind == Kind::Image && !(has_archives && is_document(&f.path)));
    let mut readable = Vec::new();
    for file in files {
        if has_images && folder::is_stray(&file, &location, options) {
            rest.push((file.path, LeftOut::Unrelated));
        } else {
            readable.push(file);
        }
    }
    let files = select(&location, readable.clone(), &card, (subset.as_deref(), requested_split))?;
    let selected = HashSet::<_>::from_iter(files.iter().map(|f| &f.path));
    let tables = !is_images(&files);
    let image = if tables { LeftOut::Unnamed } else { LeftOut::OtherSplit };
    let unselected = readable.into_iter().filter(|file| !selected.contains(&file.path));
    rest.extend(unselected.map(|file| (file.path, if file.kind == Kind::Image { image } else { LeftOut::OtherData })));
    if files.is_empty() {
        return Err(nothing_read(&location, rest));
    }
    Ok(Source { root: location, files, rest: Some(rest) })
}

pub(super) fn is_images(files: &[Input]) -> bool {
    files.iter().all(|file| file.kind == Kind::Image)
}

fn nothing_read(dir: &Path, rest: Vec<(PathBuf, LeftOut)>) -> DataError {
    let hint = |(_, reason): &(PathBuf, LeftOut)| match reason {
        LeftOut::BrokenLink => Some("mount or copy the files that the links lead to"),
        LeftOut::TooDeep => Some("give a folder further down"),
        LeftOut::Unreadable => Some("check the permissions"),
        LeftOut::UnsupportedImage => Some("convert the images to PNG or JPEG, or give them their extension"),
        _ => None,
    };
    if let Some(hint) = rest.iter().find_map(hint) {
        let what = FileCounts::new(dir, 0, &rest, &HashSet::new()).to_string();
        return DataError::UnknownKind { path: dir.to_owned(), what, hint: hint.to_owned() };
    }
    let visible = rest.into_iter().filter(|(_, reason)| !matches!(reason, LeftOut::Hidden | LeftOut::System));
    nothing_in(dir, &Vec::from_iter(visible.map(|(path, _)| path)))
}

/// Where a data set is, and what its card says.
#[derive(Default)]
struct Layout {
    location: PathBuf,
    card: Card,
    /// Set if the path was `DIR/SUBSET` according to the card in `DIR`. The location is then `DIR`.
    subset: Option<String>,
}

fn read_layout(location: PathBuf) -> Layout {
    let card = |dir: &Path| {
        let text = super::stored::read_file(&dir.join(CARD), 16 << 20).unwrap_or_default();
        Card::parse(&String::from_utf8_lossy(&text))
    };
    if let (Some(dir), Some(name)) = (location.parent(), location.file_name().and_then(|name| name.to_str()))
        && !location.is_file()
        && let outer = card(dir)
        && outer.config(Some(name)).is_some()
    {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        return Layout { location: dir.to_path_buf(), card: outer, subset: Some(name.to_owned()) };
    }
    let own = card(&location);
    Layout { location, card: own, subset: None }
}

#[cfg(test)]
#[path = "source_tests.rs"]
mod tests;
