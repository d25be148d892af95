//! Documents every key: its meaning, default, allowed values, whether it is in the digest, and its names in other
//! frameworks. Meanings come from the fields' doc comments, so the code, `quorum config` and
//! docs/reference/configuration.md share one text.

mod source;
#[cfg(test)]
mod tests;
mod text;

pub use text::{annotated, explain, reference};

use super::merge::{at, put};
use super::{RunConfig, digest};
use source::{Type, snake, types};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use toml::{Table, Value};

/// The source files that define the configuration types.
const SOURCES: [&str; 17] = [
    include_str!("../mod.rs"),
    include_str!("../sections/run.rs"),
    include_str!("../sections/sentinel.rs"),
    include_str!("../sections/cache.rs"),
    include_str!("../sections/data.rs"),
    include_str!("../sections/rollout.rs"),
    include_str!("../sections/teacher.rs"),
    include_str!("../sections/pool.rs"),
    include_str!("../sections/forgetting.rs"),
    include_str!("../sections/judge.rs"),
    include_str!("../sections/objective.rs"),
    include_str!("../sections/cluster.rs"),
    include_str!("../train.rs"),
    include_str!("../../vote/rule.rs"),
    include_str!("../../reward/mod.rs"),
    include_str!("../../answer/mod.rs"),
    include_str!("../../answer/extract/mod.rs"),
];

/// The documentation of one configuration key.
#[derive(Debug, Clone, PartialEq)]
pub struct Key {
    /// The full dotted name.
    pub name: String,
    pub meaning: String,
    /// The default, as a TOML value.
    pub default: Value,
    /// Name and meaning of each enum variant; empty for numbers, strings and booleans.
    pub choices: Vec<(String, String)>,
    /// The validation messages for out-of-range values.
    pub limits: Vec<String>,
    /// Whether the key is part of the digest, and so cannot change on resume.
    pub digested: bool,
}

/// A section, in the order of the resolved file.
#[derive(Debug, Clone, PartialEq)]
pub struct Section {
    /// The full dotted name.
    pub name: String,
    pub meaning: String,
    pub keys: Vec<Key>,
}

/// All sections.
pub fn sections() -> &'static [Section] {
    static ALL: OnceLock<Vec<Section>> = OnceLock::new();
    ALL.get_or_init(|| {
        let known: BTreeMap<String, Type> = SOURCES.iter().flat_map(|text| types(text)).collect();
        let defaults = super::to_table(&RunConfig::default()).unwrap_or_default();
        let mut all = Vec::new();
        if let Some(root) = known.get("RunConfig") {
            gather(&known, root, "", &defaults, &mut all);
        }
        all
    })
}

/// A key by its dotted name.
pub fn key(name: &str) -> Option<&'static Key> {
    sections().iter().flat_map(|s| &s.keys).find(|k| k.name == name)
}

fn gather(known: &BTreeMap<String, Type>, of: &Type, prefix: &str, defaults: &Table, out: &mut Vec<Section>) {
    let mut section = Section { name: prefix.to_owned(), meaning: meaning(&of.comment), keys: Vec::new() };
    let mut inner = Vec::new();
    for member in &of.members {
        let name = if prefix.is_empty() { member.name.clone() } else { format!("{prefix}.{}", member.name) };
        let choice = known.get(&member.kind);
        match (choice, at(defaults, &name)) {
            (Some(t), Some(Value::Table(_))) if !t.is_enum => gather(known, t, &name, defaults, &mut inner),
            (t, Some(default)) => {
                let choices = t
                    .filter(|t| t.is_enum)
                    .map_or_else(Vec::new, |t| t.members.iter().map(|v| (snake(&v.name), v.comment.clone())).collect());
                let digested = digested(&name, default, &choices, defaults);
                let limits = limits(&name, default, defaults);
                section.keys.push(Key {
                    meaning: member.comment.clone(),
                    default: default.clone(),
                    name,
                    choices,
                    limits,
                    digested,
                });
            }
            _ => {}
        }
    }
    if !section.keys.is_empty() {
        out.push(section);
    }
    out.extend(inner);
}

/// Strips the leading section name from a section's doc comment.
fn meaning(comment: &str) -> String {
    let rest = comment.strip_prefix('`').and_then(|c| c.split_once("`: ")).map_or(comment, |(_, rest)| rest);
    let mut letters = rest.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

/// Whether another value changes the digest.
fn digested(name: &str, default: &Value, choices: &[(String, String)], defaults: &Table) -> bool {
    let other = match default {
        Value::Integer(n) => Value::Integer(n + 1),
        Value::Float(x) => Value::Float(x + 0.25),
        Value::Boolean(b) => Value::Boolean(!b),
        Value::String(now) => {
            let choice = choices.iter().map(|(name, _)| name).find(|name| *name != now);
            Value::String(choice.cloned().unwrap_or_else(|| format!("{now}x")))
        }
        Value::Array(_) => Value::Array(vec![Value::String("x".into())]),
        _ => return true,
    };
    with(name, other, defaults).is_none_or(|c| digest(&c) != digest(&RunConfig::default()))
}

/// Probes a numeric key with extreme values and returns the validation messages.
fn limits(name: &str, default: &Value, defaults: &Table) -> Vec<String> {
    let probes: Vec<Value> = match default {
        Value::Integer(_) => [0, u32::MAX.into()].map(Value::Integer).into(),
        Value::Float(_) => [-1.0, 0.0, 1e30].map(Value::Float).into(),
        _ => return Vec::new(),
    };
    let mut messages: Vec<String> = Vec::new();
    for probe in probes {
        let Some(c) = with(name, probe, defaults) else { continue };
        let wrong = super::validate::validate(&c).err().map_or_else(Vec::new, |e| e.mistakes());
        messages.extend(wrong.into_iter().filter(|line| line.starts_with(name) && line.contains("must")));
    }
    messages.dedup();
    messages
}

fn with(name: &str, value: Value, defaults: &Table) -> Option<RunConfig> {
    let mut table = defaults.clone();
    put(&mut table, name, value);
    Value::Table(table).try_into().ok()
}
