//! Reads the objects and lists of a schema, and limits their depth and size.

use super::field::{FieldReader, Merged, find_description};
use super::variants::Variant;
use super::{MAX_FIELDS, OBJECT_KEYWORDS, list_properties, list_required};
use crate::schema::list::VALUE_COLUMN;
use crate::schema::shape::{Content, Member};
use crate::schema::{ItemSchema, MAX_ITEMS, Schema};
use serde_json::Value;
use std::collections::HashSet;
use std::sync::Arc;

/// Of objects and lists. The whole object is the first, and a list and its items are one.
const MAX_LEVELS: usize = 5;
const MAX_LISTS: usize = 16;

/// Where a field or an object is in its schema.
#[derive(Clone, Default)]
pub(super) struct Place {
    /// The keys that lead to it from the whole object, or from an item.
    pub path: Vec<String>,
    /// The names and descriptions of the objects around it, which begin its question.
    pub context: String,
    /// Whether it or an object around it may be left out.
    pub is_optional: bool,
    /// Whether an object around it may be null.
    pub is_in_nullable: bool,
    pub is_in_list: bool,
    level: usize,
}

fn is_object(variant: &Variant) -> bool {
    variant.has_type("object") || variant.type_name.is_none() && variant.get("properties").is_some()
}

/// Pydantic gives a title to each model, and to each field that refers to no other model.
fn is_from_pydantic(object: &Variant) -> bool {
    let is_marked = |field: &Value| ["title", "$ref", "allOf", "anyOf"].iter().any(|key| field.get(key).is_some());
    let mut fields = object.get_all("properties").filter_map(Value::as_object).flat_map(|fields| fields.values());
    object.get("title").is_some() && fields.all(is_marked)
}

/// A cell is known by its question. So fields that share a description, such as "As YYYY-MM-DD", put their names first.
fn name_twins(members: &mut [Member]) {
    let fields = members.iter().filter(|member| matches!(member.content, Content::Field(_)));
    let questions = Vec::from_iter(fields.map(|member| member.question.clone()));
    for Member { key, question, content } in members {
        if let Content::Field(field) = content
            && questions.iter().filter(|other| *other == question).count() > 1
        {
            Arc::make_mut(field).question.insert_str(0, &format!("{}: ", key.replace('_', " ")));
        }
    }
}

impl<'a> FieldReader<'a> {
    pub fn read_members(&mut self, object: &Variant<'a>, outer: &Place) -> Result<Vec<Member>, String> {
        let properties = list_properties(object)?;
        let mut required = list_required(object);
        if required.is_none() && !outer.is_in_list {
            required = self.infer_required(object, outer);
        }
        let mut members = Vec::new();
        let mut fields = 0;
        for (key, schemas) in &properties {
            let mut place = Place { level: outer.level + 1, ..outer.clone() };
            place.path.push((*key).to_owned());
            place.is_optional |= required.as_ref().is_some_and(|required| !required.contains(key));
            let member = self.merge(schemas).and_then(|merged| self.read_member(key, &merged, place));
            let member = member.map_err(|why| format!("the field `{key:.80}` {why}"))?;
            fields += member.list_fields().len();
            if fields > MAX_FIELDS {
                return Err(format!("it has more than {MAX_FIELDS} fields with those of its objects; give fewer"));
            }
            members.push(member);
        }
        if let Some(name) = required.iter().flatten().find(|name| properties.iter().all(|(own, _)| own != *name)) {
            self.notes.push(format!("warning: the schema requires `{name:.80}`, but has no such field"));
        }
        name_twins(&mut members);
        Ok(members)
    }

    /// Zod and Pydantic leave `required` out if no field is required. A person who leaves it out means that all are,
    /// which gives `None`.
    fn infer_required(&mut self, object: &Variant, place: &Place) -> Option<Vec<&'a str>> {
        if !object.has_type("object") {
            return None;
        }
        let signs_of_zod = [self.expander.names_draft(), object.get("additionalProperties").is_some()];
        if signs_of_zod == [true; 2] || is_from_pydantic(object) {
            return Some(Vec::new());
        }
        // Some of Zod's options leave only one sign, which a person may write too.
        if signs_of_zod.contains(&true) && !place.is_optional && !place.is_in_nullable {
            let name =
                if place.path.is_empty() { "the schema".to_owned() } else { format!("`{:.80}`", place.path.join(".")) };
            self.notes.push(format!(
                "{name} has no list `required`, so models must fill each field that does not allow null; if all may \
                 be absent, add \"required\": []"
            ));
        }
        None
    }

    fn read_member(&mut self, key: &str, merged: &Merged<'a>, mut place: Place) -> Result<Member, String> {
        if key.trim().is_empty() || key.contains(char::is_control) {
            return Err("needs a name of printable characters".into());
        }
        if place.level > MAX_LEVELS {
            return Err(format!("is more than {MAX_LEVELS} levels deep; flatten the schema, and remove any recursion"));
        }
        if merged.values.is_some() || !is_object(&merged.variant) {
            let mut field = self.read(key, merged, &place)?;
            let question = field.question.clone();
            field.question.insert_str(0, &place.context);
            return Ok(Member { key: key.to_owned(), question, content: Content::Field(Arc::new(field)) });
        }

        let description = find_description(&merged.variant);
        let remark = description.map(|text| format!(" ({text})")).unwrap_or_default();
        place.context += &format!("{}{remark}: ", key.replace('_', " "));
        place.is_in_nullable |= merged.is_nullable;
        let members = self.read_inner_object(&merged.variant, &place, key)?;
        let content = Content::Object { members, is_nullable: place.is_in_nullable || place.is_optional };
        Ok(Member { key: key.to_owned(), question: description.unwrap_or_default().to_owned(), content })
    }

    fn read_inner_object(&mut self, object: &Variant<'a>, place: &Place, name: &str) -> Result<Vec<Member>, String> {
        if object.get("properties").is_none() {
            return Err(
                "has an object without `properties`; name its keys, or make it a list of keys and values".into()
            );
        }
        for (keyword, _) in object.list_other_keywords(&[&OBJECT_KEYWORDS[..], &["description"]].concat()) {
            self.note_unused(keyword.to_owned(), name);
        }
        self.read_members(object, place).map_err(|why| format!("cannot be read: {why}"))
    }

    pub fn read_items(&mut self, list: &Variant<'a>, items: &Merged<'a>, outer: &Place) -> Result<ItemSchema, String> {
        self.lists += 1;
        if self.lists > MAX_LISTS {
            return Err(format!("is one list too many; give at most {MAX_LISTS} lists"));
        }
        // A row of a printed table may have a gap in any column, whatever the schema requires.
        let place = Place { is_in_list: true, level: outer.level, ..Place::default() };
        let has_objects = is_object(&items.variant);
        let members = if has_objects {
            self.read_inner_object(&items.variant, &place, &outer.path.join("."))?
        } else {
            let place = Place { path: vec![VALUE_COLUMN.to_owned()], level: outer.level + 1, ..place };
            vec![self.read_member(VALUE_COLUMN, items, place).map_err(|why| format!("is a list whose `items` {why}"))?]
        };

        let schema = Schema::new(members, Vec::new());
        let mut names = HashSet::new();
        if let Some(twin) = schema.fields.iter().find(|field| !names.insert(field.name.to_lowercase())) {
            return Err(format!("has two keys like `{:.80}`, which a table cannot tell apart; rename one", twin.name));
        }
        let stated = list.get("maxItems").and_then(Value::as_u64).unwrap_or(u64::MAX);
        let has_plain_values = !has_objects && !schema.has_lists();
        let has_gaps = has_plain_values && items.is_nullable;
        Ok(ItemSchema { schema, has_objects, has_gaps, most_items: stated.min(MAX_ITEMS as u64) as usize })
    }
}
