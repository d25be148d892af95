//! A list of any of some tags. Each tag is a cell of its own, which is read like a boolean.

use super::boolean::Boolean;
use super::{Kind, PUNCTUATION_TOKENS, plain_text};
use crate::schema::value::{find_listed, split_tags};
use crate::schema::{ABSENT, NO, YES};
use serde_json::{Value, json};
use std::collections::HashSet;

pub(super) struct Tags {
    names: Vec<String>,
    cell: Boolean,
}

impl Tags {
    pub fn new(names: &[String]) -> Self {
        Self { names: names.to_vec(), cell: Boolean::new() }
    }
}

impl Kind for Tags {
    fn describe(&self) -> String {
        format!("a list of any of {}", Value::from(self.names.clone()))
    }

    fn ask_by_name(&self, words: &str) -> String {
        format!("Which {words} apply to the image?")
    }

    fn instruction(&self) -> &'static str {
        " Answer yes or no."
    }

    fn to_property(&self) -> Value {
        json!({"type": "array", "items": {"type": "string", "enum": self.names}})
    }

    fn max_tokens(&self) -> usize {
        self.names.iter().map(|tag| tag.len() + PUNCTUATION_TOKENS).sum()
    }

    fn choices(&self) -> &[String] {
        self.cell.choices()
    }

    fn tags(&self) -> &[String] {
        &self.names
    }

    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        let given = match value {
            Value::Null => return Ok(vec![ABSENT.to_owned(); self.names.len()]),
            Value::Array(items) => items.iter().map(plain_text).collect(),
            _ => split_tags(&plain_text(value), &self.names),
        };
        let mut present = HashSet::new();
        for text in &given {
            let unknown = || format!("`{text:.80}` is none of the tags {}", Value::from(self.names.clone()));
            present.insert(find_listed(&self.names, text).ok_or_else(unknown)?);
        }
        Ok(self.names.iter().map(|tag| if present.contains(tag) { YES } else { NO }.to_owned()).collect())
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        let applying = self.names.iter().zip(labels).filter(|(_, label)| **label == YES);
        Some(applying.map(|(tag, _)| tag.as_str()).collect())
    }
}
