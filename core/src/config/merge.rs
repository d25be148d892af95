//! Merges tables of settings. Reports unknown keys, and checks types against the defaults.

use super::error::ConfigError;
use super::hints::{suggest_key, suggest_section};
use toml::{Table, Value};

/// The keys that 0 switches off. Other trainers write -1 for that.
const OFF_AT_ZERO: [&str; 5] =
    ["eval.every", "eval.questions", "checkpoint.keep_every", "rollout.top_k", "optim.warmup_steps"];

/// A file with more mistakes than this is no configuration at all.
pub(super) const MAX_MISTAKES: usize = 30;

/// The value at a dotted key.
pub fn at<'a>(table: &'a Table, key: &str) -> Option<&'a Value> {
    match key.split_once('.') {
        Some((head, rest)) => at(table.get(head)?.as_table()?, rest),
        None => table.get(key),
    }
}

/// Sets the value at a dotted key whose sections exist.
pub fn put(table: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        Some((head, rest)) => {
            if let Some(Value::Table(inner)) = table.get_mut(head) {
                put(inner, rest, value);
            }
        }
        None => drop(table.insert(key.to_owned(), value)),
    }
}

/// Merges `overlay` into `base`. `root` holds all defaults, and is used to suggest keys.
pub(super) fn merge(
    base: &mut Table,
    overlay: Table,
    root: &Table,
    prefix: &str,
    origin: &str,
    mistakes: &mut Vec<ConfigError>,
) {
    for (key, value) in overlay {
        if mistakes.len() >= MAX_MISTAKES {
            return;
        }
        let path = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        let unknown = |path: &str| ConfigError::UnknownKey {
            key: path.to_owned(),
            origin: origin.into(),
            hint: suggest_key(path, root),
        };
        match (base.get_mut(&key), value) {
            (None, Value::Table(inner)) => match suggest_section(&path, root) {
                Some(hint) => mistakes.push(ConfigError::UnknownKey { key: path, origin: origin.into(), hint }),
                // Report each key separately, because it may be a known alias.
                None if !inner.is_empty() => {
                    let mut keys = Vec::new();
                    flatten(&inner, &path, &mut keys);
                    mistakes.extend(keys.iter().take(MAX_MISTAKES).map(|key| unknown(key)));
                }
                None => mistakes.push(unknown(&path)),
            },
            (None, _) => mistakes.push(unknown(&path)),
            (Some(Value::Table(inner)), Value::Table(over)) => merge(inner, over, root, &path, origin, mistakes),
            (Some(Value::Table(_)), other) => {
                let message = format!("is a section, not a value; set a key in it, e.g. `{path}.…`, got {other}");
                mistakes.push(ConfigError::Value { key: path, message });
            }
            (Some(_), Value::Table(_)) => mistakes.push(unknown(&format!("{path}.…"))),
            (Some(current), value) => match coerce(current, value, &path) {
                Ok(value) => *current = value,
                Err(e) => mistakes.push(e),
            },
        }
    }
}

/// Checks that `value` has the default's type.
/// Integers are converted to floats, and scalars to strings, where those are expected.
pub(super) fn coerce(current: &Value, value: Value, path: &str) -> Result<Value, ConfigError> {
    match (current, value) {
        (_, Value::Integer(-1)) if OFF_AT_ZERO.contains(&path) => Ok(Value::Integer(0)),
        (Value::Float(_), Value::Integer(i)) => Ok(Value::Float(i as f64)),
        (Value::String(_), v @ (Value::Integer(_) | Value::Float(_) | Value::Boolean(_))) => {
            Ok(Value::String(v.to_string()))
        }
        (a, b) if a.same_type(&b) => Ok(b),
        (a, b) => Err(ConfigError::Value {
            key: path.into(),
            message: format!("expects {} such as `{a}`, got `{b}`", a.type_str()),
        }),
    }
}

/// Dotted keys of all values.
pub fn flatten(table: &Table, prefix: &str, out: &mut Vec<String>) {
    for (key, value) in table {
        let path = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        match value {
            Value::Table(inner) => flatten(inner, &path, out),
            _ => out.push(path),
        }
    }
}
