//! Settings from one source: a recipe, a file or a command-line argument.

use super::error::ConfigError;
use super::merge::at;
use super::sources;
use std::path::Path;
use toml::{Table, Value};

/// Far longer than any key. It bounds how deeply a dotted key nests.
pub(super) const MAX_KEY_BYTES: usize = 500;

/// Settings from one source.
pub(super) struct Overlay {
    pub table: Table,
    /// The name of the source, for error messages.
    pub origin: String,
    /// Whether these settings were made from another trainer's.
    pub is_translated: bool,
}

impl Overlay {
    pub fn parse(text: &str, origin: String) -> Result<Self, ConfigError> {
        match text.parse::<Table>() {
            Ok(table) => Ok(Self { table, origin, is_translated: false }),
            Err(error) => {
                // The error's own text quotes the line, which may be a whole data set.
                let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
                let line = 1 + before.matches('\n').count();
                Err(ConfigError::Toml { origin, message: format!("line {line}: {}", error.message()) })
            }
        }
    }

    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        let origin = path.display().to_string();
        match crate::encoding::read_text(path) {
            Ok(text) => Self::parse(&text, origin),
            Err(source) => Err(ConfigError::Read { path: origin, source }),
        }
    }

    /// Parses `key=value`. `known` holds the defaults, which show which keys are strings.
    pub fn setting(item: &str, known: &Table) -> Result<Self, ConfigError> {
        let wrong = || ConfigError::Override(item.to_owned());
        let (key, text) = item.split_once('=').ok_or_else(wrong)?;
        // White space is part of a prompt, but not in `key = value`.
        let text = if key.ends_with(' ') { text.trim() } else { text };
        let key = key.trim();
        let is_text = at(known, key).is_some_and(Value::is_str) && !text.trim().starts_with(['"', '\'']);
        let value = if is_text { Value::String(text.to_owned()) } else { scalar(text.trim()) };
        if key.is_empty() || key.ends_with('.') || key.len() > MAX_KEY_BYTES {
            return Err(wrong());
        }
        let mut overlay = Self::empty("--set");
        overlay.set(key, value);
        Ok(overlay)
    }

    pub fn empty(origin: &str) -> Self {
        Self { table: Table::new(), origin: origin.to_owned(), is_translated: false }
    }

    /// Sets a dotted key, and makes its sections as needed.
    pub fn set(&mut self, key: &str, value: Value) {
        insert(&mut self.table, key, value);
    }

    /// Removes a key of a section and returns its value.
    pub fn take(&mut self, section: &str, key: &str) -> Option<Value> {
        self.table.get_mut(section)?.as_table_mut()?.remove(key)
    }

    /// Gives the places of data sets the one form that the rest of Quorum reads.
    pub fn normalize_sources(&mut self) {
        for key in sources::KEYS {
            let places = match at(&self.table, key) {
                Some(Value::String(value)) => Some(sources::split(value)),
                Some(Value::Array(items)) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
                _ => None,
            };
            if let Some(mut places) = places {
                places.iter_mut().for_each(sources::rewrite_split);
                self.set(key, sources::join(places).into());
            }
        }
    }

    pub fn has(&self, section: &str, key: &str) -> bool {
        self.table.get(section).and_then(|s| s.get(key)).is_some()
    }
}

fn insert(table: &mut Table, key: &str, value: Value) {
    let Some((section, rest)) = key.split_once('.') else {
        table.insert(key.to_owned(), value);
        return;
    };
    if let Value::Table(inner) = table.entry(section).or_insert_with(|| Table::new().into()) {
        insert(inner, rest, value);
    }
}

/// Parses a TOML value or one of Python's booleans, falling back to a plain string.
pub(super) fn scalar(text: &str) -> Value {
    if matches!(text, "True" | "False") {
        return Value::Boolean(text == "True");
    }
    let read = format!("v = {text}").parse::<Table>().ok().and_then(|mut t| t.remove("v"));
    read.unwrap_or_else(|| Value::String(text.to_owned()))
}
