//! Labels the images of a folder by their class sub-folders.

use super::answers::Labels;
use super::choice_list::{ChoiceList, ids};
use super::class_folders::{is_class, may_be_unsorted};
use super::name::{folded, quoted};
use super::notes::Notes;
use super::split_folders::is_named_like_a_split;
use super::{Dataset, letters};
use crate::error::DataError;
use quorum_core::text::count;
use std::collections::{BTreeSet, HashMap, HashSet};

/// Classes that a note names.
const SHOWN: usize = 6;

impl Dataset {
    /// The folders that lead to each image.
    fn folders(&self) -> Vec<Vec<&str>> {
        let paths = self.records.iter().filter(|_| self.is_image_folder).map(|r| r.id.as_deref().unwrap_or_default());
        paths.map(|path| path.rsplit_once('/').map_or_else(Vec::new, |(dir, _)| dir.split('/').collect())).collect()
    }

    /// A note if a folder that may have been meant as a split is read together with its siblings.
    pub(super) fn split_named_class(&self) -> Option<String> {
        let folders = self.folders();
        let classes: BTreeSet<&str> = folders.iter().filter_map(|dirs| dirs.first().copied()).collect();
        let is_mixed = classes.iter().any(|class| !is_named_like_a_split(class)) && !self.path.to_str()?.contains('#');
        let class = quoted(classes.iter().find(|class| is_mixed && is_named_like_a_split(class))?);
        Some(format!("folder `{class}` is read as a class, not as a split; add #{class} to the path to read it alone"))
    }

    /// For a folder in which only some images are sorted: each image's innermost class folder, if it is in one.
    /// With a list of answers, only listed folders are classes.
    pub fn sorted_into(&self) -> Vec<Option<&str>> {
        let listed = names_and_ids(&self.options.choices);
        self.sorted_by((!listed.is_empty()).then_some(|dir: &str| listed.contains(&folded(dir))))
    }

    /// As [`Self::sorted_into`], with the caller's test of whether a folder names a listed answer.
    pub fn sorted_by(&self, is_listed: Option<impl Fn(&str) -> bool>) -> Vec<Option<&str>> {
        let is_sorted = |dir: &&str| match &is_listed {
            None => is_class(dir) && !is_named_like_a_split(dir),
            Some(is_listed) => is_listed(dir),
        };
        let is_unsorted =
            |dir: &&str| may_be_unsorted(dir) && !is_listed.as_ref().is_some_and(|is_listed| is_listed(dir));
        let decisive = |dirs: Vec<_>| dirs.into_iter().rfind(|dir| is_unsorted(dir) || is_sorted(dir));
        self.folders().into_iter().map(|dirs| decisive(dirs).filter(|dir| !is_unsorted(dir))).collect()
    }

    /// Labels each image of a folder with the name of its class sub-folder. A table keeps its own labels.
    ///
    /// # Errors
    /// An image is in no class folder, or two levels of folders may be the classes.
    pub fn label_by_folders(&mut self) -> Result<(), DataError> {
        if !self.is_image_folder {
            return Ok(());
        }
        let refused = |reason| DataError::Classes { path: self.path.clone(), reason };
        let folders = self.folders();
        let classes = match listed_classes(&folders, &self.options.choices) {
            Some(classes) => classes,
            None => first_level(&folders).map_err(|(first, second)| {
                refused(format!(
                    "either folders like `{first}` or those like `{second}` may be the classes; list the classes with \
                     --choices"
                ))
            })?,
        };
        if let Some((record, _)) = self.records.iter().zip(&classes).find(|(_, class)| class.is_none()) {
            return Err(refused(format!(
                "{} has no label; put each image in a folder named after its class, or add a table with the columns \
                 `image` and `answer`",
                quoted(record.id.as_deref().unwrap_or_default())
            )));
        }
        let distinct = Vec::from_iter(BTreeSet::from_iter(classes.iter().flatten().map(|class| (*class).to_owned())));
        let names = ids::before_names(&distinct).map_or_else(|| distinct.clone(), |(_, names)| names);
        let name: HashMap<&str, &String> = distinct.iter().map(String::as_str).zip(&names).collect();
        let labels = classes.iter().flatten().map(|class| Labels { texts: vec![name[class].clone()], typed: false });
        let labels = labels.enumerate().collect();
        let mut notes = Notes::default();
        letters::assign(&mut self.records, labels, &self.options, &mut notes);
        let shown = Vec::from_iter(names.iter().take(SHOWN).map(|name| quoted(name))).join(", ");
        let classes = count(names.len() as u64, "class");
        let more = if names.len() > SHOWN { ", …" } else { "" };
        self.notes.push(format!("labels are the names of the sub-folders, {classes}: {shown}{more}"));
        self.notes.extend(notes.lines());
        self.digests.take();
        Ok(())
    }
}

fn names_and_ids(list: &ChoiceList) -> HashSet<String> {
    list.answers.iter().flatten().chain(&list.ids).map(|name| folded(name)).collect()
}

/// Each image's innermost folder that is a listed answer, if all have one.
fn listed_classes<'a>(folders: &[Vec<&'a str>], list: &ChoiceList) -> Option<Vec<Option<&'a str>>> {
    let known = names_and_ids(list);
    // A folder that all images share may be a split with a class's name.
    let shared = shared_levels(folders).min(folders.iter().map(Vec::len).min()?.saturating_sub(1));
    let class =
        |dirs: &Vec<&'a str>| dirs[shared..].iter().rfind(|dir| known.contains(&folded(dir))).copied().map(Some);
    folders.iter().map(class).collect()
}

/// The number of outer folders that all images share.
fn shared_levels(folders: &[Vec<&str>]) -> usize {
    let Some(first) = folders.first() else { return 0 };
    (0..first.len()).take_while(|&at| folders.iter().all(|dirs| dirs.get(at) == Some(&first[at]))).count()
}

/// Each image's folder at the first level where they differ.
/// If the same names recur one level further in, returns an example of both levels.
fn first_level<'a>(folders: &[Vec<&'a str>]) -> Result<Vec<Option<&'a str>>, (String, String)> {
    let level = shared_levels(folders);
    let inner = folders.iter().filter_map(|dirs| Some((*dirs.get(level + 1)?, dirs[level])));
    let inner = Vec::from_iter(BTreeSet::from_iter(inner.filter(|(name, _)| is_class(name))));
    let varies = inner.first().zip(inner.last()).is_some_and(|(first, last)| first.0 != last.0);
    match inner.windows(2).find(|pair| varies && pair[0].0 == pair[1].0) {
        Some(pair) => Err((quoted(pair[0].1), quoted(pair[0].0))),
        None => Ok(folders.iter().map(|dirs| dirs.get(level).copied().filter(|dir| is_class(dir))).collect()),
    }
}
