//! A number or a whole number. Its label has a decimal point, and no marks between its thousands.

use super::text::is_exact;
use super::{ValueKind, split_scalar};
use crate::schema::read::number::{read_number, write_label};
use crate::schema::read::{Context, Meanings, Notation, pattern};
use crate::schema::{ColumnType, SchemaField};
use serde_json::{Value, json};
use std::borrow::Cow;

pub(super) struct Amount {
    pub is_whole: bool,
}

impl SchemaField {
    /// A floating-point number without the noise of arithmetic, as in `3.3000000000000003`.
    pub(in crate::schema) fn clean_float(&self, number: f64) -> Result<Value, String> {
        if self.column_type() == ColumnType::Whole && !is_exact(number) {
            return Err(format!("`{number:e}` has lost digits as a floating-point number; store it as text"));
        }
        let rounded = format!("{number:.11e}").parse().unwrap_or(number);
        let is_noise = number.fract() != 0.0 && (rounded - number).abs() <= 4.0 * f64::EPSILON * number.abs();
        Ok(if is_noise { rounded } else { number }.into())
    }
}

impl ValueKind for Amount {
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
            Value::Number(number) if number.is_f64() => {
                Ok(vec![write_label(&number.as_f64().unwrap_or_default().to_string())])
            }
            _ => split_scalar(self, value),
        }
    }

    fn notations(&self) -> &'static [Notation] {
        &[Notation::DecimalPoint, Notation::DecimalComma]
    }

    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>> {
        let has_lost_digits = || pattern!(r"[.,][0-9]+[eE]\+?1[6-8]$").is_match(text).unwrap_or(false);
        if self.is_whole && has_lost_digits() {
            return Err("it has lost digits as a floating-point number".into());
        }
        Ok(read_number(text, context)?)
    }

    fn check(&self, label: &str) -> Result<(), &'static str> {
        let whole = label.split('.').next().unwrap_or_default();
        let fits = self.is_whole || whole.parse::<f64>().is_ok_and(|number| number.to_string() == whole);
        if fits { Ok(()) } else { Err("it has more digits than a number holds; make the field a string") }
    }

    /// A number such as `1.234` has to be read.
    fn is_label(&self, _: &str) -> bool {
        false
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        if self.is_whole {
            labels[0].parse::<i64>().ok().map(Value::from)
        } else {
            labels[0].parse::<f64>().ok().map(Value::from)
        }
    }
}
