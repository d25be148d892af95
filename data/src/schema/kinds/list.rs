//! A list of values or of objects. It is one cell, whose label is the whole list as compact JSON.

use super::{ValueKind, plain_text};
use crate::schema::ItemSchema;
use crate::schema::read::{Context, Meanings};
use serde_json::{Value, json};
use std::borrow::Cow;

pub(super) struct List(pub ItemSchema);

impl ValueKind for List {
    fn describe(&self) -> String {
        self.0.describe()
    }

    fn ask_by_name(&self, words: &str) -> String {
        format!("What are the {words}?")
    }

    fn instruction(&self) -> Cow<'static, str> {
        format!("\nReply with JSON and nothing else ({}).{}", self.0.describe_request(), self.0.describe_keys()).into()
    }

    fn to_property(&self) -> Value {
        json!({"type": "array", "items": self.0.to_property()})
    }

    fn max_tokens(&self) -> usize {
        self.0.max_tokens()
    }

    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        Ok(vec![plain_text(value)])
    }

    fn read(&self, text: &str, _: &Context) -> Result<Meanings, Cow<'static, str>> {
        Ok(Meanings::only(self.0.write_label(&self.0.read_whole(text)?)))
    }

    fn is_label(&self, text: &str) -> bool {
        self.0.is_label(text)
    }

    fn key(&self, label: &str) -> String {
        let items = self.0.read_label(label);
        Value::from_iter(items.iter().map(|item| self.0.list_keys(item))).to_string()
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        serde_json::from_str(labels[0]).ok().filter(Value::is_array)
    }
}
