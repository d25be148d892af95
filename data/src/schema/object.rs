//! The JSON object of all fields: the prompt that asks a model for it, and its text. Pure.

use super::kinds::{PUNCTUATION_TOKENS, SCALAR_TOKENS, TEXT_TOKENS};
use super::shape::{Content, Member, describe_members};
use super::{ABSENT, ColumnFormat, FieldQuestion, Schema, SchemaField, is_ambiguous};
use serde_json::{Map, Value};
use std::ops::Range;

/// The braces, a code fence and the stop token.
const FRAME_TOKENS: usize = 8;
/// The most that lists raise the limit of an object to, and that of a single field.
const TOKENS_WITH_LISTS: usize = 8192;
const LIST_TOKENS: usize = 2048;

/// A canonical label for each of a schema's questions, or `None` where there is none.
pub type CellLabels = Vec<Option<String>>;

/// An object as a model is taught to write it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectText {
    pub text: String,
    /// The bytes of each field's value, in the schema's order.
    pub values: Vec<Range<usize>>,
}

impl Schema {
    /// What follows the request to read the fields. Changing it changes trained models' prompts and the keys of stored
    /// replies.
    pub fn describe_fields(&self) -> String {
        let keys = describe_members(&self.members);
        format!("\nReply with one JSON object that has these keys, and with nothing else:{keys}")
    }

    /// What a model that writes the whole object is asked.
    pub fn prompt(&self) -> String {
        format!("Read these fields from the image.{}", self.describe_fields())
    }

    /// A response limit that leaves room for the object with any tokenizer, as long as its texts are short.
    pub fn max_object_tokens(&self) -> usize {
        let field_tokens = |field: &SchemaField| {
            field.name.len() + PUNCTUATION_TOKENS * field.path.len() + field.behaviour.max_tokens()
        };
        let tokens = FRAME_TOKENS + self.fields.iter().map(|field| field_tokens(field)).sum::<usize>();
        if self.has_lists() { tokens.min(TOKENS_WITH_LISTS) } else { tokens }
    }

    /// The response limit of a model that answers one field at a time.
    pub fn max_field_tokens(&self) -> usize {
        let single = if self.has_open_fields() { TEXT_TOKENS } else { SCALAR_TOKENS };
        let lists = self.fields.iter().filter_map(|field| field.items());
        lists.map(|items| items.max_tokens().min(LIST_TOKENS)).fold(single, usize::max)
    }

    /// The labels that an object gives. A value that does not fit its field, or can be read in two ways, gives none.
    pub fn read_object(&self, object: &Map<String, Value>) -> CellLabels {
        self.read_values(object, |question, text| question.read(text, ColumnFormat::default()))
    }

    /// The labels of an object that [`Self::to_object`] gave, as text.
    pub fn read_labels(&self, json: &str) -> CellLabels {
        let object = serde_json::from_str(json).unwrap_or_default();
        let read = |question: &FieldQuestion, text: &str| {
            question.take_as_written(text).or_else(|| question.read(text, ColumnFormat::default()))
        };
        self.read_values(&object, read)
    }

    fn read_values(
        &self,
        object: &Map<String, Value>,
        read: impl Fn(&FieldQuestion, &str) -> Option<String>,
    ) -> CellLabels {
        let mut labels = Vec::new();
        for (field, questions) in self.by_field(&self.questions) {
            let value = field.find_in(object).filter(|value| field.is_nullable || !value.is_null());
            let texts = value.and_then(|value| field.split(value).ok()).unwrap_or_default();
            for (at, question) in questions.iter().enumerate() {
                let label = texts.get(at).and_then(|text| read(question, text));
                labels.push(label.filter(|label| field.allows(label)));
            }
        }
        labels
    }

    /// Each field's typed value; `None` where a label is missing.
    pub fn to_values(&self, labels: &[Option<String>]) -> Vec<Option<Value>> {
        let to_value = |(field, labels): (&SchemaField, &[Option<String>])| {
            field.to_json(&Vec::from_iter(labels.iter().map(Option::as_deref)))
        };
        self.by_field(labels).map(to_value).collect()
    }

    /// The object of the fields that have a value, as compact JSON; `None` if none has.
    pub fn to_object(&self, labels: &[Option<String>]) -> Option<String> {
        let named = self.fields.iter().zip(self.to_values(labels));
        let object = Map::from_iter(named.filter_map(|(field, value)| Some((field.name.clone(), value?))));
        (!object.is_empty()).then(|| Value::Object(object).to_string())
    }

    /// Writes all fields in the schema's order, with the spaces that models write. A missing value is null.
    pub fn write_object(&self, values: &[Option<Value>]) -> ObjectText {
        let mut object = ObjectText { text: String::new(), values: Vec::new() };
        object.write_members(&self.members, values);
        object
    }
}

impl ObjectText {
    /// `values` are those of all fields of the schema.
    fn write_members(&mut self, members: &[Member], values: &[Option<Value>]) {
        self.text.push('{');
        for (at, member) in members.iter().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            self.text += &format!("{separator}{}: ", Value::from(member.key.as_str()));
            if let Content::Object { members, .. } = &member.content {
                self.write_members(members, values);
                continue;
            }
            let start = self.text.len();
            let value = values.get(self.values.len()).and_then(Option::as_ref);
            self.text += &write_with_spaces(value.unwrap_or(&Value::Null));
            self.values.push(start..self.text.len());
        }
        self.text.push('}');
    }
}

fn write_with_spaces(value: &Value) -> String {
    let write_entry =
        |(key, value): (&String, _)| format!("{}: {}", Value::from(key.as_str()), write_with_spaces(value));
    match value {
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(write_with_spaces)).join(", ")),
        Value::Object(entries) => format!("{{{}}}", Vec::from_iter(entries.iter().map(write_entry)).join(", ")),
        _ => value.to_string(),
    }
}

impl SchemaField {
    /// Its value in an object, whose key may be in another case.
    pub fn find_in<'a>(&self, object: &'a Map<String, Value>) -> Option<&'a Value> {
        let loosely = || object.iter().find(|(name, _)| name.eq_ignore_ascii_case(&self.name)).map(|(_, value)| value);
        object.get(&self.name).or_else(loosely)
    }

    /// Whether a canonical label stands for a value that the field may have.
    pub fn allows(&self, label: &str) -> bool {
        match label {
            ABSENT => self.is_nullable,
            _ => self.is_free_text() || !is_ambiguous(label),
        }
    }
}
