//! Which sub-folders of an image folder are classes.
//!
//! For `--test`, `eval` and `compare --by-labels`, class sub-folders are the labels; training never reads them. With
//! several levels, the one that `--choices` lists counts, or else the outermost. A folder named `train` counts as a
//! split if the folders beside it have names such as `val`. Otherwise it is a class.

use super::name::folded;
use super::split_folders::splits_among;
use super::splits::meant;
use super::walk::sub_folders;
use std::collections::BTreeSet;
use std::path::Path;

/// Folders that say what kind of file they hold, not what it shows.
const NO_CLASSES: [&str; 8] = ["images", "imgs", "jpegimages", "labels", "masks", "annotations", "thumbnails", "data"];
/// Folders for the images that nobody has sorted yet.
const UNSORTED: &str = "unlabelled unlabeled unsorted unclassified uncategorized uncategorised notsorted todo tosort \
                        tolabel toreview inbox rest all";
/// Names of such folders that may as well be classes, as `new` is beside `used`.
const PERHAPS_UNSORTED: &str = "unknown new pool misc raw";
/// Levels of folders through which the classes of `--choices` are looked for.
const DEPTH: usize = 4;

pub(super) fn is_class(folder: &str) -> bool {
    !NO_CLASSES.contains(&folded(folder).as_str())
}

fn is_among(names: &str, folder: &str) -> bool {
    let folder = folded(folder);
    let word = folder.trim_matches(|c: char| !c.is_alphabetic());
    names.split(' ').any(|name| name == word)
}

/// Whether a folder of this name often holds images that nobody has sorted yet.
pub fn may_be_unsorted(folder: &str) -> bool {
    is_among(UNSORTED, folder) || is_among(PERHAPS_UNSORTED, folder)
}

/// Leaves out the folders of unsorted images, unless that leaves no choice, as with `sorted` and `unsorted`.
pub(super) fn without_unsorted(folders: Vec<String>) -> Vec<String> {
    let classes = Vec::from_iter(folders.iter().filter(|folder| !is_among(UNSORTED, folder)).cloned());
    if classes.len() < 2 { folders } else { classes }
}

/// The class folders of `dir`: of the requested split, or of all its splits together.
pub(super) fn class_folders(dir: &Path, split: Option<&str>) -> BTreeSet<String> {
    fn below(dir: &Path, split: Option<&str>, depth: usize) -> BTreeSet<String> {
        let folders = if depth < DEPTH { sub_folders(dir) } else { Vec::new() };
        let splits =
            Vec::from_iter(splits_among(&Vec::from_iter(folders.iter().map(|f| &**f))).0.into_iter().map(String::from));
        let wrappers = match split {
            Some(split) if !splits.is_empty() => Vec::from_iter(meant(split, splits.iter())),
            _ if !splits.is_empty() => splits,
            _ if folders.iter().filter(|folder| is_class(folder)).count() < 2 => folders,
            _ => return folders.into_iter().filter(|folder| is_class(folder)).collect(),
        };
        wrappers.iter().flat_map(|folder| below(&dir.join(folder), split, depth + 1)).collect()
    }
    below(dir, split, 0)
}
