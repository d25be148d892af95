//! Which files a path stands for: a file, a directory of data files or images, one split of a directory (`DIR#SPLIT`).

use super::card::{CARD, Card};
use super::kinds::{Kind, kind_of, not_found, nothing_in, unknown};
use super::select::select;
use super::{OpenOptions, folder};
use crate::error::DataError;
use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone)]
pub(super) struct Input {
    pub path: PathBuf,
    pub kind: Kind,
}

/// Files in the order they are read, and the directory that image paths may not leave.
#[derive(Debug)]
pub(super) struct Source {
    pub root: PathBuf,
    pub files: Vec<Input>,
    /// What was skipped in a folder of images.
    pub notes: Vec<String>,
}

/// Directories below the given one that are searched.
const DEPTH: usize = 4;
/// Files that are not read, of which a message may speak.
const OTHERS: usize = 1000;

/// The files of `path`.
pub(super) fn find(path: &Path, options: &OpenOptions) -> Result<Source, DataError> {
    let (location, requested_split) = match path.to_str().and_then(|p| p.rsplit_once('#')) {
        Some((location, split)) if !path.exists() => (PathBuf::from(location), Some(split)),
        _ => (path.to_path_buf(), None),
    };
    let (location, card, subset) =
        if options.rules().layouts { described(location) } else { (location, Card::default(), None) };
    let missing =
        |e: std::io::Error| if e.kind() == ErrorKind::NotFound { not_found(path) } else { DataError::io(&location, e) };
    if !fs::metadata(&location).map_err(missing)?.is_dir() {
        // Excel's "Unicode Text" is TSV in UTF-16, named `.txt`.
        let unicode =
            || super::stored::read_file(&location, 1).is_ok_and(|start| start == b"\xff\xfe").then_some(Kind::Csv);
        let kind =
            kind_of(&location).or_else(unicode).filter(|k| *k != Kind::Image).ok_or_else(|| unknown(&location))?;
        if requested_split.is_some() {
            return Err(not_found(path));
        }
        let root = location.parent().unwrap_or(Path::new("")).to_path_buf();
        return Ok(Source { root, files: vec![Input { path: location, kind }], notes: Vec::new() });
    }
    let mut found = Walk::default();
    found.walk(&location, DEPTH)?;
    found.files.retain(|f| options.rules().layouts || !matches!(f.kind, Kind::Arrow | Kind::Tar | Kind::Sheet));
    let has_images = found.files.iter().any(|f| f.kind == Kind::Image);
    let (stray, files): (Vec<_>, Vec<_>) =
        found.files.into_iter().partition(|f| has_images && folder::is_stray(f, &location, options));
    let files = select(&location, files, &card, (subset.as_deref(), requested_split), options.rules())?;
    if files.is_empty() {
        return Err(nothing_in(&location, &found.others));
    }
    if files.iter().any(|f| f.kind != Kind::Image) {
        found.others.clear();
        found.too_deep.clear();
    }
    Ok(Source { root: location, files, notes: folder::skipped(&stray, &found.others, &found.too_deep) })
}

/// Returns the data set's directory and card, and the subset if `location` is `DIR/SUBSET` according to the card in `DIR`.
fn described(location: PathBuf) -> (PathBuf, Card, Option<String>) {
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
        return (dir.to_path_buf(), outer, Some(name.to_owned()));
    }
    let own = card(&location);
    (location, own, None)
}

/// Files below a directory.
#[derive(Default)]
struct Walk {
    files: Vec<Input>,
    /// Some of those that are not read.
    others: Vec<PathBuf>,
    /// Directories below [`DEPTH`].
    too_deep: Vec<PathBuf>,
    /// Where links have led: each directory is entered once, so that no circle is walked.
    seen: BTreeSet<PathBuf>,
}

impl Walk {
    fn walk(&mut self, dir: &Path, depth: usize) -> Result<(), DataError> {
        let io = |e| DataError::io(dir, e);
        if !self.seen.insert(dir.canonicalize().map_err(io)?) {
            return Ok(());
        }
        let mut entries = fs::read_dir(dir).map_err(io)?.collect::<Result<Vec<_>, _>>().map_err(io)?;
        // A directory comes before links to it, so that its files have their own names.
        entries.sort_by_key(|e| (e.file_type().is_ok_and(|t| t.is_symlink()), e.file_name()));
        for entry in entries {
            let path = entry.path();
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                continue;
            }
            if path.is_dir() {
                if depth > 0 {
                    self.walk(&path, depth - 1)?;
                } else {
                    self.too_deep.push(path);
                }
                continue;
            }
            let kind = kind_of(&path).filter(|_| path.is_file());
            if kind.is_none_or(|k| k == Kind::Json) && self.others.len() < OTHERS {
                self.others.push(path.clone());
            }
            self.files.extend(kind.map(|kind| Input { path, kind }));
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "source_tests.rs"]
mod tests;
