//! Reads a JSON Schema as Pydantic writes it, with `$defs`, `$ref` and `anyOf` with null.

use super::kinds::{Behaviour, plain_text};
use super::{ABSENT, FieldKind, Schema, SchemaField};
use crate::prompt::IMAGE_PLACEHOLDER;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

const MOST_FIELDS: usize = 64;
/// Each tag is a question about every image.
const MOST_QUESTIONS: usize = 256;
/// References and wrappers nest no deeper, unless they form a circle.
const DEEPEST: usize = 16;
/// The other columns of a table of labels.
const RESERVED: [&str; 7] = ["row", "id", "image", "question", "source", "error", "image_hash"];
const FLATTEN: &str = "only flat schemas are read, so give each of its parts a field of its own";

type Keywords = Map<String, Value>;

impl Schema {
    /// # Errors
    /// The text is no flat JSON Schema. The message names the field and the fix.
    pub fn parse(text: &str) -> Result<Self, String> {
        let file = read_json(text)?;
        // As in a request to a chat endpoint.
        let wrapped = [&file["json_schema"]["schema"], &file["schema"]].into_iter().find(|inner| inner.is_object());
        let root = wrapped.unwrap_or(&file);
        let top = resolve(root, root, 0)?;
        let properties = top.get("properties").and_then(Value::as_object).filter(|properties| !properties.is_empty());
        let properties = properties.ok_or("it has no `properties`; give the schema of one object, with its fields")?;
        if properties.len() > MOST_FIELDS {
            return Err(format!("it has {} fields; give at most {MOST_FIELDS}", properties.len()));
        }
        let mut fields = Vec::new();
        for (name, property) in properties {
            fields.push(read_field(name, property, root).map_err(|why| format!("the field `{name:.80}` {why}"))?);
        }
        let schema = Self::new(fields);
        schema.check()?;
        Ok(schema)
    }

    /// A schema's text without its layout.
    ///
    /// # Errors
    /// It is not JSON.
    #[doc(hidden)]
    pub fn compact(text: &str) -> Result<String, String> {
        read_json(text).map(|file| file.to_string())
    }

    fn check(&self) -> Result<(), String> {
        if self.questions.len() > MOST_QUESTIONS {
            let questions = self.questions.len();
            return Err(format!(
                "its fields and tags make {questions} questions an image; give at most {MOST_QUESTIONS}"
            ));
        }
        // Tables are read without regard to case.
        let mut columns: HashSet<String> = RESERVED.map(str::to_owned).into();
        let mut asked = HashMap::new();
        for field in &self.fields {
            let name = &field.name;
            if ![name.clone(), field.confidence_column()].iter().all(|column| columns.insert(column.to_lowercase())) {
                return Err(format!("the field `{name}` has the name of another column of the labels; rename it"));
            }
            if let Some(other) = asked.insert(&field.question, name) {
                return Err(format!("the fields `{other}` and `{name}` ask the same; give each its own description"));
            }
        }
        Ok(())
    }
}

fn read_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .map_err(|error| format!("it is not JSON ({error}); write it with json.dumps(YourModel.model_json_schema())"))
}

fn read_field(name: &str, property: &Value, root: &Value) -> Result<SchemaField, String> {
    if name.trim().is_empty() || name.contains(char::is_control) {
        return Err("needs a name of printable characters".into());
    }
    let (property, is_nullable) = split_null(resolve(property, root, 0)?, root)?;
    let kind = read_kind(&property, root)?;
    let description =
        property.get("description").and_then(Value::as_str).map(str::trim).filter(|text| !text.is_empty());
    let behaviour = Behaviour::new(&kind);
    let question = description.map_or_else(|| behaviour.ask_by_name(&name.replace('_', " ")), str::to_owned);
    if question.contains(IMAGE_PLACEHOLDER) {
        return Err(format!("has {IMAGE_PLACEHOLDER} in its description; remove it"));
    }
    Ok(SchemaField { name: name.to_owned(), question, kind, is_nullable, behaviour })
}

/// A schema with its reference filled in. Its own keys win over those of the definition.
fn resolve(schema: &Value, root: &Value, depth: usize) -> Result<Keywords, String> {
    let mut own = schema.as_object().cloned().ok_or("is no JSON Schema; give an object with a `type`")?;
    let target = match (own.shift_remove("$ref"), own.shift_remove("allOf")) {
        (Some(reference), _) => {
            let target = reference.as_str().and_then(|path| root.pointer(path.strip_prefix('#')?));
            target
                .cloned()
                .ok_or_else(|| format!("refers to {reference}, which is not in the file; add it to `$defs`"))?
        }
        (None, Some(Value::Array(mut parts))) if parts.len() == 1 => parts.remove(0),
        (None, Some(_)) => return Err("combines several schemas with `allOf`; give it one type".into()),
        (None, None) => return Ok(own),
    };
    if depth >= DEEPEST {
        return Err("refers to itself; give it a plain type".into());
    }
    let mut merged = resolve(&target, root, depth + 1)?;
    // A definition's description is the docstring of a class, which several fields may share, and no question.
    merged.shift_remove("description");
    merged.extend(own);
    Ok(merged)
}

/// The schema without its alternative null, and whether it had one.
fn split_null(mut property: Keywords, root: &Value) -> Result<(Keywords, bool), String> {
    let mut is_nullable = property.get("nullable") == Some(&Value::Bool(true));
    let mut variants = Vec::new();
    if let Some(Value::Array(listed)) = property.shift_remove("anyOf").or_else(|| property.shift_remove("oneOf")) {
        variants = listed.iter().map(|variant| resolve(variant, root, 0)).collect::<Result<_, _>>()?;
    } else if let Some(Value::Array(types)) = property.get("type").cloned() {
        property.shift_remove("type");
        variants = types.into_iter().map(|name| Keywords::from_iter([("type".to_owned(), name)])).collect();
    }
    let has_type = |variant: &Keywords, name: &str| variant.get("type").is_some_and(|own| own == name);
    is_nullable |= variants.iter().any(|variant| has_type(variant, "null"));
    variants.retain(|variant| !has_type(variant, "null"));
    // Pydantic writes a Decimal as a number or a string, and `int | float` is a number too.
    if variants.iter().any(|variant| has_type(variant, "number")) {
        variants.retain(|variant| !has_type(variant, "string") && !has_type(variant, "integer"));
    }
    if variants.len() > 1 {
        return Err("has several types; give it one, with or without null".into());
    }
    let mut merged = variants.pop().unwrap_or_default();
    merged.extend(property);
    if let Some(Value::Array(values)) = merged.get_mut("enum") {
        is_nullable |= values.contains(&Value::Null);
        values.retain(|value| !value.is_null());
    }
    Ok((merged, is_nullable))
}

fn read_kind(property: &Keywords, root: &Value) -> Result<FieldKind, String> {
    let text_of = |key: &str| property.get(key).and_then(Value::as_str);
    if property.contains_key("const") {
        return Err("has only one value, so there is nothing to ask; remove it".into());
    }
    if let Some(values) = property.get("enum").filter(|_| text_of("type") != Some("boolean")) {
        return read_values(values, 2).map(FieldKind::Enumeration);
    }
    match text_of("type") {
        Some("string") if text_of("format") == Some("date") => Ok(FieldKind::Date),
        Some("string") => Ok(FieldKind::Text),
        Some("number") => Ok(FieldKind::Number),
        Some("integer") => Ok(FieldKind::Integer),
        Some("boolean") => Ok(FieldKind::Boolean),
        Some("array") => read_tags(property, root),
        Some("object") => Err(format!("is a nested object; {FLATTEN}")),
        _ if property.contains_key("properties") => Err(format!("is a nested object; {FLATTEN}")),
        _ => Err("needs one of the types string, number, integer, boolean or array, or an `enum`".into()),
    }
}

fn read_tags(property: &Keywords, root: &Value) -> Result<FieldKind, String> {
    let items = property.get("items").map(|items| resolve(items, root, 0)).transpose()?.unwrap_or_default();
    if items.contains_key("properties") || items.get("type").is_some_and(|name| name == "object") {
        return Err(format!("is a list of objects; {FLATTEN}"));
    }
    let only = items.get("const").map(|tag| Value::from(vec![tag.clone()]));
    let listed = items.get("enum").or(only.as_ref());
    let values = read_values(listed.ok_or("is a list without an `enum` of its items; list the possible tags")?, 1)?;
    let tags: Option<Vec<String>> = values.iter().map(|tag| tag.as_str().map(str::to_owned)).collect();
    tags.map(FieldKind::Tags).ok_or_else(|| "has tags that are not strings; write them as strings".into())
}

fn read_values(values: &Value, fewest: usize) -> Result<Vec<Value>, String> {
    let values = values.as_array().filter(|values| values.len() >= fewest);
    let values = values.ok_or_else(|| format!("needs an `enum` of {fewest} or more values"))?;
    if !values.iter().all(Value::is_string) && !values.iter().all(Value::is_number) {
        return Err("has an `enum` of mixed types; give only strings or only numbers".into());
    }
    let mut seen = HashSet::from([ABSENT.to_owned(), String::new()]);
    match values.iter().map(plain_text).find(|name| !seen.insert(name.trim().to_lowercase())) {
        Some(name) => Err(format!("has the value `{name}`, which is blank, null or there twice; remove or rename it")),
        None => Ok(values.clone()),
    }
}
