//! A flat JSON Schema (`data.schema`): the fields to read from each image, and their types.
//!
//! Each field is one question, or one for each tag. A data set has a row, called a *cell*, for each image and question.
//! A cell's label is text in a canonical form, which [`FieldQuestion::read`] gives and [`SchemaField::to_json`] types.

mod date;
mod number;
mod object;
mod parse;
#[cfg(test)]
mod tests;
mod value;

pub use object::{CellLabels, ObjectText};
pub use value::{ColumnFormat, is_ambiguous, text_key};

use quorum_core::config::DataSection;
use serde_json::{Map, Value, json};
use std::sync::Arc;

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
}

impl Schema {
    fn new(fields: Vec<SchemaField>) -> Self {
        let fields = Vec::from_iter(fields.into_iter().map(Arc::new));
        let mut questions = Vec::new();
        for field in &fields {
            let tags = match &field.kind {
                FieldKind::Tags(tags) => tags.iter().cloned().map(Some).collect(),
                _ => vec![None],
            };
            for tag in tags {
                questions.push(Arc::new(FieldQuestion { index: questions.len(), field: field.clone(), tag }));
            }
        }
        Self { fields, questions }
    }

    /// The schema of these settings, if they have a valid one.
    pub fn from_section(data: &DataSection) -> Option<Self> {
        Self::parse(&data.schema).ok()
    }

    /// The row of an image's first cell. Its other cells follow.
    pub fn first_cell(&self, image_row: u64) -> u64 {
        image_row * self.questions.len() as u64
    }

    /// The row of the input that a cell belongs to.
    pub fn image_row(&self, cell: u64) -> u64 {
        cell / self.questions.len() as u64
    }

    pub fn question_of(&self, cell: u64) -> &Arc<FieldQuestion> {
        &self.questions[(cell % self.questions.len() as u64) as usize]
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
        matches!(self.kind, FieldKind::Text | FieldKind::Number | FieldKind::Integer | FieldKind::Date)
    }

    fn count_questions(&self) -> usize {
        if let FieldKind::Tags(tags) = &self.kind { tags.len() } else { 1 }
    }

    pub fn column_type(&self) -> ColumnType {
        match &self.kind {
            FieldKind::Integer => ColumnType::Whole,
            FieldKind::Number => ColumnType::Real,
            FieldKind::Boolean => ColumnType::Truth,
            FieldKind::Enumeration(values) if values.iter().all(Value::is_i64) => ColumnType::Whole,
            FieldKind::Enumeration(values) if values.iter().all(Value::is_number) => ColumnType::Real,
            _ => ColumnType::Text,
        }
    }

    /// The name of the column with its confidence.
    pub fn confidence_column(&self) -> String {
        format!("{}_confidence", self.name)
    }

    /// What its value must be, in words for a model or a person.
    pub fn describe_type(&self) -> String {
        match &self.kind {
            FieldKind::Text => "text".to_owned(),
            FieldKind::Number => "a number".to_owned(),
            FieldKind::Integer => "a whole number".to_owned(),
            FieldKind::Boolean => "true or false".to_owned(),
            FieldKind::Date => "a date as YYYY-MM-DD".to_owned(),
            FieldKind::Enumeration(values) => format!("one of {}", Value::from(values.clone())),
            FieldKind::Tags(tags) => format!("a list of any of {}", Value::from(tags.clone())),
        }
    }

    fn to_property(&self) -> Value {
        let property = match &self.kind {
            FieldKind::Text => json!({"type": "string"}),
            FieldKind::Number => json!({"type": "number"}),
            FieldKind::Integer => json!({"type": "integer"}),
            FieldKind::Boolean => json!({"type": "boolean"}),
            FieldKind::Date => json!({"type": "string", "format": "date"}),
            FieldKind::Enumeration(values) => match self.column_type() {
                ColumnType::Whole => json!({"type": "integer", "enum": values}),
                ColumnType::Real => json!({"type": "number", "enum": values}),
                _ => json!({"type": "string", "enum": values}),
            },
            FieldKind::Tags(tags) => json!({"type": "array", "items": {"type": "string", "enum": tags}}),
        };
        if self.is_nullable { json!({"anyOf": [property, {"type": "null"}]}) } else { property }
    }
}

impl FieldQuestion {
    /// What a model that answers one field at a time is asked.
    pub fn text(&self) -> String {
        let question = &self.field.question;
        match &self.tag {
            Some(tag) => format!("{question}\nDoes \"{tag}\" apply? Answer yes or no."),
            None if self.field.kind == FieldKind::Boolean => format!("{question}\nAnswer yes or no."),
            None if self.field.is_open() => format!("{question}\nGive a very brief answer."),
            None => question.clone(),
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
        match &self.field.kind {
            FieldKind::Enumeration(values) => values.iter().map(value::plain_text).collect(),
            FieldKind::Boolean | FieldKind::Tags(_) => vec![YES.to_owned(), NO.to_owned()],
            _ => Vec::new(),
        }
    }

    pub fn is_enumeration(&self) -> bool {
        matches!(self.field.kind, FieldKind::Enumeration(_))
    }
}
