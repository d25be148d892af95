//! Infers splits and subsets from file and directory names. Nothing here touches the disk.

use super::kinds::{Input, Kind};
use super::split_folders::split_of_each;
use super::split_names::{split_word, usual};
use crate::error::DataError;
use quorum_core::rules::DataRules;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Component, Path};

/// Missing files that are named.
const LISTED: usize = 5;
/// Files of no split that are named.
const NAMED: usize = 20;

/// Returns the files of the requested split. If none is requested, there must be only one split.
pub(super) fn one_split(
    dir: &Path,
    files: Vec<Input>,
    requested: Option<&str>,
    rules: DataRules,
) -> Result<Vec<Input>, DataError> {
    let mut splits = by_split(dir, &files, rules);
    // Files of no split have only their own names.
    let mut named: Vec<String> = splits.keys().filter(|s| !s.is_empty()).cloned().collect();
    let example = named.first().cloned().unwrap_or_default();
    let unsplit = splits.get("");
    let own_name = |f: &Input| match parents(dir, f).first().filter(|_| f.kind == Kind::Image) {
        Some(folder) => (*folder).to_owned(),
        None => stem(f).to_owned(),
    };
    named.extend(unsplit.into_iter().flatten().map(own_name).collect::<BTreeSet<_>>().into_iter().take(NAMED));
    let rest = if unsplit.is_some() { "; files of no split go by their names" } else { "" };
    let available = named.join(", ");
    let path = dir.to_path_buf();
    let found: Vec<Input> = match requested {
        Some(split) => match meant(split, splits.keys()).and_then(|name| splits.remove(&name)) {
            Some(files) => files,
            None => {
                let is_in = |f: &Input| match rules.folders && f.kind == Kind::Image {
                    true => parents(dir, f).contains(&split),
                    false => rules.layouts && parents(dir, f).last() == Some(&split),
                };
                let is_named = |f: &Input| stem(f) == split || is_in(f);
                splits.into_values().flatten().filter(is_named).collect()
            }
        },
        None if splits.len() == 1 => splits.into_values().flatten().collect(),
        None => return Err(DataError::SeveralSplits { path, available, example, rest }),
    };
    if found.is_empty() {
        return Err(DataError::NoSplit { path, split: requested.unwrap_or_default().to_string(), available });
    }
    whole(dir, &found)?;
    one_subset(dir, &found).map(|()| found)
}

/// The split of that name, or else its usual name, or else its only synonym.
pub(super) fn meant<'a>(requested: &str, names: impl Iterator<Item = &'a String>) -> Option<String> {
    let synonyms: Vec<&String> = names.filter(|name| usual(name) == usual(requested)).collect();
    let named = |requested: &str| synonyms.iter().find(|name| name.eq_ignore_ascii_case(requested));
    named(requested)
        .or_else(|| named(usual(requested)))
        .or(synonyms.first().filter(|_| synonyms.len() == 1))
        .map(|s| (*s).clone())
}

/// `a_train.csv` and `b_train.csv` are parts of `train`, but beside `test.csv`, `test_hard.csv` is a split of its own.
fn by_split(dir: &Path, files: &[Input], rules: DataRules) -> BTreeMap<String, Vec<Input>> {
    let by_siblings = |file: &Input| rules.folders && file.kind == Kind::Image;
    let folders = split_of_each(&files.iter().filter(|f| by_siblings(f)).map(|file| parents(dir, file)).collect());
    let named = Vec::from_iter(files.iter().map(|file| match by_siblings(file) {
        true => (folders.get(&parents(dir, file)).copied().unwrap_or_default(), false),
        false => name_of(dir, file, rules),
    }));
    let names: BTreeSet<String> = named.iter().map(|(name, _)| name.to_lowercase()).collect();
    let mut splits: BTreeMap<String, Vec<Input>> = BTreeMap::new();
    for (file, (name, exact)) in files.iter().zip(named) {
        let split = match split_word(name) {
            Some(word) if !rules.layouts => usual(word),
            Some(word) if !exact && !names.contains(word) => word,
            _ => name,
        };
        splits.entry(split.to_owned()).or_default().push(file.clone());
    }
    splits
}

/// Returns the name that identifies a file's split, if any, and whether `datasets` wrote it (then the whole name is the
/// split).
fn name_of<'a>(dir: &Path, file: &'a Input, rules: DataRules) -> (&'a str, bool) {
    let stem = if file.kind == Kind::Image { "" } else { stem(file) };
    let parents = parents(dir, file);
    let folder = parents.iter().rev().copied().find(|name| split_word(name).is_some());
    match (parse_shard(stem).map(|shard| shard.name), folder) {
        (Some("data"), _) if file.kind == Kind::Arrow => (parents.last().copied().unwrap_or("train"), true),
        (Some(name), Some(folder)) if rules.layouts && split_word(name).is_none() => (folder, false),
        (Some(name), _) => (name, split_word(name).is_none_or(|word| name.starts_with(word))),
        _ if split_word(stem).is_some() => (unnumbered(stem), false),
        _ => (folder.unwrap_or_default(), false),
    }
}

/// `train` of `train-0007` and `train_part2`.
fn unnumbered(stem: &str) -> &str {
    let name = stem.trim_end_matches(|c: char| c.is_ascii_digit() || "-_.".contains(c));
    name.trim_end_matches("part").trim_end_matches("shard").trim_end_matches(['-', '_', '.'])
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

/// The parts of a file name such as `train-00000-of-00002`.
struct ShardName<'a> {
    name: &'a str,
    number: usize,
    total: usize,
}

fn parse_shard(stem: &str) -> Option<ShardName<'_>> {
    let number = |s: &str| s.parse::<usize>().ok().filter(|_| s.len() == 5 && s.bytes().all(|b| b.is_ascii_digit()));
    let (of, total) =
        stem.match_indices("-of-").find_map(|(at, _)| Some((at, stem.get(at + 4..at + 9).and_then(number)?)))?;
    let (name, shard) = stem.get(..of)?.rsplit_once('-')?;
    if name.is_empty() {
        return None;
    }
    Some(ShardName { name, number: number(shard)?, total })
}

/// Of files that are numbered `-of-00003` there must be three.
pub(super) fn whole(dir: &Path, files: &[Input]) -> Result<(), DataError> {
    let mut sets: BTreeMap<(&Path, &str, usize), BTreeSet<usize>> = BTreeMap::new();
    for file in files.iter().filter(|f| f.kind != Kind::Image) {
        let stem = stem(file);
        if let (Some(ShardName { name, number, total }), Some(parent)) = (parse_shard(stem), file.path.parent()) {
            sets.entry((parent, name, total)).or_default().insert(number);
        }
    }
    for ((_, name, total), there) in sets {
        let missing: Vec<String> = (0..total).filter(|n| !there.contains(n)).map(|n| format!("{n:05}")).collect();
        if let Some(shown) = missing.chunks(LISTED).next() {
            let more = if missing.len() > LISTED { ", …" } else { "" };
            let path = dir.to_path_buf();
            let name = name.to_owned();
            let missing = shown.join(", ") + more;
            return Err(DataError::MissingFiles { path, name, missing, total });
        }
    }
    Ok(())
}
