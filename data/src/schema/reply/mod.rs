//! Finds the fields' values in a model's reply, however it has wrapped or spelled them. Echoes of the template are no
//! values. Pure.

pub(super) mod json;
mod keys;
mod rest;

pub(crate) use keys::fold_key;

use super::read::chars::is_in;
use super::read::quote;
use super::{EMPTY_LIST, Schema, SchemaField};
use json::{Node, find_objects};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// Keys under which tools put the one value of a field.
const VALUE_KEYS: [&str; 4] = ["value", "text", "choices", "content"];
/// Keys beside it that do not change it. A `unit` might.
const REMARK_KEYS: &str = "confidence score type title description currency page bbox box source evidence reason \
                           reasoning explanation";
/// Keys under which an answer may stand beside other entries. Under any other, it may be a line item.
const WRAPPER_KEYS: &str = "answer data result results output response fields values arguments parameters input json";
/// What templates have in place of a value.
const TYPE_NAMES: [&str; 9] = ["string", "str", "number", "integer", "float", "boolean", "...", "…", "YYYY-MM-DD"];
const REPORTS_ERROR: &str = "it reports an error";

/// What a reply says about the fields.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ReplyFields {
    /// By the fields' own names. An optional field that is left out is null.
    pub values: Map<String, Value>,
    /// Why some fields that the reply has are not among them.
    pub faults: Vec<String>,
}

impl ReplyFields {
    fn from_fault(fault: String) -> Self {
        Self { values: Map::new(), faults: vec![fault] }
    }
}

/// The entries of one object of the reply, for each field.
type Entries<'a> = Vec<Vec<&'a Node>>;

impl Schema {
    /// `None` if the reply has no whole object.
    pub fn read_reply(&self, reply: &str) -> Option<ReplyFields> {
        let decoded = serde_json::from_str::<String>(reply).ok();
        let reply = decoded.as_deref().unwrap_or(reply);
        if let [only] = &self.fields[..]
            && only.items().is_some_and(|items| items.split_items(reply).is_ok())
        {
            if let Err(fault) = only.check_list_key(reply) {
                return Some(ReplyFields::from_fault(fault));
            }
            return Some(ReplyFields {
                values: Map::from_iter([(only.name.clone(), reply.into())]),
                faults: Vec::new(),
            });
        }
        let bare = json::find_list(reply).ok().filter(|_| self.has_lists() && reply.find('[') < reply.find('{'));
        if bare.is_some_and(|list| list.items.iter().any(|item| self.may_be_item(item))) {
            return None;
        }
        let mut objects = find_objects(reply).filter(|objects| !objects.is_empty())?;
        for object in &mut objects {
            self.decode_objects(&self.members, object);
        }
        Some(self.check_rest(&objects, self.merge_objects(&objects)))
    }

    fn merge_objects(&self, objects: &[Node]) -> ReplyFields {
        let mut found = Vec::new();
        for object in objects {
            self.collect_objects(object, &mut found);
        }
        let mut answers = Vec::from_iter(found.iter().map(|entries| self.read_entries(entries)));
        // A template beside the answer is left out.
        if answers.iter().any(|answer| !answer.values.is_empty()) {
            answers.retain(|answer| !answer.values.is_empty());
        }
        let mut merged = ReplyFields::default();
        for answer in answers {
            merged.faults.extend(answer.faults);
            for (name, value) in answer.values {
                if *merged.values.entry(&name).or_insert_with(|| value.clone()) != value {
                    return ReplyFields::from_fault(format!("it has several objects, which differ in `{name}`"));
                }
            }
        }
        if merged.values.values().all(Value::is_null) && !self.has_field("error") && objects.iter().any(has_error) {
            return ReplyFields::from_fault(REPORTS_ERROR.to_owned());
        }
        let is_empty_object = objects == [Node::Object(Vec::new())];
        if merged.faults.is_empty() && (is_empty_object || !merged.values.is_empty()) {
            // Models also leave out a list that is too much work, so that says nothing about the image.
            for field in self.fields.iter().filter(|field| field.is_optional && field.items().is_none()) {
                if merged.values.contains_key(&field.name) {
                    continue;
                }
                if objects.iter().any(|object| self.has_key_like(object, field)) {
                    merged.faults.push(format!("it may have `{}` under another key", field.name));
                } else {
                    merged.values.insert(field.name.clone(), Value::Null);
                }
            }
        }
        merged
    }

    /// Collects the objects that have fields of the schema, looking inside those that only wrap them.
    fn collect_objects<'a>(&self, node: &'a Node, found: &mut Vec<Entries<'a>>) {
        let entries = match node {
            Node::Object(entries) => entries,
            Node::List(items) if !items.iter().any(|item| self.may_be_item(item)) => {
                return items.iter().for_each(|item| self.collect_objects(item, found));
            }
            _ => return,
        };
        let own = self.match_members(entries).by_field;
        if !has_any(&own) && has_error(node) {
            return;
        }
        // A schema's own `type` and `title` may be fields too, and so may the name of the model's class.
        let wraps = |(key, node): &&(String, Node)| {
            let Node::Object(inner) = node else { return false };
            if self.has_parts_under(key) {
                return false;
            }
            let given = count_given(&self.match_members(inner).by_field);
            let is_value = has_any(&own) && holds_one_value(node);
            let is_alone = entries.len() == 1 && !is_value;
            given > 0 && (key == "properties" || is_alone)
                || given > count_given(&own).max(1) && is_in(WRAPPER_KEYS, key)
        };
        if let Some((_, inner)) = entries.iter().find(wraps) {
            self.collect_objects(inner, found);
        } else if has_any(&own) {
            found.push(own);
        } else {
            let subjects = Vec::from_iter(
                entries.iter().filter(|(key, _)| !is_in(REMARK_KEYS, key) && !self.has_parts_under(key)),
            );
            for (key, inner) in &subjects {
                let mut nested = Vec::new();
                self.collect_objects(inner, &mut nested);
                let is_wrapper = subjects.len() == 1 || is_in(WRAPPER_KEYS, key);
                found.extend(nested.into_iter().filter(|entries| is_wrapper || has_most(entries)));
            }
        }
    }

    fn read_entries(&self, entries: &Entries) -> ReplyFields {
        let mut answer = ReplyFields::default();
        let mut has_echo = false;
        for (field, nodes) in self.fields.iter().zip(entries) {
            match field.read_nodes(nodes) {
                Err(fault) => answer.faults.push(fault),
                Ok(Some(value)) if field.is_echo(&value) => {
                    answer.faults.push(format!("{} repeats the template", quote(value.as_str().unwrap_or_default())));
                    has_echo = true;
                }
                Ok(value) => answer.values.extend(value.map(|value| (field.name.clone(), value))),
            }
        }
        if has_echo {
            answer.values.retain(|_, value| !may_be_template(value));
        }
        answer
    }
}

fn count_given(entries: &Entries) -> usize {
    entries.iter().filter(|nodes| !nodes.is_empty()).count()
}

fn has_any(entries: &Entries) -> bool {
    entries.iter().any(|nodes| !nodes.is_empty())
}

/// Whether an object has several fields, and more than half of all.
fn has_most(entries: &Entries) -> bool {
    let given = count_given(entries);
    given > 1 && 2 * given > entries.len()
}

fn has_error(node: &Node) -> bool {
    let Node::Object(entries) = node else { return false };
    let is_set =
        |value: &Node| !matches!(value, Node::Null | Node::Truth(false)) && *value != Node::Text(String::new());
    entries.iter().any(|(key, value)| key == "error" && is_set(value))
}

fn holds_one_value(node: &Node) -> bool {
    node.to_value(false).as_object().and_then(find_value_entry).is_some()
}

/// Whether a template may have this value, beside one that is plainly the template's.
fn may_be_template(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(_) => true,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty() || text == EMPTY_LIST,
        Value::Array(items) => items.is_empty(),
        Value::Object(_) => false,
    }
}

impl SchemaField {
    pub(super) fn is_echo(&self, value: &Value) -> bool {
        if let Some(type_name) = value.get("type").filter(|_| value.as_object().and_then(find_value_entry).is_none()) {
            return self.is_echo(type_name);
        }
        let Some(text) = value.as_str().map(str::trim) else { return false };
        if self.behaviour.choices().iter().any(|name| name == text) {
            return false;
        }
        let inner = text.trim_matches(['<', '>', '{', '}', '[', ']']);
        let is_bracketed_name = inner.len() < text.len() && inner.replace(' ', "_").eq_ignore_ascii_case(&self.name);
        let is_description = self.is_open() && inner == self.describe_type();
        // The prompt has the type in brackets after the question.
        let is_question = text
            .to_lowercase()
            .strip_prefix(&self.question.to_lowercase())
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(" ("));
        let type_name = inner.trim_end_matches(" or null").trim_end_matches(" | null");
        let is_type = TYPE_NAMES.contains(&type_name) || type_name == "String";
        let is_in_angles = text.starts_with('<') && text.ends_with('>');
        let is_slot = is_in_angles && inner.contains(' ') && inner.chars().all(|c| c.is_ascii_lowercase() || c == ' ');
        is_type || is_slot || text == self.name || is_question || is_bracketed_name || is_description
    }
}

/// The value inside `{"value": 12.5, "confidence": 0.9}`, `[12.5]`, or Label Studio's `{"choices": ["a", "b"]}`, which
/// a table may hold as text. With `is_list`, a list stays one.
pub(super) fn unwrap_value(value: &Value, is_list: bool) -> Cow<'_, Value> {
    let inner = match value {
        Value::Array(items) if items.len() == 1 && (!is_list || items[0].is_object()) => items.first(),
        Value::Object(entries) => find_value_entry(entries),
        Value::String(text) if text.trim_start_matches('[').starts_with('{') => {
            let parsed: Value = serde_json::from_str(text).unwrap_or_default();
            let object = parsed.get(0).unwrap_or(&parsed).as_object();
            if object.and_then(find_value_entry).is_some() {
                return Cow::Owned(unwrap_value(&parsed, is_list).into_owned());
            }
            None
        }
        _ => None,
    };
    inner.map_or(Cow::Borrowed(value), |inner| unwrap_value(inner, is_list))
}

fn find_value_entry(entries: &Map<String, Value>) -> Option<&Value> {
    let mut others = entries.iter().filter(|(key, _)| !is_in(REMARK_KEYS, key));
    let (key, value) = others.next()?;
    (others.next().is_none() && VALUE_KEYS.contains(&key.as_str())).then_some(value)
}
