//! Which of a data set's files are read, by their names and its card alone. Local directories and downloads share this.

use super::card::{CARD, Card, Config};
use super::kinds::{Input, Kind, find_kind, is_description, nothing_in};
use super::splits::{meant, one_split, stem, whole};
use crate::error::DataError;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Of a repository's relative file names, those needed to open `DIR/SUBSET#SPLIT`: the data files, the card, and loose
/// images that the data files may name.
///
/// # Errors
/// There is no such subset or split, there are several and none is named, or no file can be read.
pub fn select_files(
    files: &[String],
    card: Option<&str>,
    subset: Option<&str>,
    split: Option<&str>,
) -> Result<Vec<String>, DataError> {
    let root = Path::new("DATASET");
    let mut card = Card::parse(card.unwrap_or_default());
    let visible = files.iter().filter(|name| !name.split('/').any(|part| part.starts_with('.')));
    let paths: Vec<PathBuf> = visible.clone().map(|name| root.join(name)).collect();
    let mut dir = root.to_path_buf();
    if let Some(folder) = subset.filter(|_| card.config(subset).is_none()) {
        dir.push(folder);
        let configs = std::mem::take(&mut card).0;
        if !paths.iter().any(|path| path.starts_with(&dir)) {
            let folders = visible.filter_map(|name| Some(name.split_once('/')?.0));
            let names: BTreeSet<&str> = configs.iter().map(|c| &*c.name).chain(folders).collect();
            return Err(DataError::NoSubset {
                path: root.into(),
                subset: folder.into(),
                available: Vec::from_iter(names).join(", "),
            });
        }
    }
    let within = paths.iter().filter(|path| path.starts_with(&dir));
    let inputs: Vec<Input> =
        within.filter_map(|path| Some(Input { kind: find_kind(path)?, path: path.clone() })).collect();
    let chosen = select(&dir, inputs.clone(), &card, (subset, split))?;
    if chosen.is_empty() {
        return Err(nothing_in(&dir, &paths));
    }
    // An image folder's metadata names the images beside it; other tables may name any.
    let tables = chosen.iter().filter(|file| !matches!(file.kind, Kind::Image | Kind::Tar));
    let homes: BTreeSet<&Path> =
        tables.map(|file| file.path.parent().filter(|_| is_metadata(file)).unwrap_or(&dir)).collect();
    let images = inputs.iter().filter(|f| f.kind == Kind::Image && homes.iter().any(|home| f.path.starts_with(home)));
    let needed: BTreeSet<&PathBuf> = chosen.iter().chain(images).map(|file| &file.path).collect();
    Ok(files.iter().filter(|name| *name == CARD || needed.contains(&root.join(name))).cloned().collect())
}

/// The files to read, in order; none if nothing is readable.
pub(super) fn select(
    dir: &Path,
    mut files: Vec<Input>,
    card: &Card,
    (subset, split): (Option<&str>, Option<&str>),
) -> Result<Vec<Input>, DataError> {
    files.sort_by(|a, b| a.path.cmp(&b.path));
    if let Some(config) = card.config(subset) {
        let of = |split: Option<&str>| listed(dir, &files, config, split);
        let all = of(None);
        let names = config.splits();
        let there: Vec<String> = names.iter().filter(|name| !of(Some(name)).is_empty()).cloned().collect();
        let path = subset.map_or(dir.to_path_buf(), |name| dir.join(name));
        let available = there.join(", ");
        match (split.and_then(|split| meant(split, names.iter())), there.as_slice()) {
            (Some(name), _) if there.contains(&name) => {
                return Ok(of(Some(&name))).and_then(|f| whole(dir, &f).map(|()| f));
            }
            (Some(split), [_, ..]) => return Err(DataError::NoSplit { path, split, available }),
            (None, [first, _, ..]) if split.is_none() => {
                return Err(DataError::SeveralSplits { path, available, example: first.clone(), rest: "" });
            }
            (None, [_]) if split.is_none() => return whole(dir, &all).map(|()| all),
            // Files without a split are `train`.
            (None, []) if split == Some("train") && !all.is_empty() => {
                return one_split(dir, all.clone(), split).or_else(|_| one_split(dir, all, None));
            }
            _ if subset.is_some() || !all.is_empty() => files = all,
            _ => {}
        }
    }
    let files = preferred(files);
    let files = if files.is_empty() { files } else { one_split(dir, files, split)? };
    let owners: Vec<_> =
        card.0.iter().map(|c| (&*c.name, listed(dir, &files, c, None).len())).filter(|(_, n)| *n > 0).collect();
    if owners.len() > 1 && owners.iter().all(|(_, n)| *n < files.len()) {
        let available = owners.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        return Err(DataError::SeveralSubsets { path: dir.to_path_buf(), available });
    }
    Ok(files)
}

fn is_metadata(file: &Input) -> bool {
    file.kind != Kind::Image && stem(file) == "metadata"
}

/// The files that the card lists, or the metadata that describes them if they are images.
fn listed(dir: &Path, files: &[Input], config: &Config, split: Option<&str>) -> Vec<Input> {
    let matches = config.matcher(split);
    let is_listed = |file: &Input| file.path.strip_prefix(dir).is_ok_and(&matches);
    let images = files.iter().filter(|file| file.kind == Kind::Image && is_listed(file));
    let homes: BTreeSet<&Path> = images.flat_map(|image| image.path.ancestors().skip(1)).collect();
    let describes = |file: &Input| is_metadata(file) && file.path.parent().is_some_and(|home| homes.contains(home));
    preferred(files.iter().filter(|file| is_listed(file) || describes(file)).cloned().collect())
}

/// The files of the kind that is most likely the data. The others describe it, repeat it, or are what it points to.
fn preferred(mut files: Vec<Input>) -> Vec<Input> {
    let is_shard = |file: &Input| file.kind == Kind::Tar && stem(file).ends_with(|c: char| c.is_ascii_digit());
    let shards: BTreeSet<PathBuf> = files.iter().filter(|file| is_shard(file)).map(|file| file.path.clone()).collect();
    // `shard-000.tar` begins a series, which `val2014.tar` does not.
    let is_numbered = files.iter().any(|file| is_shard(file) && stem(file).contains("00"));
    let rank = |file: &Input| match file.kind {
        // img2dataset's log of a shard, the results of `Dataset.map`, and Excel's lock file.
        Kind::Parquet if shards.contains(&file.path.with_extension("tar")) => None,
        Kind::Arrow if stem(file).starts_with("cache-") => None,
        Kind::Sheet if stem(file).starts_with("~$") => None,
        Kind::Json if is_description(&file.path) => None,
        Kind::Parquet | Kind::Jsonl | Kind::Csv => Some(0),
        Kind::Arrow => Some(1),
        Kind::Tar if is_numbered && is_shard(file) => Some(2),
        Kind::Json => Some(3),
        Kind::Sheet => Some(4),
        Kind::Tar => Some(5),
        Kind::Image => Some(6),
    };
    let best = files.iter().filter_map(rank).min();
    files.retain(|file| best.is_some() && rank(file) == best);
    files
}
