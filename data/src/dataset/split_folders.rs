//! Which folders of images are splits, and which are classes with such a name, like `train` beside `bus` and `car`.
//! Pure.

use super::split_names::{split_word, usual};
use std::collections::{BTreeSet, HashMap};

/// Words that may stand beside a split's name, as in `train_images`.
const FILLERS: [&str; 9] = ["image", "images", "img", "imgs", "set", "data", "dataset", "split", "part"];

/// A folder whose name has a split's word.
struct Named<'a> {
    folder: &'a str,
    /// The split's usual name.
    split: &'a str,
    /// Its other words, without numbers and fillers.
    rest: Vec<String>,
}

impl<'a> Named<'a> {
    fn parse(folder: &'a str) -> Option<Self> {
        let words = || folder.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty());
        let split = usual(words().find_map(split_word)?);
        let rest = words().filter(|word| split_word(word).is_none()).map(str::to_lowercase);
        Some(Self { folder, split, rest: rest.filter(|word| !FILLERS.contains(&word.as_str())).collect() })
    }
}

/// Whether the folder would be a split if it stood alone.
pub(super) fn is_named_like_a_split(folder: &str) -> bool {
    Named::parse(folder).is_some_and(|named| named.rest.is_empty())
}

/// The splits among folders that lie side by side, and whether two of them confirm each other, as `seg_train` and
/// `seg_test` do.
pub(super) fn splits_among<'a>(siblings: &[&'a str]) -> (Vec<&'a str>, bool) {
    let named = Vec::from_iter(siblings.iter().filter_map(|folder| Named::parse(folder)));
    let mut first = HashMap::new();
    let paired = named.iter().any(|one| *first.entry(&one.rest).or_insert(one.split) != one.split);
    let others = siblings.len() - named.len();
    // Of these words only `train` is a likely class, so any other needs two classes beside it to be one.
    let is_split = |one: &Named| one.rest.is_empty() && others < if one.split == "train" { 1 } else { 2 };
    let splits = if paired || named.iter().any(is_split) { &named[..] } else { &[] };
    (splits.iter().map(|one| one.folder).collect(), paired)
}

/// The split folder of each directory that has one. A directory is given as the names that lead to it.
pub(super) fn split_of_each<'a>(dirs: &BTreeSet<Vec<&'a str>>) -> HashMap<Vec<&'a str>, &'a str> {
    let mut children: HashMap<&[&str], BTreeSet<&str>> = HashMap::new();
    for dir in dirs {
        (0..dir.len()).for_each(|at| _ = children.entry(&dir[..at]).or_default().insert(dir[at]));
    }
    let splits: HashMap<&[&str], _> =
        children.into_iter().map(|(parent, names)| (parent, splits_among(&Vec::from_iter(names)))).collect();
    let split = |dir: &Vec<&'a str>| {
        let levels = (0..dir.len()).map(|at| (dir[at], &splits[&dir[..at]]));
        let found = Vec::from_iter(levels.filter(|(name, (splits, _))| splits.contains(name)));
        // Below a split, a folder is a class, unless its siblings show that the split is divided again.
        let (name, _) = found.iter().rfind(|(_, (_, paired))| *paired).or(found.first())?;
        Some((dir.clone(), *name))
    };
    dirs.iter().filter_map(split).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_tell_splits_from_classes() {
        for (folders, splits) in [
            ("train val", "train val"),
            ("train", "train"),
            ("train test_hard", "train test_hard"),
            ("seg_train seg_test seg_pred", "seg_train seg_test"),
            ("train2017 val2017 annotations", "train2017 val2017"),
            ("photos test", "test"),
            ("plane train", ""),
            ("exam quiz test", ""),
            ("bullet_train test_tube", ""),
            ("beaker test_tube", ""),
        ] {
            assert_eq!(splits_among(&Vec::from_iter(folders.split(' '))).0.join(" "), splits, "{folders}");
        }
    }
}
