//! Which files a path stands for: a file, a directory of data files or images, one split of a directory (`DIR#SPLIT`).

use super::build::Reading;
use super::images::ImageRoots;
pub(super) use super::kinds::Kind;
use super::kinds::{is_description, kind_of, not_found, nothing_in, unknown};
use super::{OpenOptions, csv, folder, jsonl, parquet_file};
use crate::error::DataError;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

#[derive(Debug)]
pub(super) struct Input {
    pub path: PathBuf,
    pub kind: Kind,
}

impl Input {
    /// The rows of a data file below `root`; an image has none.
    pub fn read(&self, root: &Path, options: &OpenOptions) -> Result<Reading, DataError> {
        let place = ImageRoots { base: self.path.parent().unwrap_or(Path::new("")), root };
        match self.kind {
            Kind::Parquet => parquet_file::read(&self.path, &place, options),
            Kind::Jsonl | Kind::Json => jsonl::read(&self.path, &place, options),
            Kind::Csv => csv::read(&self.path, &place, options),
            Kind::Image => Ok(Reading::default()),
        }
    }
}

/// Files in the order they are read, and the directory that image paths may not leave.
#[derive(Debug)]
pub(super) struct Source {
    pub root: PathBuf,
    pub files: Vec<Input>,
    /// What was skipped in a folder of images.
    pub notes: Vec<String>,
}

/// Missing files that are named.
const LISTED: usize = 5;
/// Files of no split that are named.
const NAMED: usize = 20;
/// Directories below the given one that are searched.
const DEPTH: usize = 4;
/// Files that are not read, of which a message may speak.
const OTHERS: usize = 1000;

/// Names by which files and directories tell their split, with the split's usual name.
const SPLIT_WORDS: [(&str, &str); 10] = [
    ("train", "train"),
    ("training", "train"),
    ("validation", "validation"),
    ("valid", "validation"),
    ("val", "validation"),
    ("dev", "validation"),
    ("test", "test"),
    ("testing", "test"),
    ("eval", "test"),
    ("evaluation", "test"),
];

/// The files of `path`.
pub(super) fn find(path: &Path, options: &OpenOptions) -> Result<Source, DataError> {
    let (place, wanted) = match path.to_str().and_then(|p| p.rsplit_once('#')) {
        Some((place, split)) if !path.exists() => (PathBuf::from(place), Some(split)),
        _ => (path.to_path_buf(), None),
    };
    let missing =
        |e: std::io::Error| if e.kind() == ErrorKind::NotFound { not_found(path) } else { DataError::io(&place, e) };
    if !fs::metadata(&place).map_err(missing)?.is_dir() {
        let kind = kind_of(&place).filter(|k| *k != Kind::Image).ok_or_else(|| unknown(&place))?;
        if wanted.is_some() {
            return Err(not_found(path));
        }
        let root = place.parent().unwrap_or(Path::new("")).to_path_buf();
        return Ok(Source { root, files: vec![Input { path: place, kind }], notes: Vec::new() });
    }
    let mut found = Walk::default();
    found.walk(&place, DEPTH)?;
    let has_images = found.files.iter().any(|f| f.kind == Kind::Image);
    let (stray, mut files): (Vec<_>, Vec<_>) =
        found.files.into_iter().partition(|f| has_images && folder::is_stray(f, &place, options));
    // A list beside tables describes them or says the same again; images beside data files are what those point to.
    let tables = files.iter().any(|f| matches!(f.kind, Kind::Parquet | Kind::Jsonl | Kind::Csv));
    files.retain(|f| f.kind != Kind::Json || !tables && !is_description(&f.path));
    if files.iter().any(|f| f.kind != Kind::Image) {
        files.retain(|f| f.kind != Kind::Image);
        found.others.clear();
        found.too_deep.clear();
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    if files.is_empty() {
        return Err(nothing_in(&place, &found.others));
    }
    let files = one_split(&place, files, wanted)?;
    whole(&place, &files)?;
    one_subset(&place, &files)?;
    Ok(Source { root: place, files, notes: folder::skipped(&stray, &found.others, &found.too_deep) })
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

/// The files of the wanted split; without a wanted one there must be only one.
fn one_split(dir: &Path, files: Vec<Input>, wanted: Option<&str>) -> Result<Vec<Input>, DataError> {
    let mut splits: BTreeMap<String, Vec<Input>> = BTreeMap::new();
    for file in files {
        splits.entry(split_of(dir, &file).unwrap_or_default()).or_default().push(file);
    }
    // Files of no split have only their own names.
    let mut named: Vec<String> = splits.keys().filter(|s| !s.is_empty()).cloned().collect();
    let example = named.first().cloned().unwrap_or_default();
    let unsplit = splits.get("");
    named.extend(unsplit.into_iter().flatten().take(NAMED).map(|f| stem(f).to_string()));
    let rest = if unsplit.is_some() { "; files of no split go by their names" } else { "" };
    let (available, path) = (named.join(", "), dir.to_path_buf());
    match wanted {
        Some(split) => {
            let of_name = |files: Vec<Input>| files.into_iter().filter(|f| stem(f) == split).collect();
            let of_split = splits.remove(usual(split));
            let found: Vec<Input> = of_split.unwrap_or_else(|| of_name(splits.into_values().flatten().collect()));
            if found.is_empty() {
                return Err(DataError::NoSplit { path, split: split.to_string(), available });
            }
            Ok(found)
        }
        None if splits.len() == 1 => Ok(splits.into_values().flatten().collect()),
        None => Err(DataError::SeveralSplits { path, available, example, rest }),
    }
}

/// A file's name without its ending.
pub(super) fn stem(file: &Input) -> &str {
    file.path.file_stem().and_then(OsStr::to_str).unwrap_or_default()
}

/// Splits of one name in several directories are subsets with columns of their own.
fn one_subset(dir: &Path, files: &[Input]) -> Result<(), DataError> {
    let of = |file: &Input| {
        let parents = parents(dir, file).into_iter().filter(|p| *p != "data" && split_word(p).is_none());
        parents.collect::<Vec<_>>().join("/")
    };
    let subsets: BTreeSet<String> = files.iter().filter(|f| f.kind != Kind::Image).map(of).collect();
    if subsets.len() <= 1 {
        return Ok(());
    }
    let names = subsets.into_iter().map(|s| if s.is_empty() { ".".to_string() } else { s });
    Err(DataError::SeveralSubsets { path: dir.to_path_buf(), available: names.collect::<Vec<_>>().join(", ") })
}

/// Directories between `dir` and the file.
fn parents<'a>(dir: &Path, file: &'a Input) -> Vec<&'a str> {
    let within = file.path.strip_prefix(dir).ok().and_then(Path::parent).unwrap_or(Path::new(""));
    let name = |c: Component<'a>| match c {
        Component::Normal(name) => name.to_str(),
        _ => None,
    };
    within.components().filter_map(name).collect()
}

/// `NAME-00000-of-00002.parquet` says it outright; else a word in the file's name, else one of its directories.
fn split_of(dir: &Path, file: &Input) -> Option<String> {
    let stem = stem(file);
    if file.kind != Kind::Image {
        if let Some(name) = before_shard(stem) {
            return Some(split_word(name).map_or_else(|| usual(name).to_string(), str::to_string));
        }
        if let Some(split) = split_word(stem) {
            return Some(split.to_string());
        }
    }
    parents(dir, file).into_iter().rev().find_map(split_word).map(str::to_string)
}

/// `train` of `train-00000-of-00002`, with or without a hash behind it.
fn before_shard(stem: &str) -> Option<&str> {
    shard(stem).map(|(name, ..)| name)
}

/// `train`, 0 and 2 of `train-00000-of-00002`.
fn shard(stem: &str) -> Option<(&str, usize, usize)> {
    let number = |s: &str| s.parse::<usize>().ok().filter(|_| s.len() == 5 && s.bytes().all(|b| b.is_ascii_digit()));
    let (of, total) =
        stem.match_indices("-of-").find_map(|(at, _)| Some((at, stem.get(at + 4..at + 9).and_then(number)?)))?;
    let (name, shard) = stem.get(..of)?.rsplit_once('-')?;
    Some((name, number(shard)?, total)).filter(|_| !name.is_empty())
}

/// Of files that are numbered `-of-00003` there must be three.
fn whole(dir: &Path, files: &[Input]) -> Result<(), DataError> {
    let mut sets: BTreeMap<(&Path, &str, usize), BTreeSet<usize>> = BTreeMap::new();
    for file in files.iter().filter(|f| f.kind != Kind::Image) {
        let stem = stem(file);
        if let (Some((name, number, total)), Some(parent)) = (shard(stem), file.path.parent()) {
            sets.entry((parent, name, total)).or_default().insert(number);
        }
    }
    for ((_, name, total), there) in sets {
        let missing: Vec<String> = (0..total).filter(|n| !there.contains(n)).map(|n| format!("{n:05}")).collect();
        if let Some(shown) = missing.chunks(LISTED).next() {
            let more = if missing.len() > LISTED { ", …" } else { "" };
            let (path, name, missing) = (dir.to_path_buf(), name.to_owned(), shown.join(", ") + more);
            return Err(DataError::MissingFiles { path, name, missing, total });
        }
    }
    Ok(())
}

/// The split a name speaks of: one of its words is a split's.
fn split_word(name: &str) -> Option<&'static str> {
    let mut words = name.split(|c: char| !c.is_ascii_alphanumeric());
    words.find_map(|w| SPLIT_WORDS.iter().find(|(word, _)| w.eq_ignore_ascii_case(word)).map(|(_, split)| *split))
}

/// The usual name of a split, which may be any.
fn usual(split: &str) -> &str {
    SPLIT_WORDS.iter().find(|(word, _)| split.eq_ignore_ascii_case(word)).map_or(split, |(_, usual)| usual)
}

#[cfg(test)]
#[path = "source_tests.rs"]
mod tests;
