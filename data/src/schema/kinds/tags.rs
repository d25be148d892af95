//! A list of any of some tags. Each tag is a cell of its own, which is read like a boolean.

use super::boolean::Boolean;
use super::listed::{ListedNames, is_other_version};
use super::{PUNCTUATION_TOKENS, ValueKind, plain_text};
use crate::schema::read::{Context, Meanings, Reading, quote, read_placeholder};
use crate::schema::{ABSENT, NO, YES};
use serde_json::{Value, json};
use std::borrow::Cow;

/// What a person chooses if none of the tags applies.
pub const NO_TAGS: &str = "none of these";

pub(super) struct Tags {
    names: ListedNames,
    cell: Boolean,
}

impl Tags {
    pub fn new(names: &[String]) -> Self {
        Self { names: ListedNames::new(names.to_vec()), cell: Boolean::new() }
    }

    /// The tags in a cell such as `["a", "b"]`, `['a', 'b']` or `a; b`.
    fn split_text(&self, text: &str) -> Vec<String> {
        if self.names.find(text).is_some() {
            return vec![text.to_owned()];
        }
        if let Some(items) = quorum_core::list_text::items(text) {
            return items;
        }
        let parts = text.trim().trim_start_matches('[').trim_end_matches(']').split([',', ';', '|', '\n']);
        parts.map(|part| part.trim().trim_matches(['\'', '"']).to_owned()).collect()
    }
}

fn says_no_tags(text: &str) -> bool {
    text.eq_ignore_ascii_case(NO_TAGS) || matches!(read_placeholder(text, None), Some(Reading::Absent | Reading::Blank))
}

impl ValueKind for Tags {
    fn describe(&self) -> String {
        format!("a list of any of {}", Value::from(self.names.all.clone()))
    }

    fn ask_by_name(&self, words: &str) -> String {
        format!("Which {words} apply to the image?")
    }

    fn instruction(&self) -> Cow<'static, str> {
        " Answer yes or no.".into()
    }

    fn to_property(&self) -> Value {
        json!({"type": "array", "items": {"type": "string", "enum": self.names.all}})
    }

    fn max_tokens(&self) -> usize {
        self.names.all.iter().map(|tag| tag.len() + PUNCTUATION_TOKENS).sum()
    }

    fn lists(&self, text: &str) -> bool {
        self.names.find(text).is_some()
    }

    fn choices(&self) -> &[String] {
        self.cell.choices()
    }

    fn tags(&self) -> &[String] {
        &self.names.all
    }

    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        let given = match value {
            Value::Null => return Ok(vec![ABSENT.to_owned(); self.names.all.len()]),
            Value::Array(items) => items.iter().map(plain_text).collect(),
            _ => self.split_text(&plain_text(value)),
        };
        let mut labels = vec![NO.to_owned(); self.names.all.len()];
        for text in &given {
            match self.names.find(text).filter(|at| !is_other_version(text, &self.names.all[*at])) {
                Some(at) => labels[at] = YES.to_owned(),
                None if says_no_tags(text) => {}
                None => {
                    let tags = Value::from(self.names.all.clone()).to_string();
                    return Err(format!("{} is none of the tags {tags:.200}", quote(text)));
                }
            }
        }
        Ok(labels)
    }

    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>> {
        self.cell.read(text, context)
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        let applying = self.names.all.iter().zip(labels).filter(|(_, label)| **label == YES);
        Some(applying.map(|(tag, _)| tag.as_str()).collect())
    }
}
