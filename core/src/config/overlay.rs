//! Settings from one source: a recipe, a file or a command-line argument.

use super::error::ConfigError;
use super::merge::at;
use std::path::Path;
use toml::{Table, Value};

/// Settings from one source.
pub(super) struct Overlay {
    pub table: Table,
    /// The name of the source, for error messages.
    pub origin: String,
}

impl Overlay {
    pub fn parse(text: &str, origin: String) -> Result<Self, ConfigError> {
        match text.parse::<Table>() {
            Ok(table) => Ok(Self { table, origin }),
            Err(e) => Err(ConfigError::Toml { origin, message: e.to_string() }),
        }
    }

    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let origin = path.display().to_string();
        match std::fs::read_to_string(path) {
            Ok(text) => Self::parse(&text, origin),
            Err(source) => Err(ConfigError::Read { path: origin, source }),
        }
    }

    /// Parses `key=value`. `known` holds the defaults, which show which keys are strings.
    pub fn setting(item: &str, known: &Table) -> Result<Self, ConfigError> {
        let wrong = || ConfigError::Override(item.to_owned());
        let (key, text) = item.split_once('=').ok_or_else(wrong)?;
        let key = key.trim();
        let text = text.trim();
        let is_text = at(known, key).is_some_and(Value::is_str) && !text.starts_with(['"', '\'']);
        let value = if is_text { Value::String(text.to_owned()) } else { scalar(text) };
        let mut parts = key.rsplit('.');
        let last = parts.next().filter(|k| !k.is_empty()).ok_or_else(wrong)?;
        let mut table = Table::from_iter([(last.to_owned(), value)]);
        for part in parts {
            table = Table::from_iter([(part.to_owned(), Value::Table(table))]);
        }
        Ok(Self { table, origin: "--set".to_owned() })
    }

    pub fn has(&self, section: &str, key: &str) -> bool {
        self.table.get(section).and_then(|s| s.get(key)).is_some()
    }
}

/// Parses a TOML value, falling back to a plain string.
fn scalar(text: &str) -> Value {
    let read = format!("v = {text}").parse::<Table>().ok().and_then(|mut t| t.remove("v"));
    read.unwrap_or_else(|| Value::String(text.to_owned()))
}
