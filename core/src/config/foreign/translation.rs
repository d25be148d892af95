//! The state of one translation: the other trainer's values, and the settings, notes and mistakes made from them.

use super::Remarks;
use super::trainer::Trainer;
use super::tree::{Tree, is_within, to_text};
use super::unmapped::{Lacking, has_no_effect};
use crate::config::aliases::{ALIASES, Alias, Conversion};
use crate::config::error::ConfigError;
use serde_json::Value;

/// A value of the other trainer, other than null.
#[derive(Debug, Clone)]
pub(super) struct Found {
    pub path: &'static str,
    pub value: Value,
}

impl Found {
    pub fn text(&self) -> String {
        to_text(&self.value)
    }
}

/// One of Quorum's settings, with the path that it was made from.
pub(super) struct Setting {
    pub from: &'static str,
    pub key: &'static str,
    pub value: toml::Value,
}

pub(super) struct Translation {
    pub trainer: Trainer,
    /// The user's values alone.
    given: Tree,
    /// The same over the trainer's defaults.
    all: Tree,
    pub settings: Vec<Setting>,
    pub remarks: Remarks,
    pub mistakes: Vec<ConfigError>,
}

impl Translation {
    pub fn new(trainer: Trainer, given: Tree) -> Self {
        let mut all = trainer.defaults();
        all.extend(&given);
        Self { trainer, given, all, settings: Vec::new(), remarks: Remarks::default(), mistakes: Vec::new() }
    }

    pub fn is_given(&self, path: &str) -> bool {
        self.given.has(path)
    }

    /// The first of these paths that has a value. The user's values come before the defaults.
    pub fn find(&mut self, paths: &[&'static str]) -> Option<Found> {
        let (given, defaults): (Vec<&'static str>, Vec<_>) = paths.iter().partition(|path| self.is_given(path));
        for path in given.into_iter().chain(defaults) {
            match self.all.get(path) {
                Ok(Value::Null) => {}
                Ok(value) => return Some(Found { path, value }),
                Err(why) => self.refuse(path, &why),
            }
        }
        None
    }

    /// As [`Self::find`], for a whole number above 0. Lower ones switch a setting off.
    pub fn find_count(&mut self, paths: &[&'static str]) -> Option<(&'static str, i64)> {
        let found = self.find(paths)?;
        let Some(count) = found.value.as_i64() else {
            self.refuse(found.path, &format!("expects a whole number, got `{}`", found.text()));
            return None;
        };
        (count > 0).then_some((found.path, count))
    }

    /// As [`Self::find`], for a switch. Returns its path if it is on.
    pub fn find_switch(&mut self, paths: &[&'static str]) -> Option<&'static str> {
        let found = self.find(paths)?;
        if !found.value.is_boolean() {
            self.refuse(found.path, &format!("expects true or false, got `{}`", found.text()));
        }
        (found.value == true).then_some(found.path)
    }

    pub fn set(&mut self, from: &'static str, key: &'static str, value: impl Into<toml::Value>) {
        self.settings.push(Setting { from, key, value: value.into() });
    }

    /// Gives `key` the value that was found.
    pub fn copy(&mut self, found: &Found, key: &'static str) {
        match toml::Value::try_from(&found.value) {
            Ok(value) => self.set(found.path, key, value),
            Err(error) => self.refuse(found.path, &error.to_string()),
        }
    }

    pub fn note(&mut self, text: impl Into<String>) {
        self.remarks.notes.push(text.into());
    }

    pub fn refuse(&mut self, path: &str, why: &str) {
        let mistake = ConfigError::Value { key: path.to_owned(), message: why.to_owned() };
        if !self.mistakes.iter().any(|earlier| earlier.to_string() == mistake.to_string()) {
            self.mistakes.push(mistake);
        }
    }

    pub fn refuse_word(&mut self, found: &Found, known: &str) {
        self.refuse(found.path, &format!("`{}` has no counterpart in Quorum, which has {known}", found.text()));
    }

    /// Converts the keys that stand alone, by the table of aliases.
    pub fn convert_plain_keys(&mut self) {
        for alias in ALIASES {
            if self.trainer.has(alias) {
                self.convert(alias);
            }
        }
    }

    fn convert(&mut self, alias: &Alias) {
        if matches!(alias.conversion, Conversion::Combined | Conversion::HintOnly) || !self.all.has(alias.name) {
            return;
        }
        let found = self.find(&[alias.name]);
        let is_off = found.as_ref().is_none_or(|found| found.value.as_i64().is_some_and(i64::is_negative));
        match (alias.conversion, found) {
            (Conversion::ZeroIfUnset, _) if is_off => self.set(alias.name, alias.key, 0),
            (Conversion::Words(words), Some(found)) => match words.iter().find(|(theirs, _)| *theirs == found.text()) {
                Some((_, ours)) => self.set(alias.name, alias.key, *ours),
                None => self.refuse_word(&found, &Vec::from_iter(words.iter().map(|(theirs, _)| *theirs)).join(", ")),
            },
            (_, Some(found)) => self.copy(&found, alias.key),
            (_, None) => {}
        }
    }

    /// Lists, notes or refuses each of the user's keys that the table of aliases lacks.
    pub fn account_for_other_keys(&mut self) {
        let paths = Vec::from_iter(self.given.paths().map(str::to_owned));
        for path in paths {
            let value = self.all.get(&path).unwrap_or_else(Value::from);
            if is_mapped(&path) || path == "defaults" {
                continue;
            }
            match Lacking::find(&path) {
                Some(lacking) if !lacking.is_neutral(&value) => {
                    let why = format!("{} has no counterpart in Quorum: {}", to_text(&value), lacking.instead);
                    if lacking.is_refused { self.refuse(&path, &why) } else { self.note(format!("{path} = {why}")) }
                }
                None if !has_no_effect(&path) && !value.is_null() => self.refuse(&path, &explain_unknown(&path)),
                _ => self.remarks.without_effect.push(path),
            }
        }
    }
}

/// Whether the table of aliases translates this path, or a mapping that it is a part of.
pub(super) fn is_mapped(path: &str) -> bool {
    ALIASES.iter().any(|alias| alias.conversion != Conversion::HintOnly && is_within(path, alias.name))
}

fn explain_unknown(path: &str) -> String {
    let distances = ALIASES.iter().map(|alias| (strsim::levenshtein(alias.name, path), alias.name));
    match distances.min().filter(|(distance, _)| *distance <= 2) {
        Some((_, nearest)) => format!("there is no such key; did you mean `{nearest}`?"),
        None => "it has no counterpart in Quorum; remove it if your experiment can do without it".to_owned(),
    }
}
