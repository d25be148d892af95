//! Finds a field's kind, question and limits in the variants of its schema.

use super::Unused;
use super::variants::{DEFINITIONS_DESCRIPTION, Expander, Variant};
use crate::prompt::IMAGE_PLACEHOLDER;
use crate::schema::kinds::{Behaviour, plain_text};
use crate::schema::limits::{Limited, ValueLimits};
use crate::schema::read::locale::Locale;
use crate::schema::{ABSENT, ColumnType, FieldKind, SchemaField};
use quorum_core::rules::DataRules;
use serde_json::Value;
use std::collections::HashSet;
use std::sync::Arc;

/// Each request to an endpoint lists them all, and a local model scores each.
const MOST_VALUES: usize = 10_000;
/// Of a description, and of a listed value. Each cell of the data has a copy.
const LONGEST_TEXT: usize = 10_000;
const FLATTEN: &str = "only flat schemas are read, so give each of its parts a field of its own";
/// The keywords that decide a field's kind and question. Tags are unique in any case.
const FOLLOWED: [&str; 5] = ["description", "enum", "const", "items", "uniqueItems"];

pub(super) struct FieldReader<'a> {
    pub expander: Expander<'a>,
    pub rules: DataRules,
    pub locale: Option<Arc<Locale>>,
    pub unused: Unused,
}

/// A field's variants as one.
struct Merged<'a> {
    variant: Variant<'a>,
    /// Those of `enum` and `const`, without null; `None` if it lists no values.
    values: Option<Vec<&'a Value>>,
    is_nullable: bool,
    /// Whether an alternative to a number was left out that has values or bounds of its own.
    has_lost_alternative: bool,
}

impl<'a> FieldReader<'a> {
    pub fn read(&mut self, name: &str, schemas: &[&'a Value], is_optional: bool) -> Result<SchemaField, String> {
        if name.trim().is_empty() || name.contains(char::is_control) {
            return Err("needs a name of printable characters".into());
        }
        let merged = self.merge(schemas)?;
        let kind = self.read_kind(name, &merged)?;
        let behaviour = Behaviour::new(&kind);
        let description = merged.variant.get("description").and_then(Value::as_str).map(str::trim);
        let question = match description.filter(|text| !text.is_empty()) {
            Some(description) => description.to_owned(),
            None => behaviour.ask_by_name(&name.replace('_', " ")),
        };
        if question.contains(IMAGE_PLACEHOLDER) {
            return Err(format!("has {IMAGE_PLACEHOLDER} in its description; remove it"));
        }
        if self.rules.whole_values && name.len().max(question.len()) > LONGEST_TEXT {
            return Err(format!("has a name or description of more than {LONGEST_TEXT} bytes; shorten it"));
        }
        let mut field = SchemaField {
            name: name.to_owned(),
            question,
            kind,
            is_nullable: merged.is_nullable || is_optional,
            is_optional,
            behaviour,
            limits: ValueLimits::default(),
            locale: self.locale.clone(),
            reads_whole_values: self.rules.whole_values,
        };
        if self.rules.whole_values {
            self.read_limits(&mut field, &merged.variant);
            if merged.has_lost_alternative {
                self.note_unused("anyOf".to_owned(), &format!("{name} (read as a number)"));
            }
            if description.is_none() && merged.variant.get(DEFINITIONS_DESCRIPTION).is_some() {
                self.note_unused(DEFINITIONS_DESCRIPTION.to_owned(), &format!("{name} (give the field its own)"));
            }
        }
        Ok(field)
    }

    fn merge(&mut self, schemas: &[&'a Value]) -> Result<Merged<'a>, String> {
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
        }
        let mut values = None;
        if variants.iter().all(lists_values) {
            let mut all = Vec::new();
            for variant in &variants {
                all.extend(list_values(variant, self.rules));
                if all.len() > MOST_VALUES && (self.rules.whole_values || variants.len() > 1) {
                    return Err(format!("lists more than {MOST_VALUES} values; give fewer, or make it a string"));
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

    fn read_kind(&mut self, name: &str, merged: &Merged<'a>) -> Result<FieldKind, String> {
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
            Some("string") if format == Some("date-time") && self.rules.whole_values => Ok(FieldKind::DateTime),
            Some("string") => Ok(FieldKind::Text),
            Some("number") => Ok(FieldKind::Number),
            Some("integer") => Ok(FieldKind::Integer),
            Some("boolean") => Ok(FieldKind::Boolean),
            Some("array") => self.read_tags(name, variant),
            Some("object") => Err(format!("is a nested object; {FLATTEN}")),
            _ if variant.get("properties").is_some() => Err(format!("is a nested object; {FLATTEN}")),
            _ => Err("needs one of the types string, number, integer, boolean or array, or an `enum`".into()),
        }
    }

    fn read_tags(&mut self, name: &str, list: &Variant<'a>) -> Result<FieldKind, String> {
        let items = self.merge(&Vec::from_iter(list.get("items")))?;
        if items.variant.get("properties").is_some() || items.variant.has_type("object") {
            return Err(format!("is a list of objects; {FLATTEN}"));
        }
        let listed = items.values.ok_or("is a list without an `enum` of its items; list the possible tags")?;
        for (keyword, _) in items.variant.list_other_keywords(&["enum", "const"]) {
            self.note_unused(format!("items.{keyword}"), name);
        }
        let values = self.check_values(&listed, 1)?;
        let tags: Option<Vec<String>> = values.iter().map(|tag| tag.as_str().map(str::to_owned)).collect();
        tags.map(FieldKind::Tags).ok_or_else(|| "has tags that are not strings; write them as strings".into())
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
            if self.rules.whole_values && name.len() > LONGEST_TEXT {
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
            _ if !field.tags().is_empty() => Limited::Lists,
            ColumnType::Real | ColumnType::Whole => Limited::Numbers,
            ColumnType::Text | ColumnType::Truth => Limited::Strings,
        };
        for (keyword, bound) in variant.list_other_keywords(&FOLLOWED) {
            let is_followed = match keyword {
                "format" => field.has_formats() && values == Limited::Strings || bound == "enum",
                // Zod's pattern for a time demands a time zone, which few images show.
                "pattern" if field.kind == FieldKind::DateTime => false,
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

    fn note_unused(&mut self, keyword: String, field: &str) {
        self.unused.entry(keyword).or_default().push(field.to_owned());
    }
}

fn lists_values(variant: &Variant) -> bool {
    variant.get("const").or(variant.get("enum")).is_some()
}

fn list_values<'a>(variant: &Variant<'a>, rules: DataRules) -> Vec<&'a Value> {
    if let Some(only) = variant.get("const") {
        return vec![only];
    }
    let mut values = Vec::from_iter(variant.get("enum").and_then(Value::as_array).into_iter().flatten());
    let mut lists = Vec::from_iter(variant.get_all("enum").filter_map(Value::as_array));
    lists.pop();
    // With `allOf`, a value must be in the lists of all parts.
    for list in lists.into_iter().filter(|_| rules.whole_values) {
        let allowed: HashSet<String> = list.iter().map(Value::to_string).collect();
        values.retain(|value| allowed.contains(&value.to_string()));
    }
    values
}
