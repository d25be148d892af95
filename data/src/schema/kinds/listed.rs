//! One of the strings or numbers of an `enum`. Its label is that value as text.

use super::{ValueKind, plain_text};
use crate::schema::read::chars::normalize;
use crate::schema::read::number::read_number;
use crate::schema::read::{Context, Meanings};
use crate::schema::{ABSENT, ColumnType};
use quorum_core::spelling::names::natural;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::HashMap;

pub(super) struct Listed {
    values: Vec<Value>,
    names: ListedNames,
}

impl Listed {
    pub fn new(values: &[Value]) -> Self {
        Self { values: values.to_vec(), names: ListedNames::new(values.iter().map(plain_text).collect()) }
    }

    /// The place of the one listed number that a text may mean, as `5,5 %` means 5.5.
    fn find_number(&self, text: &str, context: &Context) -> Option<usize> {
        let meanings = read_number(text, context).ok()?;
        let places = Vec::from_iter(meanings.labels().into_iter().filter_map(|label| self.names.find(label)));
        if let [only] = places[..] { Some(only) } else { None }
    }
}

/// Names that are found as they stand, in any case and with spaces for underscores, or as the same number.
pub(super) struct ListedNames {
    pub all: Vec<String>,
    /// For each of [`list_forms`], the place of the name with that form; `None` if several names share it.
    places: [HashMap<String, Option<usize>>; 3],
}

impl ListedNames {
    pub fn new(all: Vec<String>) -> Self {
        let mut places: [HashMap<String, Option<usize>>; 3] = Default::default();
        for (at, name) in all.iter().enumerate() {
            for (places, form) in places.iter_mut().zip(list_forms(name)) {
                if let Some(form) = form {
                    places.entry(form).and_modify(|place| *place = None).or_insert(Some(at));
                }
            }
        }
        Self { all, places }
    }

    pub fn find(&self, text: &str) -> Option<usize> {
        self.places.iter().zip(list_forms(text)).find_map(|(places, form)| *places.get(&form?)?)
    }
}

/// Whether a text is a listed string with further zeros, as the version or clause `1.10` is beside `1.1`. Tools only
/// drop such zeros, or add them to a whole number.
pub(super) fn is_other_version(text: &str, name: &str) -> bool {
    let has_decimals = name.parse::<f64>().is_ok_and(|number| number > 1.0 && number.fract() != 0.0);
    let adds_zeros = text.strip_prefix(name).is_some_and(|rest| rest.starts_with('0'));
    has_decimals && adds_zeros
}

fn list_forms(name: &str) -> [Option<String>; 3] {
    let plain = normalize(name);
    let folded = natural(plain.trim().trim_end_matches('.')).to_lowercase();
    let number = plain.trim().parse::<f64>().ok().filter(|number| number.abs() < 1e15);
    [Some(name.to_owned()), Some(folded), number.map(|number| number.to_string())]
}

impl ValueKind for Listed {
    fn describe(&self) -> String {
        format!("one of {}", Value::from(self.values.clone()))
    }

    fn instruction(&self) -> Cow<'static, str> {
        "".into()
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

    fn lists(&self, text: &str) -> bool {
        self.names.find(text).is_some()
    }

    fn choices(&self) -> &[String] {
        &self.names.all
    }

    fn read(&self, text: &str, context: &Context) -> Result<Meanings, Cow<'static, str>> {
        let is_other_number = self.values[0].is_number() && !self.names.places[0].contains_key(text);
        let at = if is_other_number { self.find_number(text, context) } else { self.names.find(text) };
        let at = at.ok_or("")?;
        if is_other_version(text, &self.names.all[at]) && self.column_type() == ColumnType::Text {
            return Err("".into());
        }
        Ok(Meanings::only(self.names.all[at].clone()))
    }

    fn to_json(&self, labels: &[&str]) -> Option<Value> {
        let at = (*self.names.places[0].get(labels[0])?)?;
        Some(self.values[at].clone())
    }
}
