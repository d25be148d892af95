//! One of the strings or numbers of an `enum`. Its label is that value as text.

use super::{Kind, plain_text};
use crate::schema::{ABSENT, ColumnType};
use serde_json::{Value, json};

pub(super) struct Listed {
    values: Vec<Value>,
    names: Vec<String>,
}

impl Listed {
    pub fn new(values: &[Value]) -> Self {
        Self { values: values.to_vec(), names: values.iter().map(plain_text).collect() }
    }
}

impl Kind for Listed {
    fn describe(&self) -> String {
        format!("one of {}", Value::from(self.values.clone()))
    }

    fn instruction(&self) -> &'static str {
        ""
    }

    fn to_property(&self) -> Value {
        let type_name = match self.column_type() {
            ColumnType::Whole => "integer",
            ColumnType::Real => "number",
            _ => "string",
        };
        json!({"type": type_name, "enum": self.values})
    }

    fn column_type(&self) -> ColumnType {
        if self.values.iter().all(Value::is_i64) {
            ColumnType::Whole
        } else if self.values.iter().all(Value::is_number) {
            ColumnType::Real
        } else {
            ColumnType::Text
        }
    }

    fn max_tokens(&self) -> usize {
        self.values.iter().map(|value| value.to_string().len()).fold(ABSENT.len(), usize::max)
    }

    fn choices(&self) -> &[String] {
        &self.names
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        let at = self.names.iter().position(|name| name == labels[0])?;
        Some(self.values[at].clone())
    }
}
