//! How a schema's fields nest in objects. Everywhere else, a nested field is a field with a dotted name. Pure.

use super::{ColumnType, Schema, SchemaField};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// An entry of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub key: String,
    /// Its question without the objects around it. An object's is empty if it has no description.
    pub question: String,
    pub content: Content,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    Field(Arc<SchemaField>),
    Object { members: Vec<Member>, is_nullable: bool },
}

/// The type of a column in a format that has objects and lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnShape {
    Plain(ColumnType),
    Object(Vec<(String, ColumnShape)>),
    List(Box<ColumnShape>),
}

impl Member {
    /// In the order of the schema.
    pub fn list_fields(&self) -> Vec<&Arc<SchemaField>> {
        match &self.content {
            Content::Field(field) => vec![field],
            Content::Object { members, .. } => members.iter().flat_map(Self::list_fields).collect(),
        }
    }

    /// Whether it is an object or a list, whose keys are its own.
    pub fn has_parts(&self) -> bool {
        !matches!(&self.content, Content::Field(field) if field.items().is_none())
    }

    /// An object that may be absent is null if all of its fields are.
    pub fn build_value(&self, value_of: &mut dyn FnMut(&SchemaField) -> Value) -> Value {
        match &self.content {
            Content::Field(field) => value_of(field),
            Content::Object { members, is_nullable } => {
                let object = build_object(members, value_of);
                if *is_nullable && object.values().all(Value::is_null) { Value::Null } else { object.into() }
            }
        }
    }

    pub fn to_column_shape(&self) -> ColumnShape {
        match &self.content {
            Content::Object { members, .. } => to_object_shape(members),
            Content::Field(field) => match field.items() {
                Some(items) => ColumnShape::List(Box::new(items.to_column_shape())),
                None => ColumnShape::Plain(field.column_type()),
            },
        }
    }
}

/// `value_of` is called once for each field, in the order of the schema.
pub(super) fn build_object(members: &[Member], value_of: &mut dyn FnMut(&SchemaField) -> Value) -> Map<String, Value> {
    members.iter().map(|member| (member.key.clone(), member.build_value(value_of))).collect()
}

pub(super) fn to_object_shape(members: &[Member]) -> ColumnShape {
    ColumnShape::Object(members.iter().map(|member| (member.key.clone(), member.to_column_shape())).collect())
}

/// The JSON Schema of an object, with every key required. An absent object is one whose fields are all null.
pub(super) fn to_strict_object(members: &[Member]) -> Value {
    let to_property = |member: &Member| match &member.content {
        Content::Field(field) => field.to_property(),
        Content::Object { members, .. } => to_strict_object(members),
    };
    let properties: Map<_, _> = members.iter().map(|member| (member.key.clone(), to_property(member))).collect();
    let required = Vec::from_iter(properties.keys().cloned());
    json!({"type": "object", "properties": properties, "required": required, "additionalProperties": false})
}

/// A line for each key, as a model is told about them. Each line begins with a line break.
pub(super) fn describe_members(members: &[Member]) -> String {
    let mut text = String::new();
    for Member { key, question, content } in members {
        let (type_name, inner) = match content {
            Content::Object { members, .. } => ("an object with these keys".to_owned(), describe_members(members)),
            Content::Field(field) => match field.items() {
                Some(items) => (items.describe_request(), items.describe_keys()),
                None if field.is_nullable => {
                    (format!("{}, or null if the image does not show it", field.describe_type()), String::new())
                }
                None => (field.describe_type(), String::new()),
            },
        };
        let space = if question.is_empty() { "" } else { " " };
        text += &format!("\n\"{key}\": {question}{space}({type_name}){}", inner.replace('\n', "\n  "));
    }
    text
}

impl Schema {
    /// Gives a line of a table the schema's shape. Each object replaces its first field.
    pub fn nest(&self, mut line: Map<String, Value>) -> Map<String, Value> {
        for member in self.list_objects() {
            let fields = member.list_fields();
            let is_inside = |name: &String| fields.iter().any(|field| field.name == *name);
            let Some(place) = line.keys().position(is_inside) else { continue };
            let object = member.build_value(&mut |field| line.shift_remove(&field.name).unwrap_or_default());
            line.shift_insert(place, member.key.clone(), object);
        }
        line
    }

    /// Adds the fields of a line's objects under their dotted names.
    pub fn flatten(&self, line: &mut Map<String, Value>) {
        for field in self.list_objects().flat_map(Member::list_fields) {
            if let Some(value) = line.get(field.top_key()).map(|object| field.find_below(object)) {
                line.insert(field.name.clone(), value);
            }
        }
    }

    /// Moves the fields that [`Self::flatten`] added back into their objects.
    pub fn unflatten(&self, line: &mut Map<String, Value>) {
        for member in self.list_objects() {
            if line.contains_key(&member.key) {
                let object = member.build_value(&mut |field| line.shift_remove(&field.name).unwrap_or_default());
                merge_into(&mut line[&member.key], object);
            }
        }
    }

    /// A nested key that has been removed from all of these lines, or from all of their items.
    pub fn find_lost_key(&self, lines: &[Map<String, Value>]) -> Option<String> {
        for field in &self.fields {
            let tops = lines.iter().filter_map(|line| line.get(field.top_key()));
            if is_lost(&field.path[1..], tops.clone()) {
                return Some(field.name.clone());
            }
            let Some(schema) = field.items().filter(|schema| schema.has_objects) else { continue };
            let lists = Vec::from_iter(tops.map(|top| field.find_below(top)));
            let items = lists.iter().filter_map(Value::as_array).flatten();
            if let Some(lost) = schema.columns().iter().find(|column| is_lost(&column.field.path, items.clone())) {
                return Some(format!("{}.{}", field.name, lost.name()));
            }
        }
        None
    }

    /// The key and the shape of each top-level object and list.
    pub fn list_nested_columns(&self) -> Vec<(&str, ColumnShape)> {
        let nested = self.members.iter().filter(|member| member.has_parts());
        nested.map(|member| (member.key.as_str(), member.to_column_shape())).collect()
    }

    fn list_objects(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| matches!(member.content, Content::Object { .. }))
    }
}

/// Whether a key of the path is in none of the objects in which it belongs, although there are some.
pub(super) fn is_lost<'a>(path: &[String], values: impl Iterator<Item = &'a Value>) -> bool {
    let mut values = Vec::from_iter(values);
    for key in path {
        let has_objects = values.iter().any(|value| value.is_object());
        values = values.iter().filter_map(|value| value.get(key)).collect();
        if has_objects && values.is_empty() {
            return true;
        }
    }
    false
}

/// Keys that only `earlier` has may be a person's notes, so they stay.
fn merge_into(earlier: &mut Value, later: Value) {
    match (earlier, later) {
        (Value::Object(earlier), Value::Object(later)) => {
            for (key, value) in later {
                merge_into(earlier.entry(key).or_insert(Value::Null), value);
            }
        }
        (earlier, later) => *earlier = later,
    }
}

impl SchemaField {
    /// The key of the outermost object that it is in, or else its own name.
    pub fn top_key(&self) -> &str {
        &self.path[0]
    }

    /// Its value inside that of [`Self::top_key`]. If that lacks the schema's shape, the result fits no field.
    pub(crate) fn find_below(&self, top: &Value) -> Value {
        let mut value = top;
        for (outer, key) in self.path.iter().zip(&self.path[1..]) {
            let is_alike = |(name, _): &(&String, &Value)| super::reply::fold_key(name) == super::reply::fold_key(key);
            value = match value {
                Value::Null => break,
                Value::Object(object) => {
                    object.get(key).or(object.iter().find(is_alike).map(|(_, inner)| inner)).unwrap_or(&Value::Null)
                }
                _ => return json!({outer: value, "expected": "an object"}),
            };
        }
        value.clone()
    }
}
