//! Lists in JSON, YAML or Python's syntax: YOLO's `data.yaml`, a model's `id2label`, COCO's `categories`, TensorFlow's
//! label map, or a bare list or map.

use super::decorated::check_synonyms;
use super::ids::is_id;
use super::{ChoiceList, FORMAT, tidy};
use serde_json::Value;
use std::collections::HashSet;
use yaml_rust2::Yaml;

/// Keys under which a larger document has its list.
const KEYS: [&str; 9] =
    ["names", "id2label", "label2id", "classes", "class_names", "categories", "labels", "choices", "answers"];
/// Fields of an object that describes one answer.
const NAME_FIELDS: [&str; 5] = ["display_name", "name", "label", "class", "title"];

/// An answer's id, and its names.
type Entry = (Option<String>, Vec<String>);

/// `None` if the text is a list of lines. `extension` is the file's, in lower case.
pub(super) fn read(text: &str, extension: &str) -> Option<Result<ChoiceList, String>> {
    let declared = matches!(extension, "json" | "yaml" | "yml");
    let lines = || text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    if lines().next().is_some_and(|line| line.replace(' ', "").starts_with("item{")) {
        return Some(entries(&label_map(text)).map(list).ok_or_else(|| format!("an item has no name; {FORMAT}")));
    }
    let has_key = |line: &str| KEYS.iter().any(|key| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(':')));
    let bracketed = text.trim().starts_with(['{', '[']) && text.trim().ends_with(['}', ']']);
    let likely = bracketed || lines().any(has_key) || lines().all(|line| line.starts_with("- ")) && lines().count() > 0;
    if !declared && !likely {
        return None;
    }
    let yaml = || quorum_core::yaml::parse(text).map(|documents| documents.first().map(json).unwrap_or_default());
    let document = match serde_json::from_str(text) {
        Ok(document) => document,
        Err(_) => match yaml() {
            Ok(document) => document,
            Err(error) => return declared.then(|| Err(format!("it is neither JSON nor YAML: {error}"))),
        },
    };
    if let Err(why) = check_synonyms(&keyed_lists(&document).unwrap_or_default()) {
        return Some(Err(why));
    }
    let unknown = || format!("it has no list of names, neither alone nor under {}; {FORMAT}", KEYS.join(", "));
    Some(entries(&document).map(list).ok_or_else(unknown))
}

/// Each key followed by its values, if the document maps names to lists of names.
fn keyed_lists(document: &Value) -> Option<Vec<Vec<String>>> {
    let inner = KEYS.iter().find_map(|key| document.get(key)?.as_object());
    let keyed = |(key, values): (&String, &Value)| {
        let values = values.as_array()?.iter().map(scalar);
        std::iter::once(Some(tidy(key))).chain(values).collect()
    };
    // A list under one of `KEYS` is the answers, whatever stands beside it.
    let map = inner.or(document.as_object()).filter(|map| !KEYS.iter().any(|key| map.contains_key(*key)))?;
    map.iter().map(keyed).collect()
}

/// TensorFlow's label map: blocks of `item { id: 1 name: "cat" }`, with one field a line.
fn label_map(text: &str) -> Value {
    let field = |line: &str| {
        let (key, value) = line.split_once(':')?;
        Some((key.trim().to_owned(), Value::from(value.trim().trim_matches(['"', '\'', ',']))))
    };
    let items = text.split('}').filter_map(|block| Some(block.split_once('{')?.1));
    items.map(|item| item.lines().filter_map(field).collect::<Value>()).collect()
}

fn json(yaml: &Yaml) -> Value {
    match yaml {
        Yaml::String(text) | Yaml::Real(text) => text.as_str().into(),
        Yaml::Integer(number) => (*number).into(),
        Yaml::Boolean(truth) => (*truth).into(),
        Yaml::Array(items) => items.iter().map(json).collect(),
        Yaml::Hash(map) => map.iter().filter_map(|(key, value)| Some((scalar(&json(key))?, json(value)))).collect(),
        _ => Value::Null,
    }
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(tidy(text)).filter(|text| !text.is_empty()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn entries(document: &Value) -> Option<Vec<Entry>> {
    let inside = KEYS.iter().find_map(|key| Some((*key, document.get(key).filter(|v| v.is_array() || v.is_object())?)));
    match (inside, document) {
        // YOLO's label files refer to a name by its position.
        (Some(("names", Value::Array(names))), _) => {
            names.iter().enumerate().map(|(at, name)| Some((Some(at.to_string()), entry(name)?.1))).collect()
        }
        (Some((_, list)), _) => entries(list),
        (None, Value::Array(items)) => items.iter().map(entry).collect(),
        (None, Value::Object(map)) if map.keys().all(|key| is_id(key)) => {
            map.iter().map(|(id, value)| Some((Some(id.clone()), entry(value)?.1))).collect()
        }
        (None, Value::Object(map)) if map.values().all(|value| scalar(value).is_some_and(|id| is_id(&id))) => {
            let entries = Vec::from_iter(map.iter().map(|(name, id)| (scalar(id), vec![tidy(name)])));
            Some(entries).filter(|all| HashSet::<_>::from_iter(all.iter().map(|(id, _)| id)).len() == all.len())
        }
        (None, Value::Object(_)) => Some(keyed_lists(document)?.into_iter().map(|names| (None, names)).collect()),
        _ => None,
    }
}

/// A name, a list of synonyms that may begin with an id, or an object with a name.
fn entry(value: &Value) -> Option<Entry> {
    match value {
        Value::Array(items) => {
            let mut names: Vec<String> = items.iter().map(scalar).collect::<Option<_>>()?;
            let has_id =
                names.len() > 1 && is_id(&names[0]) && (items[0].is_number() || names[0].parse::<u64>().is_err());
            Some((has_id.then(|| names.remove(0)), names)).filter(|(_, names)| !names.is_empty())
        }
        Value::Object(fields) => {
            let name = NAME_FIELDS.iter().find_map(|field| scalar(fields.get(*field)?))?;
            Some((["id", "index"].iter().find_map(|field| scalar(fields.get(*field)?)), vec![name]))
        }
        _ => Some((None, vec![scalar(value)?])),
    }
}

fn list(mut entries: Vec<Entry>) -> ChoiceList {
    // JSON writers sort the keys as text.
    entries.sort_by_key(|(id, _)| id.as_ref().and_then(|id| id.parse::<u64>().ok()));
    let (ids, whole): (Vec<_>, Vec<Vec<String>>) = entries.into_iter().unzip();
    // `tench, Tinca tinca` is a name with its synonym, unless that would make `salt, fine` and `salt, coarse` one
    // answer.
    let split = |names: &Vec<String>| Vec::from_iter(names.iter().flat_map(|name| name.split(", ")).map(tidy));
    let synonyms = Vec::from_iter(whole.iter().map(split));
    let distinct = HashSet::<&String>::from_iter(synonyms.iter().flatten()).len();
    let answers = if distinct == synonyms.iter().map(Vec::len).sum::<usize>() { synonyms } else { whole };
    ChoiceList { answers, ids: ids.into_iter().collect::<Option<_>>().unwrap_or_default() }.with_ids_taken_out()
}
