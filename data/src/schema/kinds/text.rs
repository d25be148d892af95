//! A text. Its label is a spelling that somebody gave.

use super::{Kind, TEXT_TOKENS};
use crate::schema::text_key;
use serde_json::{Value, json};

pub(super) struct Text;

impl Kind for Text {
    fn describe(&self) -> String {
        "text".to_owned()
    }

    fn to_property(&self) -> Value {
        json!({"type": "string"})
    }

    fn max_tokens(&self) -> usize {
        TEXT_TOKENS
    }

    fn is_free_text(&self) -> bool {
        true
    }

    fn key(&self, label: &str) -> String {
        text_key(label)
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        Some(labels[0].into())
    }
}
