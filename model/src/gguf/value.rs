//! Metadata of a GGUF file: values borrowed from the mapped bytes, and look-ups whose errors name the key.

use super::cursor::Value;
use crate::error::GgufError;
use std::collections::BTreeMap;

/// Keys and values in the order of the keys.
#[derive(Debug, Default)]
pub(super) struct Metadata<'a> {
    map: BTreeMap<&'a str, Value<'a>>,
}

impl<'a> Metadata<'a> {
    /// # Errors
    /// The key is there already.
    pub fn insert(&mut self, key: &'a str, value: Value<'a>) -> Result<(), GgufError> {
        match self.map.insert(key, value) {
            None => Ok(()),
            Some(_) => Err(GgufError::Damaged(format!("the key `{key}` appears twice"))),
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.map.contains_key(key)
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a str> {
        self.map.keys().copied()
    }

    pub fn text(&self, key: &str) -> Result<Option<&'a str>, GgufError> {
        self.find(key, "a string", |v| match v {
            Value::Text(s) => Some(s),
            _ => None,
        })
    }

    pub fn boolean(&self, key: &str) -> Result<Option<bool>, GgufError> {
        self.find(key, "true or false", |v| match v {
            Value::Bool(b) => Some(b),
            _ => None,
        })
    }

    /// A whole number from 0 to `max`.
    pub fn integer(&self, key: &str, max: usize) -> Result<Option<usize>, GgufError> {
        self.find(key, &format!("a whole number up to {max}"), |v| match v {
            Value::Integer(n) => usize::try_from(n).ok().filter(|&n| n <= max),
            _ => None,
        })
    }

    /// A whole number from 1 to `max`, required.
    pub fn size(&self, key: &str, max: usize) -> Result<usize, GgufError> {
        match self.integer(key, max)? {
            Some(0) => Err(GgufError::value(key, "0; it must be positive, so download the file again")),
            Some(n) => Ok(n),
            None => Err(GgufError::missing(key)),
        }
    }

    /// A positive finite number.
    pub fn positive(&self, key: &str) -> Result<Option<f64>, GgufError> {
        self.find(key, "a positive number", |v| match v {
            Value::Float(x) => Some(x).filter(|x| x.is_finite() && *x > 0.0),
            Value::Integer(n) => Some(n as f64).filter(|x| *x > 0.0),
            _ => None,
        })
    }

    pub fn texts(&self, key: &str) -> Result<Option<Vec<&'a str>>, GgufError> {
        self.list(key, "a list of strings", |v| match v {
            Value::Text(s) => Some(s),
            _ => None,
        })
    }

    pub fn booleans(&self, key: &str) -> Result<Option<Vec<bool>>, GgufError> {
        self.list(key, "a list of true and false", |v| match v {
            Value::Bool(b) => Some(b),
            _ => None,
        })
    }

    pub fn integers(&self, key: &str) -> Result<Option<Vec<i64>>, GgufError> {
        self.list(key, "a list of whole numbers", |v| match v {
            Value::Integer(n) => i64::try_from(n).ok(),
            _ => None,
        })
    }

    pub fn floats(&self, key: &str) -> Result<Option<Vec<f64>>, GgufError> {
        self.list(key, "a list of finite numbers", |v| match v {
            Value::Float(x) => Some(x).filter(|x| x.is_finite()),
            _ => None,
        })
    }

    fn list<T>(
        &self,
        key: &str,
        what: &str,
        get: impl Fn(Value<'a>) -> Option<T>,
    ) -> Result<Option<Vec<T>>, GgufError> {
        self.find(key, what, |v| match v {
            Value::Array(items) => items.values().map(|v| v.and_then(&get)).collect(),
            _ => None,
        })
    }

    fn find<T>(&self, key: &str, what: &str, get: impl FnOnce(Value<'a>) -> Option<T>) -> Result<Option<T>, GgufError> {
        match self.map.get(key) {
            None => Ok(None),
            Some(&value) => {
                let wrong = || GgufError::value(key, format!("not {what}; download the file again"));
                get(value).map(Some).ok_or_else(wrong)
            }
        }
    }
}
