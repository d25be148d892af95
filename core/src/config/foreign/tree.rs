//! The values of a YAML file and of its overrides, by dotted path, as OmegaConf and Hydra read them.

use serde_json::{Map, Value};
use std::collections::BTreeMap;
use yaml_rust2::{Yaml, YamlLoader};

/// How many `${…}` references may lead to one another.
const MAX_REFERENCES: usize = 32;
/// Hydra's mark for a value that is still missing.
const MISSING: &str = "???";

/// Lists are values, and mappings are paths.
#[derive(Debug, Clone, Default)]
pub(super) struct Tree(BTreeMap<String, Value>);

impl Tree {
    pub fn parse(text: &str) -> Result<Self, String> {
        let documents = YamlLoader::load_from_str(text).map_err(|e| e.to_string())?;
        let [document] = &documents[..] else { return Err(format!("it has {} documents, not one", documents.len())) };
        let Some(root @ Value::Object(_)) = to_json(document) else {
            return Err("it must be a mapping of names to values".to_owned());
        };
        let mut tree = Self::default();
        tree.insert("", root);
        Ok(tree)
    }

    /// Sets a path to the text of an override. Text that is no number, word, list or mapping of YAML stays as it is.
    pub fn set_text(&mut self, path: &str, text: &str) {
        let documents = YamlLoader::load_from_str(text).unwrap_or_default();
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
                self.0.remove(path);
                for (key, value) in entries {
                    self.insert(&if path.is_empty() { key } else { format!("{path}.{key}") }, value);
                }
            }
            Value::Object(_) => drop(self.0.insert(path.to_owned(), Value::Null)),
            value => drop(self.0.insert(path.to_owned(), if value == MISSING { Value::Null } else { value })),
        }
    }

    pub fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.clone());
    }

    pub fn filter(mut self, keep: impl Fn(&str) -> bool) -> Self {
        self.0.retain(|path, _| keep(path));
        self
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn has(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// The value at a path with its references filled in, or null. The paths below it make an object.
    pub fn get(&self, path: &str) -> Result<Value, String> {
        self.resolve(path, MAX_REFERENCES)
    }

    fn resolve(&self, path: &str, references_left: usize) -> Result<Value, String> {
        let left = references_left.checked_sub(1).ok_or("its ${…} references lead in a circle")?;
        let mut below = Map::new();
        for inner in self.paths().filter_map(|other| other.strip_prefix(path)?.strip_prefix('.')) {
            let key = inner.split('.').next().unwrap_or(inner);
            below.insert(key.to_owned(), self.resolve(&format!("{path}.{key}"), left)?);
        }
        match self.0.get(path) {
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
        found.or(default).ok_or_else(|| format!("${{{reference}}} has no value; write the value itself"))
    }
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
