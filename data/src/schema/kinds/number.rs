//! A number or a whole number. Its label has a decimal point, and no marks between its thousands.

use super::{Kind, split_scalar};
use crate::schema::ColumnType;
use crate::schema::number::disambiguate;
use serde_json::{Value, json};

pub(super) struct Amount {
    pub is_whole: bool,
}

impl Kind for Amount {
    fn describe(&self) -> String {
        if self.is_whole { "a whole number" } else { "a number" }.to_owned()
    }

    fn to_property(&self) -> Value {
        json!({"type": if self.is_whole { "integer" } else { "number" }})
    }

    fn column_type(&self) -> ColumnType {
        if self.is_whole { ColumnType::Whole } else { ColumnType::Real }
    }

    fn split(&self, value: &Value) -> Result<Vec<String>, String> {
        match value {
            Value::Number(number) => Ok(vec![disambiguate(number.to_string())]),
            _ => split_scalar(self, value),
        }
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        if self.is_whole {
            labels[0].parse::<i64>().ok().map(Value::from)
        } else {
            labels[0].parse::<f64>().ok().map(Value::from)
        }
    }
}
