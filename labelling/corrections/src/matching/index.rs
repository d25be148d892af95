//! The data's rows by each of their keys.

use super::keys::item_as_letters;
use super::paths::Paths;
use quorum_data::{Dataset, ImageBytes, Record, without_images};
use quorum_store::record::images::{joined, relative};
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

/// A row of the data. One that cannot be used still has its names, so that its lines go to no other.
pub(super) struct Row<'a> {
    pub record: Option<&'a Record>,
    pub number: u64,
    pub id: Option<&'a str>,
    pub content: Option<String>,
}

/// Ascending indices of rows, by a key.
#[derive(Default)]
pub(super) struct Lookup(HashMap<String, Vec<usize>>);

impl Lookup {
    fn add(&mut self, key: Option<String>, row: usize) {
        if let Some(key) = key {
            self.0.entry(key).or_default().push(row);
        }
    }

    /// pandas and spreadsheets write the whole numbers of a column with gaps as `5.0`.
    pub fn get(&self, key: Option<&str>) -> &[usize] {
        let rows = key.and_then(|key| self.0.get(key).or_else(|| self.0.get(key.strip_suffix(".0")?)));
        rows.map_or(&[], Vec::as_slice)
    }
}

pub(super) struct Index<'a> {
    pub rows: Vec<Row<'a>>,
    /// The folder that the images' paths begin in.
    pub root: PathBuf,
    pub paths: Paths,
    pub by_item: Lookup,
    pub by_image_hash: Lookup,
    pub by_id: Lookup,
    pub by_question: Lookup,
    pub by_number: Lookup,
    /// Whether each row's id is its path.
    pub is_folder: bool,
    image_sizes: HashSet<u64>,
    /// The rows that are one document, by its hash.
    by_file_hash: Lookup,
}

/// A question without what tables change in it.
pub(super) fn plain_question(question: &str) -> String {
    Vec::from_iter(without_images(question).split_whitespace()).join(" ")
}

impl<'a> Index<'a> {
    pub fn new(data: &'a Dataset) -> Self {
        let root = find_root(data.path());
        let within = |name: &String| relative(&relative(name, data.path()), &root);
        let mut rows = Vec::new();
        let mut names = Vec::new();
        for record in data.records() {
            let content = Some(record.content());
            rows.push(Row { record: Some(record), number: record.row, id: record.id.as_deref(), content });
            names.push(joined(record.images.iter().filter_map(|image| image.path.as_ref()).map(within)));
        }
        for skipped in data.skipped() {
            rows.push(Row { record: None, number: skipped.row, id: skipped.id.as_deref(), content: None });
            names.push(joined(skipped.images.iter().map(within)));
        }
        let mut index = Self {
            is_folder: data.records().iter().zip(&names).all(|(record, name)| name.is_some() && record.id == *name),
            image_sizes: data
                .records()
                .iter()
                .flat_map(|record| &record.images)
                .map(|image| image.original().size())
                .collect(),
            paths: Paths::new(root.display().to_string(), names),
            root,
            rows,
            by_item: Lookup::default(),
            by_image_hash: Lookup::default(),
            by_file_hash: Lookup::default(),
            by_id: Lookup::default(),
            by_question: Lookup::default(),
            by_number: Lookup::default(),
        };
        // A question may be long, and is often the same in all rows.
        let mut plain_questions = HashMap::new();
        for (at, row) in index.rows.iter().enumerate() {
            index.by_item.add(row.content.clone(), at);
            index.by_item.add(row.content.as_deref().map(item_as_letters), at);
            index.by_image_hash.add(row.record.and_then(Record::image_hash), at);
            index.by_file_hash.add(row.record.and_then(hash_document), at);
            index.by_id.add(row.id.map(str::to_owned), at);
            if let Some(Record { question, .. }) = row.record {
                let plain = plain_questions.entry(question).or_insert_with(|| plain_question(question));
                index.by_question.add(Some(plain.clone()), at);
            }
            index.by_number.add(Some(row.number.to_string()), at);
        }
        index
    }

    /// What a person knows a row by.
    pub fn name(&self, row: usize) -> String {
        let name = self.paths.name(row).or(self.rows[row].id);
        name.map_or_else(|| format!("row {}", self.rows[row].number), str::to_owned)
    }

    /// The rows whose image is a copy of this file.
    pub fn find_copies(&self, file: &Path) -> &[usize] {
        let may_be_copy = file.metadata().is_ok_and(|found| self.image_sizes.contains(&found.len()));
        let Some(Ok(bytes)) = may_be_copy.then(|| std::fs::read(file)) else { return &[] };
        let record = Record { images: vec![ImageBytes::new(bytes, None)], ..Record::default() };
        match self.by_file_hash.get(Some(&record.images[0].hash())) {
            [] => self.by_image_hash.get(record.image_hash().as_deref()),
            documents => documents,
        }
    }
}

/// The hash of the file that all of a row's images were drawn from, if there is one.
fn hash_document(record: &Record) -> Option<String> {
    let first = record.images.first()?;
    let document = first.original();
    (document != first && record.images.iter().all(|page| page.original() == document)).then(|| document.hash())
}

/// The folder of a table, or the folder itself, without any `#SPLIT`.
fn find_root(data: &Path) -> PathBuf {
    let split = data.to_str().and_then(|path| path.rsplit_once('#')).filter(|_| !data.exists());
    let path = split.map_or(data, |(path, _)| path.as_ref());
    let mut root = std::path::absolute(path).unwrap_or_default();
    if !root.is_dir() {
        root.pop();
    }
    root
}
