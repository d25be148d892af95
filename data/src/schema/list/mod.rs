//! The items of a list. An item has a schema of its own, whose fields are the list's *columns*. Pure.

mod table;
#[cfg(test)]
mod tests;
mod written;

pub use table::{DocumentKey, ID_COLUMN, ItemProvenance, ItemShares, ListTable, REVISION_COLUMN, is_disputed};
pub use written::{MAX_ITEMS, WrittenItem, WrittenValue};

use super::kinds::{PUNCTUATION_TOKENS, plain_text};
use super::shape::{ColumnShape, build_object, describe_members, is_lost, to_object_shape, to_strict_object};
use super::{ABSENT, FieldQuestion, NO, Schema, YES};
use serde_json::Value;
use std::sync::Arc;

/// The label of a list without items.
pub const EMPTY_LIST: &str = "[]";
/// The name of the only column of a list of values.
pub(super) const VALUE_COLUMN: &str = "value";

/// A canonical label for each column.
pub type Item = Vec<String>;

/// What each item of a list is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ItemSchema {
    /// It has one question for each field, and every field may be absent.
    pub(super) schema: Schema,
    pub(super) has_objects: bool,
    /// Whether it is a plain value for which models are told that they may write null.
    pub(super) has_gaps: bool,
    /// By `maxItems`, and at most [`MAX_ITEMS`].
    pub(super) most_items: usize,
}

impl ItemSchema {
    pub fn columns(&self) -> &[Arc<FieldQuestion>] {
        &self.schema.questions
    }

    /// What two items must share to be the same.
    pub fn list_keys(&self, item: &Item) -> Vec<String> {
        self.columns().iter().zip(item).map(|(column, label)| column.key(label)).collect()
    }

    /// False for a list of values.
    pub fn has_objects(&self) -> bool {
        self.has_objects
    }

    /// Whether it is an object without any value, which is no item. Among plain values, a blank keeps its place.
    pub fn is_blank(&self, item: &Item) -> bool {
        self.has_objects && self.columns().iter().zip(item).all(|(column, label)| label == column.absent_label())
    }

    /// The canonical label of a list.
    pub fn write_label(&self, items: &[Item]) -> String {
        Value::from_iter(items.iter().map(|item| self.to_json(item))).to_string()
    }

    /// Undoes [`Self::write_label`].
    pub fn read_label(&self, label: &str) -> Vec<Item> {
        let items: Vec<Value> = serde_json::from_str(label).unwrap_or_default();
        let read = |item: &Value| self.columns().iter().map(|column| self.find_label(item, column)).collect();
        items.iter().map(read).collect()
    }

    /// A column that a label says nothing about, because the schema has gained it since.
    pub fn find_new_column(&self, label: &str) -> Option<&str> {
        let items: Vec<Value> = serde_json::from_str(label).ok().filter(|_| self.has_objects)?;
        let new = self.schema.fields.iter().find(|field| is_lost(&field.path, items.iter()))?;
        Some(&new.name)
    }
}

impl ItemSchema {
    fn to_json(&self, item: &Item) -> Value {
        let cells = self.schema.fields.iter().zip(item);
        self.join_cells(cells.map(|(field, label)| field.to_json(&[Some(label)]).unwrap_or_default()))
    }

    /// An item as JSON, from a value for each column.
    pub(crate) fn join_cells(&self, mut cells: impl Iterator<Item = Value>) -> Value {
        let mut object = build_object(&self.schema.members, &mut |_| cells.next().unwrap_or_default());
        if self.has_objects { object.into() } else { object.remove(VALUE_COLUMN).unwrap_or_default() }
    }

    fn find_label(&self, item: &Value, column: &FieldQuestion) -> String {
        let field = &column.field;
        let value = if self.has_objects { field.path.iter().fold(item, |value, key| &value[key]) } else { item };
        match value {
            Value::Null => column.absent_label().to_owned(),
            Value::Bool(truth) => if *truth { YES } else { NO }.to_owned(),
            Value::Number(_) if field.is_number() => field.behaviour.split(value).unwrap_or_default().concat(),
            _ => plain_text(value),
        }
    }

    pub(super) fn is_label(&self, text: &str) -> bool {
        let items = self.read_label(text);
        let fits = |(column, label): (&Arc<FieldQuestion>, &String)| match column.field.is_number() {
            _ if label == ABSENT => true,
            true => column.field.list_meanings(label).contains(label),
            false => column.take_as_written(label).is_some(),
        };
        self.write_label(&items) == text && items.iter().all(|item| self.columns().iter().zip(item).all(fits))
    }

    pub(super) fn describe(&self) -> String {
        let or_null = if self.has_gaps { " or null" } else { "" };
        match self.has_objects {
            true => "a list of objects".to_owned(),
            false => format!("a list in which each item is {}{or_null}", self.schema.fields[0].describe_type()),
        }
    }

    /// What a model is to write. [`Self::describe_keys`] follows it.
    pub(super) fn describe_request(&self) -> String {
        let keys = if self.has_objects { " with these keys" } else { "" };
        format!("{}{keys}, in the order of the document, or [] if there are none", self.describe())
    }

    pub(super) fn describe_keys(&self) -> String {
        if self.has_objects { describe_members(&self.schema.members) } else { String::new() }
    }

    pub(super) fn to_property(&self) -> Value {
        match self.has_objects {
            true => to_strict_object(&self.schema.members),
            false if self.has_gaps => self.schema.fields[0].to_property(),
            false => self.schema.fields[0].behaviour.to_property(),
        }
    }

    pub(super) fn to_column_shape(&self) -> ColumnShape {
        let members = &self.schema.members;
        if self.has_objects { to_object_shape(members) } else { members[0].to_column_shape() }
    }

    pub(super) fn max_tokens(&self) -> usize {
        PUNCTUATION_TOKENS + self.most_items * self.schema.max_object_tokens()
    }
}
