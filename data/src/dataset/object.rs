//! A row as a JSON object: what JSON lines, lists and CSV files hold.

use super::cells::{Cells, ImageCell, finite};
use super::name::{self, head};
use super::picture;
use crate::fault::Fault;
use crate::template::Shown;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt;

/// Stands for a number that is none, which JSON has no word for.
pub(super) const NOT_A_NUMBER: &str = "\0NaN";

/// A JSON object whose keys differ.
pub(super) struct Object(pub Map<String, Value>);

/// Which keys are read; what the others hold is skipped unseen, and they become null.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    All,
    Only(&'a [String]),
}

impl Wanted<'_> {
    fn has(self, key: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.iter().any(|n| n == key || head(n) == key),
        }
    }

    /// Reads one object.
    ///
    /// # Errors
    /// What the text is instead, or the wanted key that stands twice.
    pub fn read(self, text: &[u8]) -> Result<Object, serde_json::Error> {
        let mut from = serde_json::Deserializer::from_slice(text);
        let object = self.deserialize(&mut from)?;
        from.end().map(|()| object)
    }
}

impl<'de> DeserializeSeed<'de> for Wanted<'_> {
    type Value = Object;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Object, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Wanted<'_> {
    type Value = Object;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Object, A::Error> {
        let mut map = Map::new();
        while let Some(key) = access.next_key::<String>()? {
            if !self.has(&key) {
                access.next_value::<IgnoredAny>()?;
                map.entry(key).or_insert(Value::Null);
                continue;
            }
            let value = access.next_value::<Value>()?;
            if map.contains_key(&key) {
                return Err(A::Error::custom(format!("key `{}` appears twice", name::quoted(&key))));
            }
            map.insert(key, value);
        }
        Ok(Object(map))
    }
}

impl Object {
    fn cell(&self, column: &str) -> Option<&Value> {
        let inner = || name::inside(self.0.get(head(column))?, name::steps(column).get(1..)?);
        self.0.get(column).or_else(inner)
    }
}

impl Cells for Object {
    fn text(&self, column: &str) -> Result<Option<String>, Fault> {
        self.cell(column).map_or(Ok(None), |value| text(column, value))
    }

    fn shown(&self, column: &str) -> Result<Option<Shown>, Fault> {
        self.cell(column).map_or(Ok(None), |value| shown(column, value))
    }

    fn list(&self, column: &str) -> Option<Cow<'_, [Value]>> {
        self.cell(column).and_then(list)
    }

    fn images(&self, column: &str) -> Result<Option<Vec<ImageCell>>, Fault> {
        self.cell(column).map_or(Ok(None), |value| images(column, value))
    }
}

/// A list, or text that is the JSON of one.
pub(super) fn list(value: &Value) -> Option<Cow<'_, [Value]>> {
    match value {
        Value::Array(list) => Some(list.as_slice().into()),
        Value::String(text) if text.trim_start().starts_with("[{") => serde_json::from_str(text).ok().map(Cow::Owned),
        _ => None,
    }
}

/// A text value; numbers and booleans are written out.
pub(super) fn text(column: &str, value: &Value) -> Result<Option<String>, Fault> {
    match value {
        Value::Null => Ok(None),
        Value::String(s) if s == NOT_A_NUMBER => finite(column, f64::NAN).map(|()| None),
        Value::String(s) => Ok(Some(s.clone())),
        Value::Number(n) => finite(column, n.as_f64().unwrap_or_default()).map(|()| Some(n.to_string())),
        Value::Bool(b) => Ok(Some(b.to_string())),
        Value::Array(list) if list.len() == 1 && !list[0].is_array() && !list[0].is_object() => text(column, &list[0]),
        _ => {
            let inner = value.as_object().and_then(|o| o.keys().next());
            let hint = inner.map_or(String::new(), |key| {
                format!("; a field of it is named with a dot, as in `{column}.{}`", name::quoted(key))
            });
            let reason = format!("column `{column}` holds a list or object where text is expected{hint}");
            Err(Fault::new(Fault::BAD_VALUE, reason))
        }
    }
}

pub(super) fn shown(column: &str, value: &Value) -> Result<Option<Shown>, Fault> {
    let items = |list: &[Value]| {
        let items = list.iter().map(|v| text(column, v).map(Option::unwrap_or_default));
        Ok(Some(Shown::List(items.collect::<Result<_, _>>()?)))
    };
    match value {
        Value::Array(list) if list.is_empty() => Ok(None),
        Value::Array(list) => items(list),
        // `{"A": "5", "B": "7"}`: the keys are letters already.
        Value::Object(map) if !map.is_empty() => {
            let line = |(key, v): (&String, &Value)| Ok(format!("({key}) {}", text(column, v)?.unwrap_or_default()));
            Ok(Some(Shown::List(map.iter().filter(|(_, v)| !v.is_null()).map(line).collect::<Result<_, Fault>>()?)))
        }
        _ => Ok(text(column, value)?.and_then(Shown::of_text)),
    }
}

pub(super) fn images(column: &str, value: &Value) -> Result<Option<Vec<ImageCell>>, Fault> {
    let all = |list: &[Value]| list.iter().map(|v| image(column, v)).collect::<Result<_, _>>().map(Some);
    match value {
        Value::Null => Ok(None),
        Value::Array(list) if picture::bytes(value).is_none() => all(list),
        // A list that was written as text, as CSV files have them.
        Value::String(text) if text.trim_start().starts_with("[\"") => match serde_json::from_str::<Vec<Value>>(text) {
            Ok(list) => all(&list),
            Err(_) => Ok(Some(vec![image(column, value)?])),
        },
        one => Ok(Some(vec![image(column, one)?])),
    }
}

fn image(column: &str, value: &Value) -> Result<ImageCell, Fault> {
    let wrong = || {
        let reason =
            format!("column `{column}` must hold a path, an image in base64, {{\"path\": …}}, or a list of these");
        Fault::new(Fault::BAD_VALUE, reason)
    };
    let path = |value: &Value| match value {
        Value::String(text) if !text.is_empty() => picture::of_text(column, text),
        _ => Err(wrong()),
    };
    match value {
        Value::Object(parts) => {
            let some = |key: &str| parts.get(key).filter(|v| !v.is_null());
            let Some(encoded) = some("bytes") else {
                return path(some("path").or_else(|| some("url")).ok_or_else(wrong)?);
            };
            let named = parts.get("path").and_then(Value::as_str).map(str::to_string);
            picture::bytes(encoded).map(|bytes| ImageCell::Bytes(bytes, named)).ok_or_else(wrong)
        }
        Value::Array(_) => picture::bytes(value).map(|bytes| ImageCell::Bytes(bytes, None)).ok_or_else(wrong),
        other => path(other),
    }
}
