//! A date. Its label is in ISO form.

use super::Kind;
use crate::schema::ColumnFormat;
use serde_json::{Value, json};

pub(super) struct Date;

impl Kind for Date {
    fn describe(&self) -> String {
        "a date as YYYY-MM-DD".to_owned()
    }

    fn to_property(&self) -> Value {
        json!({"type": "string", "format": "date"})
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        ColumnFormat::default().read_date(labels[0]).filter(|date| date == labels[0]).map(Value::from)
    }
}
