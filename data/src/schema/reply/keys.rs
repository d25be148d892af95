//! Matches the keys of an object, and of the objects in it, with the fields of a schema. Pure.

use super::Entries;
use super::json::Node;
use crate::schema::shape::{Content, Member};
use crate::schema::{FieldKind, Schema, SchemaField};
use serde_json::Value;

pub(in crate::schema) struct MatchedKeys<'a> {
    pub by_field: Entries<'a>,
    /// The dotted names of the other keys that have a value.
    pub strays: Vec<String>,
    /// The values of those that are inside the schema's own objects.
    inner_strays: Vec<&'a Node>,
}

/// A key may be in another style than the field's name, as `shopName` and `Shop Name` are.
pub(crate) fn fold_key(key: &str) -> String {
    key.to_lowercase().replace([' ', '_', '-', '.'], "")
}

/// The index of the name that is the key, or else of the only one like it.
fn find_name<'a>(mut names: impl Iterator<Item = &'a String> + Clone, key: &str) -> Option<usize> {
    let mut alike = names.clone().enumerate().filter(|(_, name)| fold_key(name) == fold_key(key)).map(|(at, _)| at);
    names.position(|name| name == key).or_else(|| alike.next().filter(|_| alike.next().is_none()))
}

fn find_member<'a>(members: &'a [Member], key: &str) -> Option<&'a Member> {
    members.get(find_name(members.iter().map(|member| &member.key), key)?)
}

impl Schema {
    /// Decodes the texts that stand where the objects among `members` belong, as tool calls often have them.
    pub(in crate::schema) fn decode_objects(&self, members: &[Member], node: &mut Node) {
        let Node::Object(entries) = node else { return };
        for (key, inner) in entries {
            match find_member(members, key).map(|member| &member.content) {
                Some(Content::Object { members, .. }) => {
                    inner.decode_object();
                    self.decode_objects(members, inner);
                }
                Some(Content::Field(_)) => {}
                None => self.decode_objects(members, inner),
            }
        }
    }

    pub(in crate::schema) fn match_members<'a>(&self, entries: &'a [(String, Node)]) -> MatchedKeys<'a> {
        let mut matched =
            MatchedKeys { by_field: vec![Vec::new(); self.fields.len()], strays: Vec::new(), inner_strays: Vec::new() };
        self.match_below("", &self.members, entries, &mut matched);
        matched
    }

    fn match_below<'a>(
        &self,
        prefix: &str,
        members: &[Member],
        entries: &'a [(String, Node)],
        matched: &mut MatchedKeys<'a>,
    ) {
        for (key, node) in entries {
            let Some(member) = find_member(members, key) else {
                // A model may write `vendor_name` for the `name` of `vendor`.
                self.add_entry(format!("{prefix}{key}"), node, matched);
                if !prefix.is_empty() {
                    matched.inner_strays.push(node);
                }
                continue;
            };
            let node = match (&member.content, node) {
                (Content::Object { members, .. }, Node::Object(inner)) => {
                    self.match_below(&format!("{prefix}{}.", member.key), members, inner, matched);
                    continue;
                }
                (Content::Field(_), _) | (_, Node::Null) => node,
                _ => &Node::Misplaced,
            };
            for field in member.list_fields() {
                self.add_entry(field.name.clone(), node, matched);
            }
        }
    }

    fn add_entry<'a>(&self, name: String, node: &'a Node, matched: &mut MatchedKeys<'a>) {
        match find_name(self.fields.iter().map(|field| &field.name), &name) {
            Some(at) => matched.by_field[at].push(node),
            None if *node == Node::Null => {}
            None => matched.strays.push(name),
        }
    }

    /// Whether an object fits the items of one of its lists at least as well as it fits the whole schema.
    pub(super) fn may_be_item(&self, node: &Node) -> bool {
        let Node::Object(entries) = node else { return false };
        let count = |schema: &Schema| super::count_given(&schema.match_members(entries).by_field);
        self.fields.iter().filter_map(|field| field.items()).any(|items| count(&items.schema) >= count(self).max(1))
    }

    pub(super) fn has_member(&self, key: &str) -> bool {
        find_member(&self.members, key).is_some()
    }

    /// Whether a key is that of one of its own objects or lists.
    pub(super) fn has_parts_under(&self, key: &str) -> bool {
        find_member(&self.members, key).is_some_and(Member::has_parts)
    }

    /// Whether any key that is no other field's has the name of this one in it.
    pub(super) fn has_key_like(&self, node: &Node, field: &SchemaField) -> bool {
        let entries = match node {
            Node::Object(entries) => entries,
            Node::List(items) => return items.iter().any(|item| self.has_key_like(item, field)),
            _ => return false,
        };
        let name = fold_key(&field.path[field.path.len() - 1]);
        let matched = self.match_members(entries);
        let mut given = self.fields.iter().zip(&matched.by_field);
        let is_given = given.any(|(other, nodes)| other.name == field.name && !nodes.is_empty());
        if is_given || matched.inner_strays.iter().any(|inner| self.has_key_like(inner, field)) {
            return true;
        }
        let mut others = entries.iter().filter(|(key, _)| !self.has_parts_under(key));
        matched.strays.iter().any(|key| fold_key(key).contains(&name))
            || others.any(|(key, inner)| fold_key(key) == fold_key(&field.name) || self.has_key_like(inner, field))
    }
}

impl SchemaField {
    /// The value of its entries in one object, if it has any. A list stays a text, so that no digit of it is lost.
    pub(in crate::schema) fn read_nodes(&self, nodes: &[&Node]) -> Result<Option<Value>, String> {
        let Some((first, others)) = nodes.split_first() else { return Ok(None) };
        if others.iter().any(|other| other != first) {
            return Err(format!("it gives `{}` twice", self.name));
        }
        let lists_strings = matches!(&self.kind, FieldKind::Enumeration(values) if values.iter().all(Value::is_string));
        match first {
            Node::Misplaced => Err(format!("it has no object around `{}`", self.name)),
            Node::UnclearList(_) => Err(format!("it is unclear where the items of its `{}` end", self.name)),
            Node::List(_) if self.items().is_some() => Ok(Some(first.to_json_text().into())),
            _ if first.has_infinity() => Err(format!("its `{}` is Infinity", self.name)),
            Node::Number(digits) if lists_strings => Ok(Some(digits.as_str().into())),
            _ => Ok(Some(first.to_value(self.is_free_text()))),
        }
    }
}
