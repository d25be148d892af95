//! Finds the images of accepted rows in the data again.

use crate::dataset::stored::read_file;
use crate::dataset::{Dataset, ImageCheck, OpenOptions};
use crate::record::ImageBytes;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

/// The folder that a data set's relative paths start from.
pub(super) fn find_root(data_path: &Path) -> &Path {
    if data_path.is_dir() { data_path } else { data_path.parent().unwrap_or(data_path) }
}

pub(in crate::dataset) struct ImageFinder {
    pub(super) data_path: PathBuf,
    pub(super) options: OpenOptions,
    root: PathBuf,
    /// For each place that has been read, its images by their hashes.
    opened: Mutex<HashMap<PathBuf, HashMap<String, ImageBytes>>>,
}

impl ImageFinder {
    pub fn new(data_path: &Path, options: &OpenOptions) -> Self {
        Self {
            data_path: data_path.to_owned(),
            options: OpenOptions { check: ImageCheck::Header, ..options.clone().lazy() },
            root: find_root(data_path).to_owned(),
            opened: Mutex::default(),
        }
    }

    pub fn resolve(&self, stored_path: &str) -> PathBuf {
        self.root.join(stored_path)
    }

    /// The image with this hash. It may be `file` itself, inside that file, or anywhere else in the data.
    pub fn find(&self, hash: blake3::Hash, file: &Path) -> Option<Arc<[u8]>> {
        let whole_file = read_file(file, self.options.limits.max_bytes).ok();
        if let Some(bytes) = whole_file.filter(|bytes| blake3::hash(bytes) == hash) {
            return Some(bytes.into());
        }
        let name = hash.to_hex();
        self.find_in(file, &name).or_else(|| self.find_in(&self.data_path, &name))?.load().ok()
    }

    fn find_in(&self, place: &Path, hash: &str) -> Option<ImageBytes> {
        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        let images = opened.entry(place.to_owned()).or_insert_with(|| {
            let Ok(data) = Dataset::open(place, &self.options) else { return HashMap::new() };
            let images = data.input_rows().records().iter().flat_map(|record| &record.images);
            images.map(|image| (image.hash(), image.clone())).collect()
        });
        images.get(hash).cloned()
    }
}
