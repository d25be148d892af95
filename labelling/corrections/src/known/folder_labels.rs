//! The labels of class folders that Quorum wrote. A folder's name cannot hold every label: `AC/DC` is in `AC_DC`.

use super::MODEL_LABELLED;
use quorum_data::{Dataset, Record};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The label of each folder that a [`MODEL_LABELLED`] beside it lists, by its path inside the data set. Any other
/// folder stands for its own name.
pub(super) struct FolderLabels(HashMap<PathBuf, String>);

impl FolderLabels {
    /// Reads the listings at every level, since `images` may hold several exports.
    pub fn read(images: &Dataset) -> Result<Self, String> {
        let parents = BTreeSet::from_iter(images.records().iter().flat_map(list_folders).filter_map(Path::parent));
        let mut labels = HashMap::new();
        for parent in parents {
            for (name, label) in read_listing(&images.path().join(parent).join(MODEL_LABELLED))? {
                labels.insert(parent.join(name), label);
            }
        }
        Ok(Self(labels))
    }

    /// Each image's class, if it is in a class folder.
    pub fn sort_without_list<'a>(&'a self, images: &'a Dataset) -> Vec<Option<&'a str>> {
        // A folder that Quorum wrote is a class even if its name, such as `data`, would not make it one.
        let names = self.list_names(|_| true);
        let written = images.sorted_by(Some(|name: &str| names.contains(name)));
        let plain = images.sorted_by(None::<fn(&str) -> bool>);

        let mut classes = Vec::new();
        for (index, image) in images.records().iter().enumerate() {
            let written = written[index].filter(|name| self.find(image, name).is_some());
            let mut names = list_folders(image).filter_map(|folder| folder.file_name()?.to_str());
            let innermost = names.find(|name| [plain[index], written].contains(&Some(*name)));
            classes.push(innermost.map(|name| self.find(image, name).unwrap_or(name)));
        }
        classes
    }

    /// Each image's class, if it is in the folder of a listed answer.
    pub fn sort_by_list<'a>(&'a self, images: &'a Dataset, is_listed: impl Fn(&str) -> bool) -> Vec<Option<&'a str>> {
        let names = self.list_names(&is_listed);
        let folders = images.sorted_by(Some(|name: &str| names.contains(name) || is_listed(name)));

        let mut classes = Vec::new();
        for (image, name) in images.records().iter().zip(folders) {
            let label = name.and_then(|name| self.find(image, name));
            // A list that was made from these folders has their names instead of their labels.
            classes.push([label, name].into_iter().flatten().find(|class| is_listed(class)));
        }
        classes
    }

    /// The names of the folders whose label is wanted.
    fn list_names(&self, is_wanted: impl Fn(&str) -> bool) -> HashSet<&str> {
        let wanted = self.0.iter().filter(|(_, label)| is_wanted(label));
        wanted.filter_map(|(folder, _)| folder.file_name()?.to_str()).collect()
    }

    /// The label of the innermost folder around `image` that has this name.
    fn find(&self, image: &Record, name: &str) -> Option<&str> {
        let folder = list_folders(image).find(|folder| folder.ends_with(name))?;
        self.0.get(folder).map(String::as_str)
    }
}

/// The sub-folders that lead to an image, the innermost first.
fn list_folders(image: &Record) -> impl Iterator<Item = &Path> {
    // The id is the path of a link, where the image's file would be its target.
    Path::new(image.id.as_deref().unwrap_or_default()).ancestors().skip(1)
}

/// The label for each name of a folder. A file that is missing or empty lists none.
fn read_listing(file: &Path) -> Result<HashMap<String, String>, String> {
    let refuse = |reason: String| {
        format!("cannot read {}: {reason}; remove it to take the folders' names as their labels", file.display())
    };
    match fs::read_to_string(file) {
        Ok(text) if text.trim().is_empty() => Ok(HashMap::new()),
        Ok(text) => serde_json::from_str(&text).map_err(|error| refuse(error.to_string())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(HashMap::new()),
        Err(error) => Err(refuse(error.to_string())),
    }
}
