//! What a run stores to know a row again after files were added, removed or renamed.

use crate::record::images::{joined, names};
use quorum_data::{Dataset, Record, without_images};
use quorum_votes::known::KnownLabel;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowKey {
    pub row: u64,
    /// Its [`Record::content`].
    pub item: String,
    pub image_hash: Option<String>,
    pub id: Option<String>,
    /// The names of its images, as outputs have them.
    pub image: Option<String>,
    /// Without image placeholders. Empty if it is not known.
    pub question: String,
    /// The row's own options.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub choices: Vec<String>,
}

impl RowKey {
    /// The keys of all usable rows.
    pub fn list(data: &Dataset) -> Vec<Self> {
        data.records().iter().map(|record| Self::new(data, record)).collect()
    }

    pub fn new(data: &Dataset, record: &Record) -> Self {
        Self {
            row: record.row,
            item: record.content(),
            image_hash: record.image_hash(),
            id: record.id.clone(),
            image: joined(names(record, data.path()).into_iter().flatten()),
            question: without_images(&record.question),
            choices: record.choices.clone(),
        }
    }

    /// What messages call the row.
    pub fn name(&self) -> String {
        self.image.clone().or_else(|| self.id.clone()).unwrap_or_else(|| format!("row {}", self.row))
    }

    pub fn has_names_of(&self, other: &Self) -> bool {
        self.id == other.id && self.image == other.image
    }
}

/// Finds rows by their content.
#[derive(Default)]
pub struct RowIndex {
    keys: BTreeMap<u64, RowKey>,
    /// The first row with each content.
    by_item: HashMap<String, u64>,
    /// The further ones, by the first row and their own name.
    repeats: HashMap<(u64, String), u64>,
}

impl RowIndex {
    pub fn new(keys: Vec<RowKey>) -> Self {
        let mut index = Self::default();
        for key in keys {
            let first = *index.by_item.entry(key.item.clone()).or_insert(key.row);
            if first != key.row {
                index.repeats.insert((first, key.name()), key.row);
            }
            index.keys.insert(key.row, key);
        }
        index
    }

    /// Indexes the rows of `data`, also by the content that they had under earlier `wordings` of their question.
    pub fn with_wordings(data: &Dataset, wordings: &[String]) -> Self {
        let mut index = Self::new(RowKey::list(data));
        for wording in wordings {
            for record in data.records() {
                let question = record.question.replacen(&without_images(&record.question), wording, 1);
                let earlier = Record { question, ..record.clone() };
                index.by_item.entry(earlier.content()).or_insert(record.row);
            }
        }
        index
    }

    /// Makes `item` another name for the content of `row`, unless a row has that content.
    pub fn add_alias(&mut self, item: &str, row: u64) {
        self.by_item.entry(item.to_owned()).or_insert(row);
    }

    /// In row order.
    pub fn keys(&self) -> impl Iterator<Item = &RowKey> {
        self.keys.values()
    }

    pub fn by_row(&self, row: u64) -> Option<&RowKey> {
        self.keys.get(&row)
    }

    /// The first row with this content.
    pub fn by_item(&self, item: &str) -> Option<&RowKey> {
        self.by_row(*self.by_item.get(item)?)
    }

    /// The row with the content of `other`. Among exact repeats, the number and the name decide.
    pub fn find(&self, other: &RowKey) -> Option<&RowKey> {
        let first = self.by_item(&other.item)?;
        let unmoved = self.by_row(other.row).filter(|key| key.item == first.item && key.has_names_of(other));
        let named = || self.by_row(*self.repeats.get(&(first.row, other.name()))?);
        Some(unmoved.or_else(named).unwrap_or(first))
    }

    /// Gives each label the present key of its row. Those about other rows stay as they are.
    pub fn place(&self, mut labels: Vec<KnownLabel>) -> Vec<KnownLabel> {
        for label in &mut labels {
            let Some(key) = self.by_item(&label.item) else { continue };
            label.row = key.row;
            label.item.clone_from(&key.item);
            label.id.clone_from(&key.id);
            label.image_hash.clone_from(&key.image_hash);
        }
        labels
    }

    /// The question that all rows ask, if there is just one.
    pub fn sole_question(&self) -> Option<&str> {
        let first = &self.keys().next()?.question;
        (!first.is_empty() && self.keys().all(|key| key.question == *first)).then_some(first)
    }
}
