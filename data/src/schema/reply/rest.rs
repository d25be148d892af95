//! Checks the values of a reply against the parts of it that they were not taken from. Pure.

use super::json::{Node, find_list};
use super::{REMARK_KEYS, REPORTS_ERROR, ReplyFields, WRAPPER_KEYS, fold_key, may_be_template, unwrap_value};
use crate::schema::read::chars::is_in;
use crate::schema::read::{quote, read_placeholder};
use crate::schema::{Reading, Schema, SchemaField};
use serde_json::Value;

/// Keys that may stand for any list.
const LIST_KEYS: &str = "items item list array rows entries value";

/// Where an object stands in a reply, which decides what it may say about the document.
#[derive(Clone, Copy, PartialEq)]
enum ObjectPlace {
    Top,
    /// Under a key such as `page_2`.
    Page,
    /// Under any other key, where a `total` may be that of something else.
    Section,
    /// In a list, where it may be a line item.
    Item,
}

impl ReplyFields {
    /// Whether it has nothing but nulls, empty lists and words for them.
    pub fn is_blank(&self, schema: &Schema) -> bool {
        schema.fields.iter().all(|field| self.values.get(&field.name).is_none_or(|value| field.is_blank(value)))
    }

    /// The same, if zero and false count as blank too.
    pub fn has_only_defaults(&self, schema: &Schema) -> bool {
        schema.fields.iter().all(|field| self.values.get(&field.name).is_none_or(|value| field.is_default(value)))
    }
}

impl Schema {
    /// Takes the values out of an answer that the rest of its reply puts in doubt.
    pub(super) fn check_rest(&self, objects: &[Node], mut answer: ReplyFields) -> ReplyFields {
        let has_false = answer.values.values().any(|value| *value == false);
        let is_verdict = has_false && answer.values.values().all(Value::is_boolean);
        if objects.iter().any(|object| self.reports_failure(object, is_verdict)) && answer.has_only_defaults(self) {
            return ReplyFields::from_fault(REPORTS_ERROR.to_owned());
        }
        for object in objects {
            self.remove_disputed(object, ObjectPlace::Top, &mut answer);
        }
        answer
    }

    fn reports_failure(&self, node: &Node, is_verdict: bool) -> bool {
        let Node::Object(entries) = node else { return false };
        let is_failure = |(key, inner): &(String, Node)| match (fold_key(key).as_str(), inner) {
            // These may be the reasons for `"valid": false`.
            ("errors", Node::List(_)) if is_verdict => false,
            ("error" | "errors" | "errormessage" | "refusal", _) => is_set(inner),
            ("status", Node::Text(status)) => is_in("error failed failure", &status.to_lowercase()),
            ("success", Node::Truth(has_succeeded)) => !has_succeeded,
            _ => self.reports_failure(inner, is_verdict),
        };
        entries.iter().filter(|(key, _)| !self.has_member(key)).any(is_failure)
    }

    fn remove_disputed(&self, node: &Node, place: ObjectPlace, answer: &mut ReplyFields) {
        let entries = match node {
            Node::Object(entries) => entries,
            Node::List(items) => {
                return items.iter().for_each(|item| self.remove_disputed(item, ObjectPlace::Item, answer));
            }
            _ => return,
        };
        let is_remark = |key: &str| is_in(REMARK_KEYS, &fold_key(key)) || fold_key(key).contains("confidence");
        let matched = self.match_members(entries);
        let others = Vec::from_iter(entries.iter().filter(|(key, _)| !self.has_member(key) && !is_remark(key)));
        for (field, nodes) in self.fields.iter().zip(&matched.by_field) {
            let Some(value) = answer.values.get(&field.name) else { continue };
            let goes_on = others.iter().any(|(key, inner)| field.is_continued_by(key, inner));
            if goes_on || nodes.iter().any(|other| field.is_disputed_by(value, other, place)) {
                answer.values.shift_remove(&field.name);
                answer.faults.push(format!("it gives `{}` in several places, which differ", field.name));
            }
        }
        for (key, inner) in others {
            let is_page = fold_key(key).trim_start_matches("page").parse::<u32>().is_ok();
            let place = match place {
                ObjectPlace::Item => ObjectPlace::Item,
                _ if is_page => ObjectPlace::Page,
                _ => ObjectPlace::Section,
            };
            self.remove_disputed(inner, place, answer);
        }
    }
}

fn is_set(error: &Node) -> bool {
    match error {
        Node::Truth(truth) => *truth,
        Node::Text(text) => !text.is_empty() && !is_in("none null no false ok n/a", &text.to_lowercase()),
        Node::Object(entries) => entries.iter().any(|(_, inner)| is_set(inner)),
        _ => !may_be_template(&error.to_value(false)),
    }
}

impl SchemaField {
    fn is_blank(&self, value: &Value) -> bool {
        match &*unwrap_value(value, true) {
            Value::Null => true,
            Value::Array(items) => items.is_empty(),
            Value::String(text) if self.items().is_some() => {
                find_list(text).ok().is_none_or(|list| list.items.iter().all(|item| !is_set(item)))
            }
            Value::String(text) if self.behaviour.lists(text) => false,
            Value::String(text) => read_placeholder(text, Some(self)).is_some(),
            _ => false,
        }
    }

    fn is_default(&self, value: &Value) -> bool {
        // An `enum` may list a word such as `none`.
        let reading = value.as_str().and_then(|text| read_placeholder(text, Some(self)));
        self.is_blank(value) || reading == Some(Reading::Blank) || may_be_template(value) && *value != true
    }

    /// Whether another entry for the field shows that `value` may be wrong, or only a part.
    fn is_disputed_by(&self, value: &Value, other: &Node, place: ObjectPlace) -> bool {
        let counts = match place {
            _ if self.is_filled_list(other) => true,
            ObjectPlace::Page => true,
            ObjectPlace::Section => self.is_blank(value),
            ObjectPlace::Top | ObjectPlace::Item => false,
        };
        let differs = |other: Value| other != *value && !self.is_default(&other) && !self.is_echo(&other);
        counts && self.read_nodes(&[other]).ok().flatten().is_some_and(differs)
    }

    fn is_filled_list(&self, node: &Node) -> bool {
        let takes_list = self.items().is_some() || !self.tags().is_empty();
        takes_list && matches!(node, Node::List(items) if !items.is_empty())
    }

    /// As `items` is by `items_page_2` or `items_continued`.
    fn is_continued_by(&self, key: &str, node: &Node) -> bool {
        let is_sequel = |ending: &str| ending.ends_with(char::is_numeric) || ending == "continued";
        self.is_filled_list(node) && fold_key(key).strip_prefix(&fold_key(&self.name)).is_some_and(is_sequel)
    }

    /// Refuses a list such as `{"warnings": ["too blurry"]}`. Objects show by their own keys what they are.
    pub(in crate::schema) fn check_list_key(&self, text: &str) -> Result<(), String> {
        let Ok(list) = find_list(text) else { return Ok(()) };
        let Some(key) = list.key else { return Ok(()) };
        let has_objects = self.items().is_some_and(|items| items.has_objects()) && !list.items.is_empty();
        let folded = fold_key(&key);
        let name = fold_key(&self.name);
        let is_alike = folded.contains(&name) || name.contains(&folded);
        if has_objects || is_alike || is_in(WRAPPER_KEYS, &folded) || is_in(LIST_KEYS, &folded) {
            return Ok(());
        }
        Err(format!("its list is under {}, and not under `{}`", quote(&key), self.name))
    }
}
