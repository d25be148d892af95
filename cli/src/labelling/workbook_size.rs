//! Refuses a workbook that would be too large for Quorum to read back.

use super::lines::list_plain_columns;
use crate::answers::rows::list_input_rows;
use anyhow::ensure;
use quorum_data::schema::{ListTable, Schema};
use quorum_preflight::prepare::labels_file::{MARKS, MAX_WORKBOOK_BYTES, field_columns};
use quorum_votes::inputs::RunInputs;
use serde_json::Value;
use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

/// A new workbook leaves room for what a review and a spreadsheet add when they save it.
const MAX_NEW_BYTES: u64 = MAX_WORKBOOK_BYTES / 4 * 3;
/// The XML of a row, of a cell, and of a text that no earlier cell has.
const ROW_XML: u64 = 36;
const CELL_XML: u64 = 40;
const TEXT_XML: u64 = 16;
/// The XML of an image's link, which only the first rows get.
const LINK_XML: u64 = 230;
const LINKED_ROWS: u64 = 65_530;
/// A cell in the reader's memory, without its text.
const CELL_MEMORY: u64 = 32;

/// An estimate of what a workbook unpacks to, and of what its cells take in memory.
#[derive(Default)]
pub(super) struct WorkbookSize {
    links: u64,
    xml: u64,
    memory: u64,
    /// A workbook stores each text once.
    texts: HashSet<u64>,
    hasher: RandomState,
}

impl WorkbookSize {
    /// The least that the labels of these inputs take, before any voter has answered.
    pub fn foresee(inputs: &RunInputs) -> Self {
        let data = inputs.train();
        let columns = match data.schema() {
            Some(schema) => field_columns(schema).len(),
            None => list_plain_columns(&inputs.config.teacher.voters, false).len(),
        };
        let mut size = Self::default();
        for row in list_input_rows(data.input_rows()).into_values() {
            size.add_row(columns + MARKS.len());
            size.add_link();
            let question = row.question.filter(|_| data.schema().is_none());
            let image_hash = row.image.as_ref().map(|_| format!("img-{:016}", row.row));
            for text in [row.id, row.image, question, image_hash].iter().flatten() {
                size.add_text(text);
            }
        }
        size
    }

    /// `lines` have a value for each of the named `columns`. `credit` stands in each row of a list.
    pub fn measure(lines: &[Vec<Value>], columns: &[&str], schema: Option<&Schema>, credit: &str) -> Self {
        let lists = schema.map(Schema::list_tables).unwrap_or_default();
        let mut size = Self::default();
        for line in lines {
            size.add_row(columns.len());
            size.add_link();
            let image = columns.iter().position(|name| *name == "image").and_then(|at| line[at].as_str());
            for (name, value) in columns.iter().zip(line) {
                match lists.iter().find(|list| list.field.name == *name) {
                    Some(list) => size.add_items(list, value, &[image.unwrap_or_default(), credit]),
                    None => size.add_text(value.as_str().unwrap_or_default()),
                }
            }
        }
        size
    }

    fn add_items(&mut self, list: &ListTable, value: &Value, shared_texts: &[&str]) {
        let columns = list.list_columns(true).len();
        for item in list.items.read_label(&value.to_string()) {
            self.add_row(columns);
            for text in item.iter().map(String::as_str).chain(shared_texts.iter().copied()) {
                self.add_text(text);
            }
        }
    }

    fn add_row(&mut self, cells: usize) {
        self.xml += ROW_XML + CELL_XML * cells as u64;
        self.memory += CELL_MEMORY * cells as u64;
    }

    fn add_link(&mut self) {
        if self.links < LINKED_ROWS {
            self.xml += LINK_XML;
            self.links += 1;
        }
    }

    fn add_text(&mut self, text: &str) {
        self.memory += text.len() as u64;
        if self.texts.insert(self.hasher.hash_one(text)) {
            let escapes = text.matches(['&', '<', '>']).count() + text.matches(char::is_control).count();
            self.xml += TEXT_XML + (text.len() + 6 * escapes) as u64;
        }
    }

    /// The error ends with the `remedy`.
    pub fn check(&self, remedy: &str) -> anyhow::Result<()> {
        let bytes = self.xml.max(self.memory);
        ensure!(
            bytes <= MAX_NEW_BYTES,
            "these labels would unpack to about {} MiB in a workbook, and Quorum could not read corrections back from one \
             of more than {} MiB; {remedy}",
            bytes.div_ceil(1 << 20),
            MAX_NEW_BYTES >> 20
        );
        Ok(())
    }
}
