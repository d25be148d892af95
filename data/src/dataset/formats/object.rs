//! Parses the requested keys of a JSON object.

use crate::dataset::name::{self, head};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};
use std::fmt;

/// A JSON object whose keys differ.
pub(super) struct Object(pub Map<String, Value>);

/// Which keys are read; what the others hold is skipped unseen, and they become null.
#[derive(Clone, Copy)]
pub(super) enum Keys<'a> {
    All,
    Only(&'a [String]),
}

impl Keys<'_> {
    fn has(self, key: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.iter().any(|n| n == key || head(n) == key),
        }
    }

    /// Reads one object.
    ///
    /// # Errors
    /// The text is not a JSON object, or a requested key appears twice.
    pub fn read(self, text: &[u8]) -> Result<Object, serde_json::Error> {
        let mut from = serde_json::Deserializer::from_slice(text);
        let object = self.deserialize(&mut from)?;
        from.end().map(|()| object)
    }
}

impl<'de> DeserializeSeed<'de> for Keys<'_> {
    type Value = Object;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Object, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Keys<'_> {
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
