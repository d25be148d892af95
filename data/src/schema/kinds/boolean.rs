//! A boolean. Its label is `yes` or `no`.

use super::Kind;
use crate::schema::{ColumnType, NO, YES};
use serde_json::{Value, json};

pub(super) struct Boolean {
    labels: [String; 2],
}

impl Boolean {
    pub fn new() -> Self {
        Self { labels: [YES, NO].map(str::to_owned) }
    }
}

impl Kind for Boolean {
    fn describe(&self) -> String {
        "true or false".to_owned()
    }

    fn ask_by_name(&self, words: &str) -> String {
        format!("Is this true of the image: {words}?")
    }

    fn instruction(&self) -> &'static str {
        "\nAnswer yes or no."
    }

    fn to_property(&self) -> Value {
        json!({"type": "boolean"})
    }

    fn column_type(&self) -> ColumnType {
        ColumnType::Truth
    }

    fn choices(&self) -> &[String] {
        &self.labels
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        match labels[0] {
            YES => Some(true.into()),
            NO => Some(false.into()),
            _ => None,
        }
    }
}
