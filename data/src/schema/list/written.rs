//! Splits a list that a voter or a person wrote into the texts of its cells. Pure.

use super::{Item, ItemSchema};
use crate::schema::read::quote;
use crate::schema::reply::json::{Node, find_list};
use crate::schema::{ABSENT, ColumnFormat, FieldQuestion, Reading, SchemaField};
use serde_json::Value;

/// Aligning two lists takes time that grows faster than their lengths.
pub const MAX_ITEMS: usize = 500;
const MAX_BYTES: usize = 500_000;

/// A cell of an item. Only its whole column shows what a number or a date in it means.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenValue {
    pub text: String,
    pub is_typed: bool,
    /// The item has no key for this column, not even with null.
    pub is_left_out: bool,
}

/// For each column, what was written, or why that is no value.
pub type WrittenItem = Vec<Result<WrittenValue, String>>;

impl WrittenValue {
    /// Its canonical label, which may be that of an ambiguous value.
    ///
    /// # Errors
    /// It is no value of the column.
    pub fn read(&self, column: &FieldQuestion, format: ColumnFormat) -> Result<String, String> {
        match column.interpret(&self.text, format) {
            Reading::Value(label) | Reading::Doubtful(label) => Ok(label),
            Reading::Absent | Reading::Blank => Ok(column.absent_label().to_owned()),
            Reading::Unknown => Err(format!("{} is no value", quote(&self.text))),
            Reading::Failed(why) => Err(format!("{} {why}", quote(&self.text))),
        }
    }
}

impl ItemSchema {
    /// The items of a text that is a list in JSON, or nearly so.
    ///
    /// # Errors
    /// It is no whole list, is too long, or has an item of another shape.
    pub fn split_items(&self, text: &str) -> Result<Vec<WrittenItem>, String> {
        let too_long = |limit: String| format!("it has more than {limit}; label each page alone with --split-pages");
        if text.len() > MAX_BYTES {
            return Err(too_long(format!("{MAX_BYTES} bytes")));
        }
        let mut nodes = find_list(text)?.items;
        if nodes.len() > MAX_ITEMS {
            return Err(too_long(format!("{MAX_ITEMS} items")));
        }
        if nodes.iter().any(|node| node.is_ellipsis()) {
            return Err("it leaves items out".to_owned());
        }
        if self.has_objects {
            for node in &mut nodes {
                node.decode_object();
                self.schema.decode_objects(&self.schema.members, node);
            }
        }
        let split = |(number, node)| self.split_item(node).map_err(|why| format!("item {number} {why}"));
        (1..).zip(&nodes).map(split).collect()
    }

    /// A list without its entries that are no items, and their number. `None` if it has none, or nothing else.
    pub(crate) fn leave_out_notes(&self, text: &str) -> Option<(String, usize)> {
        // A list that can be read as it is has no notes.
        self.split_items(text).err()?;
        let found = find_list(text).ok().filter(|found| self.has_objects && found.key.is_none())?;
        let is_note = |node: &Node| {
            let mut decoded = node.clone();
            decoded.decode_object();
            !node.is_ellipsis() && self.split_item(&decoded).is_err()
        };
        let (notes, items): (Vec<Node>, Vec<Node>) = found.items.into_iter().partition(is_note);
        let has_items = items.iter().any(|item| *item != Node::Null);
        (has_items && !notes.is_empty()).then(|| (Node::List(items).to_json_text(), notes.len()))
    }

    fn split_item(&self, node: &Node) -> Result<WrittenItem, &'static str> {
        if !self.has_objects {
            return Ok(vec![split_cell(&self.schema.fields[0], &[node])]);
        }
        let entries = match node {
            Node::Object(entries) => &entries[..],
            Node::Null => &[],
            _ => return Err("is no object"),
        };
        let matched = self.schema.match_members(entries);
        let stray = matched.strays.iter().find(|key| !key.contains("confidence"));
        if stray.is_some() && matched.by_field.iter().all(Vec::is_empty) {
            return Err("has none of the schema's keys");
        }
        let split = |(field, nodes): (&std::sync::Arc<SchemaField>, &Vec<&Node>)| match stray {
            Some(key) if nodes.is_empty() => Err(format!("it is left out, but may be under {}", quote(key))),
            _ => split_cell(field, nodes),
        };
        Ok(self.schema.fields.iter().zip(&matched.by_field).map(split).collect())
    }

    /// The items of a list of which every cell has one meaning, without the blank ones.
    pub(in crate::schema) fn read_whole(&self, text: &str) -> Result<Vec<Item>, String> {
        let mut items = Vec::new();
        for (number, written) in (1..).zip(self.split_items(text)?) {
            let mut item = Item::new();
            for (column, cell) in self.columns().iter().zip(written) {
                let place = |why: String| format!("in `{}` of item {number}, {why}", column.field.name);
                let cell = cell.map_err(place)?;
                let label = cell.read(column, ColumnFormat::default()).map_err(place)?;
                if !column.field.allows(&label) {
                    return Err(place(format!("{} can be read in two ways; give --locale", quote(&cell.text))));
                }
                item.push(label);
            }
            if !self.is_blank(&item) {
                items.push(item);
            }
        }
        Ok(items)
    }
}

impl SchemaField {
    /// Checks that a voter's list can vote. Single cells of it may still fail.
    ///
    /// # Errors
    /// It is no list of this field, or nothing in it can be read.
    pub fn check_list(&self, text: &str) -> Result<(), String> {
        let Some(schema) = self.items() else { return Ok(()) };
        let items = schema.split_items(text)?;
        self.check_list_key(text)?;
        self.limits.check(&vec![Value::Null; items.len()].into()).map_err(|why| format!("it {why}"))?;
        let mut first_fault = None;
        let mut is_blank = !items.is_empty();
        for (column, cell) in items.into_iter().flat_map(|item| schema.columns().iter().zip(item)) {
            // Beside real values, a word such as `string` may be one too.
            let read = |cell: WrittenValue| match column.field.is_echo(&cell.text.as_str().into()) {
                true => Err(format!("{} repeats the template", quote(&cell.text))),
                false => cell.read(column, ColumnFormat::default()),
            };
            match cell.and_then(read) {
                Ok(label) if label == column.absent_label() => {}
                // A template has zeros beside its placeholders.
                Ok(label) if label == "0" => is_blank = false,
                Ok(_) => return Ok(()),
                Err(why) => _ = first_fault.get_or_insert(why),
            }
        }
        first_fault.or_else(|| is_blank.then(|| "its items are blank".to_owned())).map_or(Ok(()), Err)
    }
}

fn split_cell(field: &SchemaField, nodes: &[&Node]) -> Result<WrittenValue, String> {
    let value = field.read_nodes(nodes)?.unwrap_or_default();
    let text = field.split_unchecked(&value)?.pop().unwrap_or_else(|| ABSENT.to_owned());
    Ok(WrittenValue { text, is_typed: value.is_number(), is_left_out: nodes.is_empty() })
}
