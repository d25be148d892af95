//! Infers splits and subsets from file and directory names. Nothing here touches the disk.

use super::kinds::{Input, Kind};
use super::split_folders::split_of_each;
use super::split_names::{split_word, usual};
use crate::error::DataError;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Component, Path};

/// Maximum number of missing shards that an error names.
const MAX_MISSING_SHOWN: usize = 5;
/// Maximum number of files of no split that an error names.
const MAX_UNSPLIT_SHOWN: usize = 20;
/// The name under which files of no split are grouped.
const NO_SPLIT: &str = "";
/// Digits of each number in `train-00000-of-00002`.
const SHARD_DIGITS: usize = 5;

type FilesBySplit = BTreeMap<String, Vec<Input>>;

/// Returns the files of the requested split. If none is requested, there must be only one split.
pub(super) fn one_split(dir: &Path, files: Vec<Input>, requested: Option<&str>) -> Result<Vec<Input>, DataError> {
    let splits = group_by_split(dir, &files);
    let available = list_available(dir, &splits).join(", ");
    let path = dir.to_path_buf();
    let found = match requested {
        Some(requested) => select_requested(dir, splits, requested),
        None if splits.len() == 1 => splits.into_values().flatten().collect(),
        None => {
            let example = splits.keys().find(|name| *name != NO_SPLIT).cloned().unwrap_or_default();
            let rest = if splits.contains_key(NO_SPLIT) { "; files of no split go by their names" } else { "" };
            return Err(DataError::SeveralSplits { path, available, example, rest });
        }
    };
    if found.is_empty() {
        return Err(DataError::NoSplit { path, split: requested.unwrap_or_default().to_string(), available });
    }
    whole(dir, &found)?;
    check_one_subset(dir, &found)?;
    Ok(found)
}

/// The names that an error offers: the splits, then the files of no split. An image goes by its outermost folder.
fn list_available<'a>(dir: &Path, splits: &'a FilesBySplit) -> Vec<&'a str> {
    let mut available: Vec<&str> = splits.keys().map(String::as_str).filter(|name| *name != NO_SPLIT).collect();
    let Some(unsplit) = splits.get(NO_SPLIT) else { return available };
    let mut names = BTreeSet::new();
    for file in unsplit {
        let name = match list_parents(dir, file).first() {
            Some(&folder) if file.kind == Kind::Image => folder,
            _ => stem(file),
        };
        names.insert(name);
    }
    available.extend(names.into_iter().take(MAX_UNSPLIT_SHOWN));
    available
}

/// The files of the split that `requested` means, or else those that have this name or lie in a folder that has it.
fn select_requested(dir: &Path, mut splits: FilesBySplit, requested: &str) -> Vec<Input> {
    if let Some(name) = meant(requested, splits.keys())
        && let Some(files) = splits.remove(&name)
    {
        return files;
    }
    let files = splits.into_values().flatten();
    files.filter(|file| stem(file) == requested || is_in_folder(dir, file, requested)).collect()
}

fn is_in_folder(dir: &Path, file: &Input, folder: &str) -> bool {
    if is_split_by_folders(file) {
        list_parents(dir, file).contains(&folder)
    } else {
        list_parents(dir, file).last() == Some(&folder)
    }
}

/// Whether the file's split is found by comparing its folders with their siblings, which tells splits from classes.
fn is_split_by_folders(file: &Input) -> bool {
    file.kind == Kind::Image
}

/// The split of that name, or else its usual name, or else its only synonym.
pub(super) fn meant<'a>(requested: &str, names: impl Iterator<Item = &'a String>) -> Option<String> {
    let synonyms: Vec<&String> = names.filter(|name| usual(name) == usual(requested)).collect();
    for wanted in [requested, usual(requested)] {
        if let Some(&name) = synonyms.iter().find(|name| name.eq_ignore_ascii_case(wanted)) {
            return Some(name.clone());
        }
    }
    match synonyms[..] {
        [only] => Some(only.clone()),
        _ => None,
    }
}

/// The part of a file's path that identifies its split.
struct SplitHint<'a> {
    name: &'a str,
    /// Whether the whole name is the split, as in the files that the `datasets` library writes.
    is_exact: bool,
}

/// `a_train.csv` and `b_train.csv` are parts of `train`, but beside `test.csv`, `test_hard.csv` is a split of its own.
fn group_by_split(dir: &Path, files: &[Input]) -> FilesBySplit {
    let hints = find_hints(dir, files);
    let names: BTreeSet<String> = hints.iter().map(|hint| hint.name.to_lowercase()).collect();
    let mut splits = FilesBySplit::new();
    for (file, hint) in files.iter().zip(hints) {
        let split = match split_word(hint.name) {
            Some(word) if !hint.is_exact && !names.contains(word) => word,
            _ => hint.name,
        };
        splits.entry(split.to_owned()).or_default().push(file.clone());
    }
    splits
}

/// One hint for each file, in their order.
fn find_hints<'a>(dir: &Path, files: &'a [Input]) -> Vec<SplitHint<'a>> {
    let images = files.iter().filter(|file| is_split_by_folders(file));
    let image_dirs = images.map(|file| list_parents(dir, file)).collect();
    let split_of_dir = split_of_each(&image_dirs);
    let mut hints = Vec::with_capacity(files.len());
    for file in files {
        if is_split_by_folders(file) {
            let name = split_of_dir.get(&list_parents(dir, file)).copied().unwrap_or(NO_SPLIT);
            hints.push(SplitHint { name, is_exact: false });
        } else {
            hints.push(find_hint_in_path(dir, file));
        }
    }
    hints
}

/// Looks for the split in the file's own name, then in its folders from the inside out.
fn find_hint_in_path<'a>(dir: &Path, file: &'a Input) -> SplitHint<'a> {
    let stem = if file.kind == Kind::Image { "" } else { stem(file) };
    let parents = list_parents(dir, file);
    let split_folder = parents.iter().copied().rfind(|name| split_word(name).is_some());
    let Some(shard) = parse_shard(stem) else {
        let name = if split_word(stem).is_some() { strip_numbering(stem) } else { split_folder.unwrap_or(NO_SPLIT) };
        return SplitHint { name, is_exact: false };
    };
    // `save_to_disk` of the `datasets` library writes `SPLIT/data-00000-of-00001.arrow`.
    if shard.name == "data" && file.kind == Kind::Arrow {
        return SplitHint { name: parents.last().copied().unwrap_or("train"), is_exact: true };
    }
    if let Some(word) = split_word(shard.name) {
        return SplitHint { name: shard.name, is_exact: shard.name.starts_with(word) };
    }
    match split_folder {
        Some(folder) => SplitHint { name: folder, is_exact: false },
        _ => SplitHint { name: shard.name, is_exact: true },
    }
}

/// `train` of `train-0007` and `train_part2`.
fn strip_numbering(stem: &str) -> &str {
    let name = stem.trim_end_matches(|c: char| c.is_ascii_digit() || "-_.".contains(c));
    name.trim_end_matches("part").trim_end_matches("shard").trim_end_matches(['-', '_', '.'])
}

/// A file's name without its extension.
pub(super) fn stem(file: &Input) -> &str {
    file.path.file_stem().and_then(OsStr::to_str).unwrap_or_default()
}

/// Rejects a split whose tables lie in several directories, because those are subsets with columns of their own.
fn check_one_subset(dir: &Path, files: &[Input]) -> Result<(), DataError> {
    let mut subsets = BTreeSet::new();
    for file in files.iter().filter(|file| file.kind != Kind::Image) {
        let mut folders = list_parents(dir, file);
        folders.retain(|folder| *folder != "data" && split_word(folder).is_none());
        subsets.insert(folders.join("/"));
    }
    if subsets.len() <= 1 {
        return Ok(());
    }
    let names: Vec<&str> = subsets.iter().map(|name| if name.is_empty() { "." } else { name.as_str() }).collect();
    Err(DataError::SeveralSubsets { path: dir.to_path_buf(), available: names.join(", ") })
}

/// Directories between `dir` and the file, the outermost first.
fn list_parents<'a>(dir: &Path, file: &'a Input) -> Vec<&'a str> {
    let within = file.path.strip_prefix(dir).ok().and_then(Path::parent).unwrap_or(Path::new(""));
    let mut names = Vec::new();
    for component in within.components() {
        if let Component::Normal(name) = component
            && let Some(name) = name.to_str()
        {
            names.push(name);
        }
    }
    names
}

/// The parts of a file name such as `train-00000-of-00002`.
struct ShardName<'a> {
    name: &'a str,
    number: usize,
    total: usize,
}

/// Parses the name around the first `-of-` that a total follows. Text after the total, such as a hash, is ignored.
fn parse_shard(stem: &str) -> Option<ShardName<'_>> {
    for (offset, separator) in stem.match_indices("-of-") {
        let after = &stem[offset + separator.len()..];
        let Some(total) = after.get(..SHARD_DIGITS).and_then(parse_shard_number) else { continue };
        let (name, number) = stem[..offset].rsplit_once('-')?;
        if name.is_empty() {
            return None;
        }
        return Some(ShardName { name, number: parse_shard_number(number)?, total });
    }
    None
}

fn parse_shard_number(text: &str) -> Option<usize> {
    let is_number = text.len() == SHARD_DIGITS && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { text.parse().ok() } else { None }
}

/// What the shards of one table have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ShardSet<'a> {
    parent: &'a Path,
    name: &'a str,
    total: usize,
}

/// Checks that no shard is missing: of files that are numbered `-of-00003` there must be three.
pub(super) fn whole(dir: &Path, files: &[Input]) -> Result<(), DataError> {
    let mut sets: BTreeMap<ShardSet, BTreeSet<usize>> = BTreeMap::new();
    for file in files.iter().filter(|file| file.kind != Kind::Image) {
        if let Some(ShardName { name, number, total }) = parse_shard(stem(file))
            && let Some(parent) = file.path.parent()
        {
            sets.entry(ShardSet { parent, name, total }).or_default().insert(number);
        }
    }
    for (set, present) in sets {
        let missing: Vec<usize> = (0..set.total).filter(|number| !present.contains(number)).collect();
        if !missing.is_empty() {
            return Err(DataError::MissingFiles {
                path: dir.to_path_buf(),
                name: set.name.to_owned(),
                missing: describe_missing(&missing),
                total: set.total,
            });
        }
    }
    Ok(())
}

fn describe_missing(numbers: &[usize]) -> String {
    let shown: Vec<String> = numbers.iter().take(MAX_MISSING_SHOWN).map(|number| format!("{number:05}")).collect();
    let more = if numbers.len() > MAX_MISSING_SHOWN { ", …" } else { "" };
    shown.join(", ") + more
}
