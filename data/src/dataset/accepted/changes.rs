//! Compares the data with the rows that a run accepted, and names what has changed.

use super::images::find_root;
use super::row::{RowTexts, StoredRow};
use crate::dataset::Dataset;
use crate::record::{ImageBytes, Record};
use quorum_core::shell;
use std::collections::HashSet;
use std::path::Path;

/// The changes that a message names. It only counts the others.
const NAMED_CHANGES: usize = 5;

/// All rows that a run accepted of one split, in order.
pub struct AcceptedSplit {
    pub(super) rows: Vec<StoredRow>,
}

impl AcceptedSplit {
    pub fn has_row(&self, row: u64) -> bool {
        self.rows.binary_search_by_key(&row, |stored| stored.row).is_ok()
    }

    pub fn list_image_hashes(&self) -> impl Iterator<Item = blake3::Hash> {
        self.rows.iter().flat_map(|row| &row.images).filter_map(|image| image.hash.parse().ok())
    }

    /// What differs in `data`, or `None` if it has exactly these rows.
    pub fn describe_changes(&self, data: &Dataset) -> Option<String> {
        let data = data.input_rows();
        let is_same = |(then, now): (&StoredRow, &Record)| {
            then.row == now.row && then.texts == RowTexts::new(now) && list_hashes(then) == hash_images(now)
        };
        if self.rows.len() == data.len() && self.rows.iter().zip(data.records()).all(is_same) {
            return None;
        }

        let mut changes = self.list_changed_images(data);
        if changes.is_empty() {
            changes = self.list_new_rows(data);
        }
        if changes.is_empty() {
            changes = self.list_lost_rows(data);
        }
        if changes.is_empty() {
            changes.push(format!("the rows of {} have moved", shell::path(data.path())));
        }
        let unnamed = changes.len().saturating_sub(NAMED_CHANGES);
        changes.truncate(NAMED_CHANGES);
        changes.extend((unnamed > 0).then(|| format!("and {unnamed} more")));
        Some(changes.join("; "))
    }

    /// The files of images and documents that are missing or have other content.
    fn list_changed_images(&self, data: &Dataset) -> Vec<String> {
        let root = find_root(data.path());
        let mut seen: HashSet<String> = data.records().iter().flat_map(hash_images).collect();
        let mut changes = Vec::new();
        for image in self.rows.iter().flat_map(|row| &row.images) {
            let source = image.source();
            let Some(file) = &source.file else { continue };
            if !seen.contains(&image.hash) && seen.insert(source.hash.clone()) {
                changes.extend(describe_file(&root.join(file), &source.hash));
            }
        }
        changes
    }

    fn list_new_rows(&self, data: &Dataset) -> Vec<String> {
        let known = HashSet::<_>::from_iter(self.rows.iter().map(|row| (&row.texts, list_hashes(row))));
        let is_new = |record: &&Record| !known.contains(&(&RowTexts::new(record), hash_images(record)));
        data.records().iter().filter(is_new).map(|record| data.describe_row(record.row, "new or changed")).collect()
    }

    fn list_lost_rows(&self, data: &Dataset) -> Vec<String> {
        let root = find_root(data.path());
        let present = HashSet::<_>::from_iter(data.records().iter().map(|row| (RowTexts::new(row), hash_images(row))));
        let lost = self.rows.iter().filter(|row| !present.contains(&(row.texts.clone(), list_hashes(row))));
        lost.map(|row| format!("{} has lost row {}", shell::path(&root.join(&row.file)), row.row)).collect()
    }
}

fn list_hashes(row: &StoredRow) -> Vec<String> {
    row.images.iter().map(|image| image.hash.clone()).collect()
}

fn hash_images(record: &Record) -> Vec<String> {
    record.images.iter().map(ImageBytes::hash).collect()
}

/// `None` if the file still has this hash.
fn describe_file(file: &Path, hash: &str) -> Option<String> {
    let mut hasher = blake3::Hasher::new();
    let change = match std::fs::File::open(file).and_then(|opened| hasher.update_reader(opened)) {
        Ok(hasher) if hasher.finalize().to_hex().as_str() == hash => return None,
        Ok(_) => "has changed",
        Err(_) => "is missing",
    };
    Some(format!("{} {change}", shell::path(file)))
}
