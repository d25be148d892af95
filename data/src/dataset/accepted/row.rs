//! A row as a run stores it. Its paths are relative to the data's folder, so that the data may move.

use super::images::ImageFinder;
use crate::dataset::{Dataset, DocumentPage, StoredImage};
use crate::record::{ImageBytes, Record};
use serde::{Deserialize, Serialize};
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
pub(super) struct StoredRow {
    pub row: u64,
    /// The file of the data that has the row.
    pub file: String,
    #[serde(flatten)]
    pub texts: RowTexts,
    pub images: Vec<ImageEntry>,
    /// A label that is only for measuring.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit_label: Option<String>,
}

/// The texts of a [`Record`].
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct RowTexts {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    question: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    answer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    later_turns: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    system: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    choices: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prefill: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_source: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct ImageEntry {
    pub hash: String,
    /// As [`ImageBytes::path`].
    name: Option<String>,
    /// Its own file, unless it is inside a data file.
    pub file: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    page: Option<Box<PageEntry>>,
}

/// As [`DocumentPage`].
#[derive(Serialize, Deserialize)]
struct PageEntry {
    document: ImageEntry,
    number: u32,
    page_count: Option<u32>,
    stands_alone: bool,
}

impl RowTexts {
    pub fn new(record: &Record) -> Self {
        let Record { id, question, answer, response, later_turns, system, choices, prefill, data_source, .. } =
            record.clone();
        Self { id, question, answer, response, later_turns, system, choices, prefill, data_source }
    }
}

impl StoredRow {
    pub fn new(data: &Dataset, root: &Path, record: &Record, audit_label: Option<&String>) -> Self {
        Self {
            row: record.row,
            file: make_relative(data.find_file(record.row).map_or(data.path(), |file| &file.path), root),
            texts: RowTexts::new(record),
            images: record.images.iter().map(|image| ImageEntry::new(image, root)).collect(),
            audit_label: audit_label.cloned(),
        }
    }

    pub fn into_record(self, finder: &Arc<ImageFinder>) -> Record {
        let RowTexts { id, question, answer, response, later_turns, system, choices, prefill, data_source } =
            self.texts;
        let images = self.images.into_iter().map(|image| image.into_image(&self.file, finder)).collect();
        let answer = self.audit_label.or(answer);
        Record {
            row: self.row,
            id,
            question,
            images,
            answer,
            response,
            later_turns,
            system,
            choices,
            prefill,
            data_source,
            ..Record::default()
        }
    }
}

impl ImageEntry {
    fn new(image: &ImageBytes, root: &Path) -> Self {
        let page = image.page().map(|page| PageEntry {
            document: Self::new(&page.document, root),
            number: page.number,
            page_count: page.page_count,
            stands_alone: page.stands_alone,
        });
        let file = image.file().map(|file| make_relative(file, root));
        Self { hash: image.hash(), name: image.path.clone(), file, page: page.map(Box::new) }
    }

    /// The document that it is a page of, or else the image itself.
    pub fn source(&self) -> &Self {
        self.page.as_ref().map_or(self, |page| &page.document)
    }

    fn into_image(self, data_file: &str, finder: &Arc<ImageFinder>) -> ImageBytes {
        let page = self.page.map(|page| DocumentPage {
            document: page.document.into_image(data_file, finder),
            number: page.number,
            page_count: page.page_count,
            stands_alone: page.stands_alone,
            deferred: None,
            unclear_fields: Vec::new(),
            fonts: Vec::new(),
        });
        let stored = StoredImage {
            hash: self.hash.parse().unwrap_or(blake3::Hash::from_bytes([0; 32])),
            size: 0,
            dimensions: (0, 0),
            file: finder.resolve(self.file.as_deref().unwrap_or(data_file)).into(),
            row: AssertUnwindSafe(None),
            page: page.map(Box::new),
            finder: AssertUnwindSafe(Some(finder.clone())),
        };
        ImageBytes { bytes: Arc::default(), path: self.name, stored: Some(Arc::new(stored)) }
    }
}

fn make_relative(path: &Path, root: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).display().to_string()
}
