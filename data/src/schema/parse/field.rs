//! Finds a field's kind, question and limits in the variants of its schema.

use super::Unused;
use super::nested::Place;
use super::variants::{DEFINITIONS_DESCRIPTION, Expander, Variant};
use crate::prompt::IMAGE_PLACEHOLDER;
use crate::schema::kinds::{Behaviour, plain_text};
use crate::schema::limits::{Limited, ValueLimits};
use crate::schema::read::locale::Locale;
use crate::schema::{ABSENT, ColumnType, FieldKind, SchemaField};
use serde_json::Value;
use std::collections::HashSet;
use std::sync::Arc;

/// Each request to an endpoint lists them all, and a local model scores each.
const MAX_VALUES: usize = 10_000;
/// Of a description, and of a listed value. Each cell of the data has a copy.
const LONGEST_TEXT: usize = 10_000;
/// The keywords that decide a field's kind and question. Tags are unique in any case.
const FOLLOWED: [&str; 5] = ["description", "enum", "const", "items", "uniqueItems"];

pub(super) struct FieldReader<'a> {
    pub expander: Expander<'a>,
    pub locale: Option<Arc<Locale>>,
    pub unused: Unused,
    pub notes: Vec<String>,
    /// The number of lists so far.
    pub lists: usize,
}

/// A field's variants as one.
pub(super) struct Merged<'a> {
    pub variant: Variant<'a>,
    /// Those of `enum` and `const`, without null; `None` if it lists no values.
    pub values: Option<Vec<&'a Value>>,
    pub is_nullable: bool,
    /// Whether an alternative to a number was left out that has values or bounds of its own, or is any text.
    has_lost_alternative: bool,
}

impl<'a> FieldReader<'a> {
    pub fn new(expander: Expander<'a>, locale: Option<Arc<Locale>>) -> Self {
        let unused = Unused::new();
        Self { expander, locale, unused, notes: Vec::new(), lists: 0 }
    }

    /// Its question does not yet name the objects around it.
    pub fn read(&mut self, key: &str, merged: &Merged<'a>, place: &Place) -> Result<SchemaField, String> {
        let name = place.path.join(".");
        let kind = self.read_kind(merged, place)?;
        let behaviour = Behaviour::new(&kind);
        let description = find_description(&merged.variant);
        let mut question = match description {
            Some(description) => description.to_owned(),
            None => behaviour.ask_by_name(&key.replace('_', " ")),
        };
        if let FieldKind::List(_) = kind
            && let Some(of_item) = find_description(&self.merge_items(&merged.variant)?.variant)
        {
            question += &format!(" Each item: {of_item}");
        }
        if question.contains(IMAGE_PLACEHOLDER) || place.context.contains(IMAGE_PLACEHOLDER) {
            return Err(format!("has {IMAGE_PLACEHOLDER} in its description; remove it"));
        }
        if name.len().max(place.context.len() + question.len()) > LONGEST_TEXT {
            return Err(format!("has a name or description of more than {LONGEST_TEXT} bytes; shorten it"));
        }
        let mut field = SchemaField {
            name: name.clone(),
            path: place.path.clone(),
            question,
            kind,
            is_nullable: merged.is_nullable || place.is_optional || place.is_in_nullable || place.is_in_list,
            is_optional: place.is_optional,
            behaviour,
            limits: ValueLimits::default(),
            locale: self.locale.clone(),
        };
        self.read_limits(&mut field, &merged.variant);
        if merged.has_lost_alternative {
            self.note_unused("anyOf".to_owned(), &format!("{name} (read as a number)"));
        }
        if description.is_none() && merged.variant.get(DEFINITIONS_DESCRIPTION).is_some() {
            self.note_unused(DEFINITIONS_DESCRIPTION.to_owned(), &format!("{name} (give the field its own)"));
        }
        Ok(field)
    }

    fn merge_items(&mut self, list: &Variant<'a>) -> Result<Merged<'a>, String> {
        if list.get("prefixItems").is_some() && list.get("items").is_none() {
            return Err("is a tuple; make it an object, with a name for each of its values".into());
        }
        self.merge(&Vec::from_iter(list.get("items"))).map_err(|why| format!("is a list whose `items` {why}"))
    }

    pub fn merge(&mut self, schemas: &[&'a Value]) -> Result<Merged<'a>, String> {
        let mut variants = self.expander.expand_all(schemas)?;
        let is_null = |variant: &Variant| variant.has_type("null") || variant.get("const") == Some(&Value::Null);
        let allows_null = |variant: &Variant| is_null(variant) || variant.get("nullable") == Some(&Value::Bool(true));
        let mut is_nullable = variants.iter().any(allows_null);
        variants.retain(|variant| !is_null(variant));
        let mut has_lost_alternative = false;
        // Pydantic writes a Decimal as a number or a string, and `int | float` is a number too.
        if variants.iter().any(|variant| variant.has_type("number") && !lists_values(variant)) {
            let lost = Vec::from_iter(
                variants.extract_if(.., |variant| variant.has_type("string") || variant.has_type("integer")),
            );
            let is_kept = |keyword: &(&str, &Value)| variants.iter().any(|kept| kept.keywords.contains(keyword));
            let mut keywords = lost.iter().flat_map(|variant| variant.list_other_keywords(&["pattern"]));
            has_lost_alternative = keywords.any(|keyword| !is_kept(&keyword));
            // Without a pattern, a Decimal cannot be told from `float | str`.
            let is_any_text = |variant: &Variant| variant.has_type("string") && variant.get("pattern").is_none();
            has_lost_alternative |= lost.iter().any(is_any_text);
        }
        let mut values = None;
        if variants.iter().all(lists_values) {
            let mut all = Vec::new();
            for variant in &variants {
                all.extend(list_values(variant));
                if all.len() > MAX_VALUES {
                    return Err(format!("lists more than {MAX_VALUES} values; give fewer, or make it a string"));
                }
            }
            is_nullable |= all.iter().any(|value| value.is_null());
            all.retain(|value| !value.is_null());
            values = Some(all);
        } else if variants.iter().any(|variant| *variant != variants[0]) {
            return Err("has several types; give it one, with or without null".into());
        }
        let Some((first, others)) = variants.split_first() else {
            return Err("can only be null, so there is nothing to ask; remove it".into());
        };
        // In a union of literals, each one's own description is not the field's.
        let mut variant = first.clone();
        let is_shared =
            |own: &Value, other: &Variant| other.keywords.iter().any(|(_, value)| std::ptr::eq(*value, own));
        if values.is_some() {
            variant.keywords.retain(|(_, value)| others.iter().all(|other| is_shared(value, other)));
        }
        Ok(Merged { variant, values, is_nullable, has_lost_alternative })
    }

    fn read_kind(&mut self, merged: &Merged<'a>, place: &Place) -> Result<FieldKind, String> {
        let variant = &merged.variant;
        if let Some(values) = &merged.values {
            return match values[..] {
                [_] if variant.get("const").is_some() => {
                    Err("has only one value, so there is nothing to ask; remove it".into())
                }
                [_, ..] if values.iter().all(|value| value.is_boolean()) => Ok(FieldKind::Boolean),
                _ => self.check_values(values, 2).map(FieldKind::Enumeration),
            };
        }
        let format = variant.get("format").and_then(Value::as_str);
        match variant.type_name.as_deref() {
            Some("string") if format == Some("date") => Ok(FieldKind::Date),
            Some("string") if format == Some("date-time") => Ok(FieldKind::DateTime),
            Some("string") if format == Some("time") => Ok(FieldKind::Time),
            Some("string") => Ok(FieldKind::Text),
            Some("number") => Ok(FieldKind::Number),
            Some("integer") => Ok(FieldKind::Integer),
            Some("boolean") => Ok(FieldKind::Boolean),
            Some("array") => self.read_list(variant, place),
            _ => Err("needs one of the types string, number, integer, boolean, object or array, or an `enum`".into()),
        }
    }

    /// Listed strings are tags, except inside an item, which has one cell for each field.
    fn read_list(&mut self, list: &Variant<'a>, place: &Place) -> Result<FieldKind, String> {
        let name = place.path.join(".");
        let items = self.merge_items(list)?;
        let are_tags = |listed: &&Vec<&Value>| !place.is_in_list && listed.iter().all(|value| value.is_string());
        let Some(listed) = items.values.as_ref().filter(are_tags) else {
            if list.get("uniqueItems") == Some(&Value::Bool(true)) {
                self.note_unused("uniqueItems".to_owned(), &name);
            }
            return self.read_items(list, &items, place).map(FieldKind::List);
        };
        for (keyword, _) in items.variant.list_other_keywords(&["enum", "const"]) {
            self.note_unused(format!("items.{keyword}"), &name);
        }
        Ok(FieldKind::Tags(self.check_values(listed, 1)?.iter().map(plain_text).collect()))
    }

    fn check_values(&self, values: &[&Value], fewest: usize) -> Result<Vec<Value>, String> {
        if values.len() < fewest {
            return Err(format!("needs an `enum` of {fewest} or more values"));
        }
        if !values.iter().all(|value| value.is_string()) && !values.iter().all(|value| value.is_number()) {
            return Err("has an `enum` of mixed types; give only strings or only numbers".into());
        }
        let mut seen = HashSet::from([ABSENT.to_owned(), String::new()]);
        for name in values.iter().map(|value| plain_text(value)) {
            if name.len() > LONGEST_TEXT {
                return Err(format!("has a value of more than {LONGEST_TEXT} bytes; shorten it"));
            }
            if !seen.insert(name.trim().to_lowercase()) {
                return Err(format!(
                    "has the value `{name:.80}`, which is blank, null or there twice; remove or rename it"
                ));
            }
        }
        Ok(values.iter().copied().cloned().collect())
    }

    /// Gives the field its limits, and notes its other keywords.
    fn read_limits(&mut self, field: &mut SchemaField, variant: &Variant) {
        let values = match field.column_type() {
            _ if !field.tags().is_empty() || field.items().is_some() => Limited::Lists,
            ColumnType::Real | ColumnType::Whole => Limited::Numbers,
            ColumnType::Text | ColumnType::Truth => Limited::Strings,
        };
        for (keyword, bound) in variant.list_other_keywords(&FOLLOWED) {
            let is_followed = match keyword {
                "format" if field.kind == FieldKind::Time => true,
                "format" => field.has_formats() && values == Limited::Strings || bound == "enum",
                // Zod's pattern for a time demands a time zone, which few images show.
                "pattern" if matches!(field.kind, FieldKind::DateTime | FieldKind::Time) => false,
                // In draft 4 and OpenAPI 3.0, these are flags on the other bounds.
                "exclusiveMinimum" | "exclusiveMaximum" if bound.is_boolean() => {
                    let plain = variant.get(&keyword["exclusive".len()..].to_lowercase());
                    bound == false || plain.is_some_and(|plain| field.limits.add(keyword, plain, values))
                }
                _ => field.limits.add(keyword, bound, values),
            };
            if !is_followed && keyword == "format" && field.is_free_text() {
                self.note_unused(format!("format: {}", plain_text(bound)), &format!("{} (read as text)", field.name));
            } else if !is_followed {
                self.note_unused(keyword.to_owned(), &field.name);
            } else if values == Limited::Lists {
                self.note_unused(keyword.to_owned(), &format!("{} (only each voter's list is checked)", field.name));
            }
        }
    }

    pub fn note_unused(&mut self, keyword: String, field: &str) {
        self.unused.entry(keyword).or_default().push(field.to_owned());
    }
}

pub(super) fn find_description<'a>(variant: &Variant<'a>) -> Option<&'a str> {
    variant.get("description")?.as_str().map(str::trim).filter(|text| !text.is_empty())
}

fn lists_values(variant: &Variant) -> bool {
    variant.get("const").or(variant.get("enum")).is_some()
}

fn list_values<'a>(variant: &Variant<'a>) -> Vec<&'a Value> {
    if let Some(only) = variant.get("const") {
        return vec![only];
    }
    let mut values = Vec::from_iter(variant.get("enum").and_then(Value::as_array).into_iter().flatten());
    let mut lists = Vec::from_iter(variant.get_all("enum").filter_map(Value::as_array));
    lists.pop();
    // With `allOf`, a value must be in the lists of all parts.
    for list in lists.into_iter() {
        let allowed: HashSet<String> = list.iter().map(Value::to_string).collect();
        values.retain(|value| allowed.contains(&value.to_string()));
    }
    values
}
