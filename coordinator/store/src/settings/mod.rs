//! Loads configurations that any release has stored, or that a user wrote for one.

mod digests;
mod younger;

pub use digests::choose_digest;

use quorum_core::config::{self, ConfigError, Loader, RunConfig, SourceKind};
use serde_json::Value as Json;
use std::collections::BTreeSet;
use toml::{Table, Value};
use younger::list_legacy_values;

/// The version of `data.rules` in 0.4.0.
pub(crate) const LAST_DATA_RULES: i64 = 8;

/// Loads every configuration that comes from a user or from a run directory.
pub const LOADER: Loader = Loader { rewrite };

const ONE_VERSION: &str = "Quorum has only its newest rules now, also for stored runs. To repeat an experiment under \
                           older rules, install Quorum 0.4.0";

/// The keys that no longer exist, each with what Quorum does instead.
const RETIRED: [(&str, &str); 7] = [
    ("data.rules", ONE_VERSION),
    ("vote.rules", ONE_VERSION),
    ("pool.rules", ONE_VERSION),
    ("rollout.anchor_share", "sentinel.drift is on by default, and finds drift with fewer responses"),
    ("rollout.repeats", "A step has a prompt twice only if it has more prompts than the data"),
    ("data.answer_lists", "A list in the answer column always holds the accepted answers"),
    ("learner.share_prefixes", "Shared prefixes are always computed once, which changes only rounding"),
];

fn rewrite(settings: &mut Table, kind: SourceKind) -> Result<(), ConfigError> {
    let is_stored = kind == SourceKind::Resolved || has_every_first_key(settings);
    if kind == SourceKind::Resolved {
        keep_times_as_text(settings);
    }
    let mut refusals = Vec::new();
    for (key, instead) in RETIRED {
        if remove_setting(settings, key).is_some() && !is_stored {
            refusals.push(format!("{key} no longer exists, so remove it. {instead}"));
        }
    }
    if kind == SourceKind::Resolved {
        add_younger_keys(settings);
    }
    if refusals.is_empty() { Ok(()) } else { Err(ConfigError::Invalid(refusals)) }
}

fn remove_setting(settings: &mut Table, key: &str) -> Option<Value> {
    let (section, name) = key.split_once('.')?;
    settings.get_mut(section)?.as_table_mut()?.remove(name)
}

/// The version of `data.rules` in a stored configuration.
pub(crate) fn read_data_rules(settings: &Table) -> i64 {
    let is_past_versions = config::at(settings, "data.render_on_demand").is_some();
    let unnamed = if is_past_versions { LAST_DATA_RULES } else { 1 };
    config::at(settings, "data.rules").and_then(Value::as_integer).unwrap_or(unnamed)
}

/// Takes those formats out of a stored schema that its release did not follow, so that its labels still fit.
fn keep_times_as_text(settings: &mut Table) {
    let unfollowed: &[&str] = match read_data_rules(settings) {
        ..=3 => &["date-time", "time"],
        4..=7 => &["time"],
        _ => return,
    };
    let text = config::at(settings, "data.schema").and_then(Value::as_str).unwrap_or_default();
    let Ok(stored) = serde_json::from_str::<Json>(text) else { return };
    let mut schema = stored.clone();
    remove_formats(&mut schema, unfollowed);
    if schema != stored {
        config::put(settings, "data.schema", schema.to_string().into());
    }
}

fn remove_formats(schema: &mut Json, formats: &[&str]) {
    match schema {
        Json::Object(keys) => {
            keys.retain(|key, value| key != "format" || !formats.iter().any(|format| value == format));
            keys.values_mut().for_each(|inner| remove_formats(inner, formats));
        }
        Json::Array(items) => items.iter_mut().for_each(|inner| remove_formats(inner, formats)),
        _ => {}
    }
}

/// Whether the settings have every key of the first release, as only a file that Quorum wrote does.
fn has_every_first_key(settings: &Table) -> bool {
    let mut keys = Vec::new();
    config::flatten(&config::to_table(&RunConfig::default()).unwrap_or_default(), "", &mut keys);
    let younger = BTreeSet::from_iter(list_legacy_values().map(|(key, _)| key));
    keys.iter().all(|key| younger.contains(key.as_str()) || config::at(settings, key).is_some())
}

fn add_younger_keys(settings: &mut Table) {
    for (key, value) in list_legacy_values() {
        insert_if_missing(settings, key, value);
    }
}

fn insert_if_missing(table: &mut Table, key: &str, value: Value) {
    let Some((section, rest)) = key.split_once('.') else {
        table.entry(key).or_insert(value);
        return;
    };
    if let Value::Table(inner) = table.entry(section).or_insert_with(|| Table::new().into()) {
        insert_if_missing(inner, rest, value);
    }
}

/// The settings that let the command which began a run resume it, although the defaults of some keys have changed.
/// `given` are the keys that the command sets itself, and `now` is its configuration.
pub fn list_kept_settings(began_with: &RunConfig, now: &RunConfig, given: &BTreeSet<String>) -> Vec<String> {
    let mut kept = Vec::new();
    let stored = config::to_table(began_with).unwrap_or_default();
    // Any other suffix is a part of the user's prompt.
    let is_default = |config: &RunConfig| ["", "method"].contains(&config.data.suffix.as_str());
    let suffix = (is_default(began_with) && is_default(now)).then_some("data.suffix");
    for key in ["sentinel.on_trip", "data.add_columns", "eval.rewards"].into_iter().chain(suffix) {
        if let Some(value) = config::at(&stored, key).filter(|_| !given.contains(key)) {
            kept.push(format!("{key}={value}"));
        }
    }
    // These are what the recipes that voters have implied differ in.
    if began_with.teacher.has_voters() && !given.contains("recipe") {
        if !given.contains("replay.share") {
            kept.push(format!("replay.share={}", began_with.replay.share));
        }
        if !given.contains("run.epochs") && !given.contains("run.steps") {
            kept.push(format!("run.steps={}", began_with.run.steps));
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::younger::YOUNGER;
    use super::*;

    fn load(setting: &str) -> Result<RunConfig, String> {
        LOADER.load(None, &[setting.to_owned()]).map_err(|error| error.to_string())
    }

    #[test]
    fn every_younger_key_exists_and_has_a_value_of_its_type() {
        let defaults = config::to_table(&RunConfig::default()).unwrap();
        assert_eq!(list_legacy_values().count(), YOUNGER.concat().len());
        for (key, value) in list_legacy_values() {
            assert!(config::at(&defaults, key).is_some_and(|default| default.same_type(&value)), "{key}");
        }
    }

    #[test]
    fn a_stored_run_gets_the_legacy_value_of_a_key_that_it_lacks() {
        let today = load("run.seed=5").unwrap();
        let text = config::to_toml(&today).unwrap();
        assert_eq!(LOADER.parse_resolved(&text, "today").unwrap(), today);
        let older = LOADER.parse_resolved(&text.replace("\ndrift = true\n", "\n"), "older").unwrap();
        assert_eq!([today.sentinel.drift, older.sentinel.drift], [true, false]);
    }

    #[test]
    fn a_retired_key_is_refused_with_what_is_done_instead() {
        for (key, instead) in RETIRED {
            let refusal = load(&format!("{key}=false")).unwrap_err();
            assert!(refusal.contains(&format!("{key} no longer exists, so remove it. {instead}")), "{refusal}");
        }
    }

    #[test]
    fn only_a_file_that_quorum_wrote_may_name_older_rules() {
        let today = load("run.seed=5").unwrap();
        let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        let stored = config::to_toml(&today).unwrap().replace("[data]\n", "[data]\nrules = 2\n");
        std::fs::write(&file, stored).unwrap();
        assert_eq!(LOADER.load(Some(file.path()), &[]).unwrap(), today);
        std::fs::write(&file, "preset = 'digits'\n[data]\nrules = 2\n").unwrap();
        assert!(LOADER.load(Some(file.path()), &[]).unwrap_err().to_string().contains("data.rules no longer"));
    }
}
