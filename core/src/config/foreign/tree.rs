//! The values of a YAML file and of its overrides, by dotted path, as OmegaConf and Hydra read them.

use crate::answer::pattern::pattern;
use crate::config::overlay::MAX_KEY_BYTES;
use crate::yaml;
use regex::Captures;
use serde_json::{Map, Value};
use std::cell::Cell;
use std::collections::BTreeMap;
use yaml_rust2::Yaml;

/// How many `${…}` references may lead to one another.
const MAX_REFERENCES: usize = 32;
const MAX_KEYS: usize = 5000;
/// All references of a file together may produce this many bytes. Following one counts as [`REFERENCE_BYTES`].
const MAX_REFERRED_BYTES: usize = 8 << 20;
const REFERENCE_BYTES: usize = 256;
/// Hydra's mark for a value that is still missing.
const MISSING: &str = "???";

/// Lists are values, and mappings are paths.
#[derive(Debug, Clone, Default)]
pub(super) struct Tree {
    values: BTreeMap<String, Value>,
    referred_bytes: Cell<usize>,
}

impl Tree {
    pub fn parse(text: &str) -> Result<Self, String> {
        let documents = yaml::parse(text)?;
        let [document] = &documents[..] else { return Err(format!("it has {} documents, not one", documents.len())) };
        let Some(root @ Value::Object(_)) = to_json(document) else {
            return Err("it must be a mapping of names to values".to_owned());
        };
        if count_keys(&root, 0)? > MAX_KEYS {
            return Err(format!("it has more than {MAX_KEYS} keys"));
        }
        let mut tree = Self::default();
        tree.insert("", root);
        Ok(tree)
    }

    /// Sets a path to the text of an override. Text that is no number, word, list or mapping of YAML stays as it is.
    pub fn set_text(&mut self, path: &str, text: &str) {
        // Unlike YAML, Hydra needs no space after a key of a dictionary.
        let spaced = pattern!(r#"("[^"]*"|'[^']*')|([{,]\s*[\w.-]+):"#).replace_all(text, |found: &Captures| {
            found.get(2).map_or_else(|| found[0].to_owned(), |key| format!("{}: ", key.as_str()))
        });
        let documents = yaml::parse(if text.starts_with('{') { &spaced } else { text }).unwrap_or_default();
        let is_marked = text.starts_with(['[', '{', '"', '\'']);
        let parsed = documents.first().and_then(to_json).filter(|value| match value {
            Value::String(_) | Value::Array(_) | Value::Object(_) => is_marked,
            _ => !text.contains(char::is_whitespace),
        });
        self.insert(path, parsed.unwrap_or_else(|| text.into()));
    }

    fn insert(&mut self, path: &str, value: Value) {
        match value {
            Value::Object(entries) if !entries.is_empty() => {
                self.values.remove(path);
                for (key, value) in entries {
                    self.insert(&if path.is_empty() { key } else { format!("{path}.{key}") }, value);
                }
            }
            Value::Object(_) => drop(self.values.insert(path.to_owned(), Value::Null)),
            value => drop(self.values.insert(path.to_owned(), if value == MISSING { Value::Null } else { value })),
        }
    }

    pub fn extend(&mut self, other: &Self) {
        self.values.extend(other.values.clone());
    }

    pub fn filter(mut self, keep: impl Fn(&str) -> bool) -> Self {
        self.values.retain(|path, _| keep(path));
        self
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    pub fn has(&self, path: &str) -> bool {
        self.values.contains_key(path)
    }

    /// The value at a path with its references filled in, or null. The paths below it make an object.
    pub fn get(&self, path: &str) -> Result<Value, String> {
        self.resolve(path, MAX_REFERENCES)
    }

    /// Refuses references that expand past the limit. Any other fault in them counts only if their key is read.
    pub fn check_references(&self) -> Result<(), String> {
        for path in self.paths() {
            let value = self.get(path);
            if self.referred_bytes.get() > MAX_REFERRED_BYTES {
                return value.map(drop);
            }
        }
        self.referred_bytes.set(0);
        Ok(())
    }

    fn resolve(&self, path: &str, references_left: usize) -> Result<Value, String> {
        let left = references_left.checked_sub(1).ok_or("its ${…} references lead in a circle")?;
        let mut below = Map::new();
        let prefix = format!("{path}.");
        for inner in self.values.range(prefix.clone()..).map_while(|(other, _)| other.strip_prefix(&prefix)) {
            let key = inner.split('.').next().unwrap_or(inner);
            if !below.contains_key(key) {
                below.insert(key.to_owned(), self.resolve(&format!("{prefix}{key}"), left)?);
            }
        }
        match self.values.get(path) {
            _ if !below.is_empty() => Ok(below.into()),
            Some(value) => self.interpolate(path, value, left),
            None => Ok(Value::Null),
        }
    }

    fn interpolate(&self, path: &str, value: &Value, left: usize) -> Result<Value, String> {
        let text = match value {
            Value::Array(items) => return items.iter().map(|item| self.interpolate(path, item, left)).collect(),
            Value::String(text) => text,
            other => return Ok(other.clone()),
        };
        let mut filled = String::new();
        let mut rest = text.as_str();
        while let Some((before, from)) = rest.split_once("${")
            && let Some((reference, after)) = from.split_once('}')
        {
            let found = self.follow(path, reference.trim(), left)?;
            if rest.len() == text.len() && before.is_empty() && after.is_empty() {
                return Ok(found);
            }
            filled += before;
            filled += &to_text(&found);
            rest = after;
        }
        Ok((filled + rest).into())
    }

    /// The value of `${reference}` in the value at `path`.
    fn follow(&self, path: &str, reference: &str, left: usize) -> Result<Value, String> {
        let (resolver, arguments) = reference.split_once(':').unwrap_or(("", reference));
        let (name, default) =
            arguments.split_once(',').map_or((arguments, None), |(name, default)| (name, Some(default)));
        let found = match resolver {
            "oc.env" => std::env::var(name).ok().map(Value::from),
            "" | "oc.select" => {
                let sibling = path.rsplit_once('.').filter(|_| name.starts_with('.'));
                let target = sibling.map_or_else(|| name.to_owned(), |(parent, _)| format!("{parent}{name}"));
                Some(self.resolve(&target, left)?).filter(|value| self.has(&target) || !value.is_null())
            }
            _ => None,
        };
        let default = default.and_then(|default| to_json(&Yaml::from_str(default.trim())));
        let value =
            found.or(default).ok_or_else(|| format!("${{{reference}}} has no value; write the value itself"))?;
        self.referred_bytes.set(self.referred_bytes.get() + REFERENCE_BYTES + to_text(&value).len());
        if self.referred_bytes.get() > MAX_REFERRED_BYTES {
            return Err(format!("the file's ${{…}} references expand to more than {} MiB", MAX_REFERRED_BYTES >> 20));
        }
        Ok(value)
    }
}

/// Counts the values below a path of this length, and refuses overlong paths.
fn count_keys(value: &Value, path_bytes: usize) -> Result<usize, String> {
    if path_bytes > MAX_KEY_BYTES {
        return Err(format!("it has a key of more than {MAX_KEY_BYTES} bytes"));
    }
    let Value::Object(entries) = value else { return Ok(1) };
    let counts = entries.iter().map(|(key, inner)| count_keys(inner, path_bytes + key.len() + 1));
    Ok(counts.sum::<Result<usize, String>>()?.max(1))
}

/// Whether `path` is `parent`, or lies below it.
pub(super) fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A value as it would be written, without the quotes of a string.
pub(super) fn to_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// `None` if a key is no text.
fn to_json(yaml: &Yaml) -> Option<Value> {
    Some(match yaml {
        Yaml::String(text) => match text.as_str() {
            "True" | "TRUE" => true.into(),
            "False" | "FALSE" => false.into(),
            "None" => Value::Null,
            text => text.into(),
        },
        Yaml::Real(text) => yaml.as_f64().filter(|x| x.is_finite()).map_or_else(|| text.as_str().into(), Value::from),
        Yaml::Integer(number) => (*number).into(),
        Yaml::Boolean(truth) => (*truth).into(),
        Yaml::Array(items) => items.iter().map(to_json).collect::<Option<_>>()?,
        Yaml::Hash(entries) => {
            let mut object = Map::new();
            for (key, value) in entries {
                match (key.as_str()?, to_json(value)?) {
                    ("<<", Value::Object(merged)) => merged.into_iter().for_each(|(key, value)| {
                        object.entry(key).or_insert(value);
                    }),
                    (key, value) => drop(object.insert(key.to_owned(), value)),
                }
            }
            object.into()
        }
        Yaml::Null => Value::Null,
        Yaml::Alias(_) | Yaml::BadValue => return None,
    })
}
