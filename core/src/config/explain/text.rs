//! The explanations as text: one key or section, a commented configuration file, the reference document.

use super::super::aliases::{ALIASES, alias};
use super::super::{ConfigError, RunConfig, foreign, to_toml};
use super::{Key, Section, sections};
use crate::text::hanging;
use std::fmt::Write;
use strsim::levenshtein as distance;

/// Explains a key or section in lines of at most `width` characters. Also accepts the names that other frameworks use.
///
/// # Errors
/// There is no such key. The error lists the nearest names.
pub fn explain(name: &str, width: usize) -> Result<String, ConfigError> {
    let one = |key: &Key| one(key, width);
    if let Some(key) = super::key(name) {
        return Ok(one(key));
    }
    let within = |s: &&Section| s.name == name || s.name.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
    let whole: Vec<String> = sections().iter().filter(within).map(|s| explain_section(s, width)).collect();
    if !whole.is_empty() {
        return Ok(whole.join("\n"));
    }
    let leaf = name.rsplit('.').next().unwrap_or(name);
    let keys = || sections().iter().flat_map(|s| &s.keys);
    let tail = |key: &Key| key.name.rsplit('.').next().unwrap_or_default().to_owned();
    let mut found: Vec<String> = alias(name)
        .filter_map(|a| super::key(a.key).map(|k| (a, k)))
        .filter(|(_, k)| tail(k) != name)
        .map(|(a, k)| format!("{} is {}'s name{}.\n{}", a.name, a.system, remark(": ", a.remark), one(k)))
        .collect();
    found.extend(keys().filter(|k| tail(k) == leaf).map(one));
    if let Some(why) = foreign::explain_unmapped(name).filter(|_| alias(name).next().is_none()) {
        return Ok(hanging("", &format!("{name}: {why}."), 0, width));
    }
    if !found.is_empty() {
        return Ok(found.join("\n"));
    }
    let mut near: Vec<(usize, &str)> = keys()
        .map(|k| (distance(&k.name, name).min(distance(&tail(k), leaf) + 1), k.name.as_str()))
        .chain(sections().iter().map(|s| (distance(&s.name, name), s.name.as_str())))
        .collect();
    near.sort();
    let near: Vec<&str> = near.iter().take(3).map(|(_, n)| *n).collect();
    Err(ConfigError::Unexplained { name: name.to_owned(), near: near.join(", ") })
}

fn remark(before: &str, text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("{before}{text}") }
}

fn one(key: &Key, width: usize) -> String {
    let mut out = format!("{} (default {})\n", key.name, shown(key));
    let mut append = |head: &str, text: &str, indent| out.push_str(&hanging(head, text, indent, width));
    append("  ", &key.meaning, 2);
    for (name, meaning) in &key.choices {
        append("    ", &format!("\"{name}\": {meaning}"), 6);
    }
    for line in &key.limits {
        append("  allowed: ", line, 4);
    }
    let part = if key.digested {
        "part of the digest: a run cannot be resumed with another value"
    } else {
        "not part of the digest"
    };
    append("  ", part, 4);
    let known: Vec<String> =
        ALIASES.iter().filter(|a| a.key == key.name).map(|a| format!("{} ({})", a.name, a.system)).collect();
    if !known.is_empty() {
        append("  elsewhere: ", &known.join(", "), 4);
    }
    let _ = writeln!(out, "  e.g. --set {}", setting(key));
    out
}

fn explain_section(section: &Section, width: usize) -> String {
    let keys: Vec<String> = section.keys.iter().map(|key| one(key, width)).collect();
    format!("{}\n{}", hanging(&format!("[{}] ", section.name), &section.meaning, 0, width), keys.join("\n"))
}

fn setting(key: &Key) -> String {
    match &key.default {
        toml::Value::String(text) if text.is_empty() => format!("{}=…", key.name),
        toml::Value::String(text) => format!("{}={text}", key.name),
        other => format!("'{}={other}'", key.name).replace("'", if other.is_array() { "'" } else { "" }),
    }
}

fn shown(key: &Key) -> String {
    match &key.default {
        toml::Value::Float(x) => format!("{x:?}"),
        other => other.to_string().replace('\n', " "),
    }
}

/// The configuration as TOML, each key with its meaning above it in lines of at most `width` characters.
///
/// # Errors
/// The configuration cannot be serialised.
pub fn annotated(config: &RunConfig, width: usize) -> Result<String, ConfigError> {
    let mut out = String::new();
    let mut section = "";
    let comment = |out: &mut String, text: &str| {
        let lines = hanging("", text, 0, width.saturating_sub(2));
        out.extend(lines.lines().filter(|l| !l.is_empty()).map(|line| format!("# {line}\n")));
    };
    for line in to_toml(config)?.lines() {
        if let Some(name) = line.strip_prefix('[').and_then(|l| l.strip_suffix(']')) {
            section = sections().iter().find(|s| s.name == name).map_or("", |s| s.name.as_str());
            let meaning = sections().iter().find(|s| s.name == name).map_or("", |s| s.meaning.as_str());
            comment(&mut out, meaning);
        } else if let Some(key) = line.split_once(" = ").and_then(|(key, _)| super::key(&format!("{section}.{key}"))) {
            comment(&mut out, &key.meaning);
            if !key.choices.is_empty() {
                let names: Vec<String> = key.choices.iter().map(|(name, _)| format!("\"{name}\"")).collect();
                comment(&mut out, &format!("One of {}.", names.join(", ")));
            }
        }
        let _ = writeln!(out, "{line}");
    }
    Ok(out)
}

/// Generates docs/reference/configuration.md.
pub fn reference() -> String {
    let mut out = String::from(
        "# Configuration keys\n\n<!-- Generated from doc comments by `cargo run --release -p xtask -- config-docs`. \
         -->\n\nLater sources override earlier ones: the defaults, `--preset`, `--config FILE`, `--recipe`, \
         `--short-answers`, the environment variable `QUORUM_SET` (`key=value;key=value`), and then flags such as \
         `--model` and `--set KEY=VALUE`, in their order. \
         `quorum config` prints the result, and `quorum config --explain KEY` describes one key \
         with its allowed values.\n\nDefaults follow the MM-UPT paper, or its code where the paper is silent. The \
         exceptions are nucleus sampling, which is off, and `data.min_pixels`, `data.max_pixels` and \
         `eval.max_new_tokens`, whose published values are in `configs/qwen2.5-vl-*.toml`. Quorum also drops a group \
         that is tied (`vote.tie`) or has few answers (`vote.min_answered`, `vote.min_votes`), while MM-UPT's code \
         drops none.\n\nKeys that are part of \
         the run's *digest* cannot change on resume.\n",
    );
    for section in sections() {
        let _ = writeln!(
            out,
            "\n## `[{}]`\n{}\n\n| key | default | digest | meaning |\n|---|---|---|---|",
            section.name, section.meaning
        );
        for key in &section.keys {
            let leaf = key.name.rsplit('.').next().unwrap_or_default();
            let choices: Vec<String> = key.choices.iter().map(|(name, what)| format!("`\"{name}\"`: {what}")).collect();
            let parts = [key.meaning.clone(), choices.join("<br>")];
            let text: Vec<&str> = parts.iter().filter(|p| !p.is_empty()).map(String::as_str).collect();
            let digest = if key.digested { "yes" } else { "no" };
            let _ = writeln!(out, "| `{leaf}` | `{}` | {digest} | {} |", cell(&shown(key)), cell(&text.join("<br>")));
        }
    }
    out
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}
