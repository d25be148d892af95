//! A workbook has a sheet for each list, and CSV a file, with a line for each item of each document. This names such
//! tables and their columns, fills in their lines, and finds each document's lines again. Pure.

use super::{Item, ItemSchema};
use crate::schema::{ColumnType, Schema, SchemaField};
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// In an output of `label`, these say which row or item a line is, and which revision it was written from.
pub const ID_COLUMN: &str = "quorum_id";
pub const REVISION_COLUMN: &str = "quorum_revision";
/// Before the item's own columns: its document, and its number there, from 1.
const KEY_COLUMNS: [(&str, ColumnType); 3] =
    [("row", ColumnType::Whole), ("image", ColumnType::Text), ("item", ColumnType::Whole)];
/// After them, in a file of labels.
const PROVENANCE_COLUMNS: [(&str, ColumnType); 5] = [
    ("confidence", ColumnType::Real),
    ("disputed", ColumnType::Text),
    ("source", ColumnType::Text),
    (ID_COLUMN, ColumnType::Text),
    (REVISION_COLUMN, ColumnType::Text),
];
/// Excel allows a sheet's name 31 characters, of which a number may need three.
const LONGEST_NAME: usize = 28;
/// A share of the vote that makes no dispute. A model's scores are never quite 1.
const NEGLIGIBLE: f32 = 0.005;

#[derive(Debug, Clone)]
pub struct ListTable {
    pub field: Arc<SchemaField>,
    pub items: ItemSchema,
    /// Of its sheet. It is also a part of its file's name.
    pub name: String,
    /// One for each of the item's columns.
    pub headings: Vec<String>,
}

/// What a file of labels says about a list beside its values.
#[derive(Debug, Clone, Copy)]
pub struct ItemProvenance<'a> {
    pub source: Option<&'a str>,
    /// That of the whole list.
    pub confidence: Option<f64>,
    /// A person's list has none.
    pub shares: Option<&'a ItemShares>,
    /// One for each item.
    pub ids: &'a [String],
    pub revision: &'a str,
}

/// The shares of all voters' weight that the cells of a voted list have.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct ItemShares {
    /// By item and column.
    pub cells: Vec<Vec<f32>>,
    /// That of the voters that gave a list.
    pub answered: f32,
}

/// Whether a label needs a second look: some of the voters that `answered` differ, or it has no more than half of all.
/// Were every abstention a dispute, one failed request would mark a whole document.
pub fn is_disputed(share: f32, answered: f32) -> bool {
    share < answered - NEGLIGIBLE || share <= 0.5 + NEGLIGIBLE
}

/// The cells by which a line names its document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct DocumentKey {
    pub row: Option<u64>,
    pub image: Option<String>,
}

impl DocumentKey {
    pub fn from_cells(row: &Value, image: &Value) -> Self {
        let image =
            Some(image).filter(|image| !image.is_null()).map(|image| super::plain_text(image).trim().to_owned());
        Self { row: ListTable::read_number(row).map(|row| row as u64), image: image.filter(|name| !name.is_empty()) }
    }
}

impl Schema {
    /// One for each list.
    pub fn list_tables(&self) -> Vec<ListTable> {
        // Excel keeps the name `History` for itself.
        let mut taken = HashSet::from([ListTable::DOCUMENTS, "history"].map(str::to_owned));
        let mut tables = Vec::new();
        for field in &self.fields {
            let Some(items) = field.items() else { continue };
            let plain = field.name.replace(|c: char| !c.is_alphanumeric() && !"._- ".contains(c), "_");
            let stem = String::from_iter(plain.chars().take(LONGEST_NAME));
            let mut names = std::iter::once(stem.clone()).chain((2..).map(|number| format!("{stem}_{number}")));
            let name = names.find(|name| taken.insert(name.to_lowercase())).unwrap_or_default();
            let headings = items.columns().iter().map(|column| make_heading(field, &column.field.name)).collect();
            tables.push(ListTable { field: field.clone(), items: items.clone(), name, headings });
        }
        tables
    }
}

fn make_heading(list: &SchemaField, column: &str) -> String {
    let is_taken = KEY_COLUMNS.iter().chain(&PROVENANCE_COLUMNS).any(|(name, _)| name.eq_ignore_ascii_case(column));
    if is_taken { format!("{}.{column}", list.name) } else { column.to_owned() }
}

impl ListTable {
    /// The name of the first sheet of a workbook with lists.
    pub const DOCUMENTS: &str = "documents";

    /// Its file beside the CSV file of the documents: `invoices.items.csv` for `invoices.csv`.
    pub fn locate_beside(&self, documents: &Path) -> PathBuf {
        documents.with_extension(format!("{}.{}", self.name, documents.extension().unwrap_or_default().display()))
    }

    pub fn list_columns(&self, has_provenance: bool) -> Vec<(&str, ColumnType)> {
        let types = self.items.columns().iter().map(|column| column.field.column_type());
        let own = self.headings.iter().map(String::as_str).zip(types);
        KEY_COLUMNS.into_iter().chain(own).chain(PROVENANCE_COLUMNS.into_iter().filter(|_| has_provenance)).collect()
    }

    /// The lines of one document's items.
    pub fn make_lines(
        &self,
        key: &DocumentKey,
        items: &[Item],
        provenance: Option<ItemProvenance>,
    ) -> Vec<Map<String, Value>> {
        let mut lines = Vec::new();
        for (at, item) in items.iter().enumerate() {
            let mut cells: Vec<Value> = vec![key.row.into(), key.image.clone().into(), (at + 1).into()];
            for (column, label) in self.items.columns().iter().zip(item) {
                cells.push(column.field.to_json(&[Some(label)]).into());
            }
            if let Some(provenance) = provenance {
                let answered = provenance.shares.map_or(1.0, |shares| shares.answered);
                let shares = provenance.shares.and_then(|shares| shares.cells.get(at)).map_or(&[][..], Vec::as_slice);
                let least = shares.iter().copied().reduce(f32::min);
                let disputed = self.headings.iter().zip(shares).filter(|(_, share)| is_disputed(**share, answered));
                let disputed = Vec::from_iter(disputed.map(|(heading, _)| heading.as_str()));
                // By way of the decimal text, to avoid spurious digits.
                cells.push(least.map_or(provenance.confidence, |least| least.to_string().parse().ok()).into());
                cells.push((!disputed.is_empty()).then(|| disputed.join(", ")).into());
                cells.push(provenance.source.into());
                cells.push(provenance.ids.get(at).cloned().into());
                cells.push(provenance.revision.into());
            }
            let names = self.list_columns(provenance.is_some()).into_iter().map(|(name, _)| name.to_owned());
            lines.push(names.zip(cells).collect());
        }
        lines
    }

    /// Says that the file of the `documents` has lost this table.
    pub fn describe_loss(&self, documents: &Path) -> String {
        match documents.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xlsx")) {
            true => format!("its sheet `{}` is missing; put it back", self.name),
            false => format!("its list {} is missing; put it back", self.locate_beside(documents).display()),
        }
    }

    /// The warning about a line that belongs to no document.
    pub fn warn_of_stray(&self, line: usize) -> String {
        format!("warning: lines of `{}` whose `image` names no document are not read, first line {line}", self.name)
    }

    /// A cell of the column `row` or `item`. A person may put an item between two others by writing 2.5.
    pub fn read_number(cell: &Value) -> Option<f64> {
        cell.as_f64().or_else(|| cell.as_str()?.trim().replace(',', ".").parse().ok())
    }

    /// For each document, the indices of its `lines`, which have a key and an item's number. They are in the order of
    /// those numbers, so sorting the table changes no list. A line without a number follows the one before it.
    pub fn group_lines(documents: &[DocumentKey], lines: &[(DocumentKey, Option<f64>)]) -> Vec<Vec<usize>> {
        let mut owners = HashMap::<DocumentKey, Vec<usize>>::new();
        for (at, key) in documents.iter().enumerate() {
            let by_image = DocumentKey { row: None, ..key.clone() };
            let by_row = DocumentKey { image: None, ..key.clone() };
            for form in HashSet::from([key.clone(), by_image, by_row]) {
                owners.entry(form).or_default().push(at);
            }
        }
        owners.remove(&DocumentKey::default());

        let mut groups = vec![Vec::<(f64, usize)>::new(); documents.len()];
        for (line, (key, number)) in lines.iter().enumerate() {
            // A person who copies a line to another document changes its image, and may not think of its row.
            let found = owners.get(key).or_else(|| owners.get(&DocumentKey { row: None, ..key.clone() }));
            for &document in found.into_iter().flatten() {
                let previous = groups[document].last().map_or(0.0, |(number, _)| *number);
                groups[document].push((number.unwrap_or(previous), line));
            }
        }
        for group in &mut groups {
            group.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        }
        groups.iter().map(|group| group.iter().map(|(_, line)| *line).collect()).collect()
    }
}
