//! Reads a JSON Schema as Pydantic, Zod and the chat APIs write it. A keyword is followed, or named in a note, or the
//! schema is refused.
//!
//! A field may be absent if it allows null, or if its object has a list `required` that leaves it out. Without that
//! list, all fields are required, unless Zod or Pydantic wrote the object. Any field of a list's item may be absent,
//! and an absent list is written as an empty one.
//!
//! A schema may have 64 fields, 16 lists with 64 fields each, 5 levels, and 10,000 values in an `enum`. A voter's list
//! may have 500 items and 500 KB.

mod field;
mod nested;
#[cfg(test)]
mod tests;
mod variants;

use super::Schema;
use super::read::locale::Locale;
use field::FieldReader;
use nested::Place;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use variants::{Expander, Variant};

const MAX_FIELDS: usize = 64;
/// Each tag is a question about every image.
const MAX_QUESTIONS: usize = 256;
/// The other columns of a table of labels. A field called `id` takes that column's place.
const RESERVED: [&str; 6] = ["row", "image", "question", "source", "error", "image_hash"];
/// The keys under which requests to chat endpoints have a schema or a tool.
const WRAPPERS: [&str; 12] = [
    "json_schema",
    "schema",
    "function",
    "parameters",
    "input_schema",
    "inputSchema",
    "response_format",
    "format",
    "text",
    "tools",
    "responseSchema",
    "response_schema",
];
/// The keywords of the whole object that are followed, or that ask for nothing.
const OBJECT_KEYWORDS: [&str; 4] = ["properties", "required", "additionalProperties", "propertyOrdering"];
/// How many fields a note names for one keyword.
const NAMED_FIELDS: usize = 3;

/// The keywords that are not followed, each with the fields that have it.
type Unused = BTreeMap<String, Vec<String>>;

pub(super) fn read_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| format!("it is not JSON ({error}); write it with json.dumps(YourModel.model_json_schema())"))
}

pub(super) fn parse(text: &str, locale: Option<Arc<Locale>>) -> Result<Schema, String> {
    let file = read_json(text)?;
    let mut expander = Expander::new(unwrap(&file));
    let mut tops = expander.expand_root().map_err(|why| format!("it {why}"))?;
    tops.retain(|top| !top.has_type("null"));
    let top = match &tops[..] {
        [only] => only,
        _ => return Err("it is one of several objects; give the schema of one object, with all fields".into()),
    };
    if top.has_type("array") && top.get("properties").is_none() {
        return Err(r#"it is a list; make that a field of an object, as in {"properties": {"items": LIST}}"#.into());
    }
    let mut reader = FieldReader::new(expander, locale);
    let members = reader.read_members(top, &Place::default())?;
    let mut notes = reader.notes;
    for (keyword, _) in top.list_other_keywords(&OBJECT_KEYWORDS) {
        reader.unused.entry(keyword.to_owned()).or_default().insert(0, "the whole object".to_owned());
    }
    notes.extend(describe_unused(&reader.unused));
    let schema = Schema::new(members, notes);
    check(&schema)?;
    Ok(schema)
}

/// The schema inside a request, a response format or a tool.
fn unwrap(file: &Value) -> &Value {
    let mut schema = file;
    loop {
        let has_fields = schema["properties"].is_object();
        let keys = if has_fields { &WRAPPERS[..2] } else { &WRAPPERS };
        let inner = match schema {
            Value::Array(tools) if tools.len() == 1 => tools.first(),
            _ => keys.iter().map(|key| &schema[key]).find(|inner| inner.is_object() || inner.is_array()),
        };
        let Some(inner) = inner else { return schema };
        schema = inner;
    }
}

/// Each field's name with its schemas. It has several if the object extends another that has it too.
fn list_properties<'a>(top: &Variant<'a>) -> Result<Vec<(&'a str, Vec<&'a Value>)>, String> {
    let lists = Vec::from_iter(top.get_all("properties").filter_map(Value::as_object));
    let names: HashSet<&String> = lists.iter().flat_map(|list| list.keys()).collect();
    if names.is_empty() {
        return Err("it has no `properties`; give the schema of one object, with its fields".into());
    }
    if names.len() > MAX_FIELDS {
        return Err(format!("it has {} fields; give at most {MAX_FIELDS}", names.len()));
    }
    let mut properties: Vec<(&str, Vec<&Value>)> = Vec::new();
    for (name, schema) in lists.into_iter().flatten() {
        match properties.iter_mut().find(|(known, _)| known == name) {
            Some((_, schemas)) => schemas.push(schema),
            None => properties.push((name, vec![schema])),
        }
    }
    Ok(properties)
}

/// `None` if the schema has no list of them.
fn list_required<'a>(top: &Variant<'a>) -> Option<Vec<&'a str>> {
    let lists = Vec::from_iter(top.get_all("required").filter_map(Value::as_array));
    (!lists.is_empty()).then(|| lists.into_iter().flatten().filter_map(Value::as_str).collect())
}

fn describe_unused(unused: &Unused) -> Option<String> {
    let mut parts = Vec::new();
    for (keyword, fields) in unused {
        let more = if fields.len() > NAMED_FIELDS { ", …" } else { "" };
        parts.push(format!("`{keyword:.60}` of {}{more}", fields[..fields.len().min(NAMED_FIELDS)].join(", ")));
    }
    (!parts.is_empty())
        .then(|| format!("these keywords of the schema are not used or checked: {:.1000}", parts.join("; ")))
}

fn check(schema: &Schema) -> Result<(), String> {
    if schema.questions.len() > MAX_QUESTIONS {
        let questions = schema.questions.len();
        return Err(format!("its fields and tags make {questions} questions an image; give at most {MAX_QUESTIONS}"));
    }
    // Tables are read without regard to case.
    let mut columns: HashSet<String> = RESERVED.map(str::to_owned).into();
    let mut asked = HashMap::new();
    for field in &schema.fields {
        let name = &field.name;
        if ![name.clone(), field.confidence_column()].iter().all(|column| columns.insert(column.to_lowercase())) {
            return Err(format!("the field `{name}` has the name of another column of the labels; rename it"));
        }
        if let Some(other) = asked.insert(&field.question, name) {
            return Err(format!("the fields `{other}` and `{name}` ask the same; give each its own description"));
        }
    }
    let mut objects = schema.fields.iter().filter(|field| field.path.len() > 1).map(|field| field.top_key());
    match objects.find(|key| columns.contains(&key.to_lowercase())) {
        Some(key) => Err(format!("the object `{key}` has the name of another column of the labels; rename it")),
        None => Ok(()),
    }
}
