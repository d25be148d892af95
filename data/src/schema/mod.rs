//! A flat JSON Schema (`data.schema`): the fields to read from each image, and their types.
//!
//! Each field is one question, or one for each tag. A data set has a row, called a *cell*, for each image and question.
//! A cell's label is text in a canonical form, which [`FieldQuestion::read`] gives and [`SchemaField::to_json`] types.

mod cell;
mod date;
mod kinds;
mod number;
mod object;
mod parse;
#[cfg(test)]
mod tests;
mod value;

pub use cell::{CellNumber, InputRow};
pub use object::{CellLabels, ObjectText};
pub use value::{ColumnFormat, is_ambiguous, text_key};

use kinds::Behaviour;
use quorum_core::config::DataSection;
use serde_json::{Map, Value, json};
use std::sync::{Arc, Mutex, PoisonError};

/// The label of a field that the image does not have.
pub const ABSENT: &str = "null";
/// The labels of a boolean, and of each tag.
const YES: &str = "yes";
const NO: &str = "no";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schema {
    /// In the order of the file.
    pub fields: Vec<Arc<SchemaField>>,
    /// Those of one field follow one another.
    pub questions: Vec<Arc<FieldQuestion>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SchemaField {
    pub name: String,
    /// Its description, or else a question made of its name.
    pub question: String,
    pub kind: FieldKind,
    pub is_nullable: bool,
    behaviour: Behaviour,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldKind {
    Text,
    Number,
    Integer,
    Boolean,
    Date,
    /// One of these strings or numbers.
    Enumeration(Vec<Value>),
    /// Any of these.
    Tags(Vec<String>),
}

/// The type of a field's column in a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// Also dates, and lists as JSON.
    Text,
    Real,
    Whole,
    Truth,
}

/// What one cell of each image asks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldQuestion {
    /// Its place in [`Schema::questions`].
    pub index: usize,
    pub field: Arc<SchemaField>,
    pub tag: Option<String>,
    cells_per_row: u64,
}

impl Schema {
    fn new(fields: Vec<SchemaField>) -> Self {
        let fields = Vec::from_iter(fields.into_iter().map(Arc::new));
        let cells_per_row = fields.iter().map(|field| field.count_questions() as u64).sum();
        let mut questions = Vec::new();
        for field in &fields {
            for at in 0..field.count_questions() {
                let tag = field.tags().get(at).cloned();
                let question = FieldQuestion { index: questions.len(), field: field.clone(), tag, cells_per_row };
                questions.push(Arc::new(question));
            }
        }
        Self { fields, questions }
    }

    /// The schema of these settings, if they have a valid one.
    pub fn from_section(data: &DataSection) -> Option<Self> {
        if data.schema.is_empty() { None } else { Self::load(&data.schema).ok() }
    }

    /// As [`Self::parse`]. Settings hold a schema as text, so the last one is kept, and a process parses its own once.
    ///
    /// # Errors
    /// As for [`Self::parse`].
    #[doc(hidden)]
    pub fn load(text: &str) -> Result<Self, String> {
        static LAST: Mutex<Option<(String, Schema)>> = Mutex::new(None);
        let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((source, schema)) = &*last
            && source == text
        {
            return Ok(schema.clone());
        }
        let schema = Self::parse(text)?;
        *last = Some((text.to_owned(), schema.clone()));
        Ok(schema)
    }

    /// Pairs each field with its part of `cells`, which has an item for each question.
    pub fn by_field<'a, T>(&'a self, mut cells: &'a [T]) -> impl Iterator<Item = (&'a SchemaField, &'a [T])> {
        self.fields.iter().map(move |field| (&**field, cells.split_off(..field.count_questions()).unwrap_or_default()))
    }

    /// Whether a field must be read from the image, which takes more detail than recognising what it shows.
    pub fn has_open_fields(&self) -> bool {
        self.fields.iter().any(|field| field.is_open())
    }

    /// The schema in the strict form that chat endpoints take: no references, and every field required.
    pub fn to_strict_json(&self) -> Value {
        let properties: Map<_, _> = self.fields.iter().map(|field| (field.name.clone(), field.to_property())).collect();
        let required = Vec::from_iter(properties.keys().cloned());
        json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false})
    }
}

impl SchemaField {
    /// Whether its answers are not listed.
    pub fn is_open(&self) -> bool {
        self.behaviour.choices().is_empty()
    }

    /// Whether a value has many spellings, none of which is canonical.
    #[doc(hidden)]
    pub fn is_free_text(&self) -> bool {
        self.behaviour.is_free_text()
    }

    /// The tags of a list; none for any other field.
    #[doc(hidden)]
    pub fn tags(&self) -> &[String] {
        self.behaviour.tags()
    }

    /// Its possible values as a table shows them, or its tags; none for an open field.
    #[doc(hidden)]
    pub fn list_values(&self) -> Vec<String> {
        if !self.tags().is_empty() {
            return self.tags().to_vec();
        }
        let values = self.behaviour.choices().iter().filter_map(|label| self.behaviour.to_json(&[label]));
        values.map(|value| kinds::plain_text(&value)).collect()
    }

    fn count_questions(&self) -> usize {
        self.tags().len().max(1)
    }

    pub fn column_type(&self) -> ColumnType {
        self.behaviour.column_type()
    }

    /// The name of the column with its confidence.
    pub fn confidence_column(&self) -> String {
        format!("{}_confidence", self.name)
    }

    /// What its value must be, in words for a model or a person.
    pub fn describe_type(&self) -> String {
        self.behaviour.describe()
    }

    fn to_property(&self) -> Value {
        let property = self.behaviour.to_property();
        if self.is_nullable { json!({"anyOf": [property, {"type": "null"}]}) } else { property }
    }

    /// Splits a value from a table or a reply into a text for each of the field's questions. Null gives [`ABSENT`].
    ///
    /// # Errors
    /// It is a list or an object where one value belongs, or has a tag that the schema lacks.
    pub fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        self.behaviour.split(value)
    }

    /// The typed value of its questions' labels. `None` if one of them is missing or is no value of the type.
    pub fn to_json(&self, labels: &[Option<&str>]) -> Option<Value> {
        let labels: Vec<&str> = labels.iter().copied().collect::<Option<_>>()?;
        if *labels.first()? == ABSENT && self.tags().is_empty() {
            return Some(Value::Null);
        }
        self.behaviour.to_json(&labels)
    }
}

impl FieldQuestion {
    /// What a model that answers one field at a time is asked.
    pub fn text(&self) -> String {
        let question = &self.field.question;
        let instruction = self.field.behaviour.instruction();
        match &self.tag {
            Some(tag) => format!("{question}\nDoes \"{tag}\" apply?{instruction}"),
            None => format!("{question}{instruction}"),
        }
    }

    /// `total`, or `tags: ripe`.
    pub fn name(&self) -> String {
        match &self.tag {
            Some(tag) => format!("{}: {tag}", self.field.name),
            None => self.field.name.clone(),
        }
    }

    /// Its possible labels, apart from [`ABSENT`]; none for an open field.
    pub fn choices(&self) -> Vec<String> {
        self.field.behaviour.choices().to_vec()
    }

    pub fn is_enumeration(&self) -> bool {
        matches!(self.field.kind, FieldKind::Enumeration(_))
    }

    /// What two of its canonical labels must share to be the same answer.
    pub fn key(&self, label: &str) -> String {
        self.field.behaviour.key(label)
    }
}
