//! The state of one translation: the other trainer's values, and the settings, notes and mistakes made from them.

use super::trainer::Trainer;
use super::tree::{Tree, is_within, to_text};
use super::unmapped::{Lacking, has_no_effect};
use super::{Given, Remarks, combined, rewards, trl};
use crate::config::aliases::{ALIASES, Alias, Conversion};
use crate::config::error::ConfigError;
use crate::config::merge::{MAX_MISTAKES, at, coerce};
use crate::config::overlay::scalar;
use serde_json::Value;
use toml::Table;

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

    /// The value as a number, also if it stands in quotes.
    pub fn number(&self) -> Option<f64> {
        self.text().trim().parse().ok()
    }

    /// The items of a list, or of text that commas separate.
    pub fn list_words(&self) -> Vec<String> {
        match &self.value {
            Value::Array(items) => items.iter().map(to_text).collect(),
            other => to_text(other).split(',').map(|word| word.trim().to_owned()).collect(),
        }
    }
}

/// One of Quorum's settings, with the path that it was made from.
pub(super) struct Setting {
    pub from: &'static str,
    pub key: &'static str,
    pub value: toml::Value,
}

pub(super) struct Translation<'a> {
    pub trainer: Trainer,
    /// Whether the trainer's defaults apply. If not, each of its keys is translated alone.
    pub has_defaults: bool,
    /// Whether Quorum's own keys replace the trainer's reward.
    pub has_own_reward: bool,
    /// The user's values alone.
    given: Tree,
    /// The same over the trainer's defaults.
    all: Tree,
    /// Quorum's defaults, which show the type of each key.
    known: &'a Table,
    pub settings: Vec<Setting>,
    pub remarks: Remarks,
    pub mistakes: Vec<ConfigError>,
}

impl<'a> Translation<'a> {
    pub fn new(trainer: Trainer, given: &Given, known: &'a Table) -> Self {
        let has_defaults = given.is_experiment();
        let mut all = if has_defaults { trainer.defaults() } else { Tree::default() };
        all.extend(&given.foreign);
        Self {
            trainer,
            has_defaults,
            has_own_reward: given.chooses_reward(),
            given: given.foreign.clone(),
            all,
            known,
            settings: Vec::new(),
            remarks: Remarks::default(),
            mistakes: Vec::new(),
        }
    }

    /// Turns the other trainer's values into settings, notes and mistakes.
    pub fn run(&mut self) {
        let name = self.trainer.name();
        if self.has_defaults {
            self.note(format!(
                "the settings are read as {name}'s, with its defaults; `quorum config` shows the result"
            ));
        }
        self.convert_plain_keys();
        if self.trainer == Trainer::Trl {
            trl::convert(self);
        } else {
            combined::convert(self);
        }
        combined::convert_trackers(self);
        rewards::convert(self);
        self.account_for_other_keys();
        if self.has_defaults {
            self.remarks.notes.extend(self.trainer.differences());
        } else {
            let name_setting = |setting: &Setting| format!("{} sets {} = {}", setting.from, setting.key, setting.value);
            self.remarks.notes.extend(self.settings.iter().map(name_setting));
        }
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
        let Some(count) = found.number().filter(|number| number.fract() == 0.0) else {
            self.refuse(found.path, &format!("expects a whole number, got `{}`", found.text()));
            return None;
        };
        (count > 0.0).then_some((found.path, count as i64))
    }

    /// As [`Self::find`], for a switch. Returns its path if it is on.
    pub fn find_switch(&mut self, paths: &[&'static str]) -> Option<&'static str> {
        let found = self.find(paths)?;
        let is_on = found.text().to_lowercase().parse::<bool>();
        if is_on.is_err() {
            self.refuse(found.path, &format!("expects true or false, got `{}`", found.text()));
        }
        (is_on == Ok(true)).then_some(found.path)
    }

    /// Gives `key` a value, in place of any earlier one. A value of the wrong type is refused under the name `from`.
    pub fn set(&mut self, from: &'static str, key: &'static str, value: impl Into<toml::Value>) {
        let typed = match (at(self.known, key), value.into()) {
            (Some(usual), toml::Value::String(text)) if !usual.is_str() => coerce(usual, scalar(text.trim()), key),
            (Some(usual), value) if !usual.is_str() => coerce(usual, value, key),
            (_, value) => Ok(value),
        };
        self.settings.retain(|earlier| earlier.key != key);
        match typed {
            Ok(value) => self.settings.push(Setting { from, key, value }),
            Err(ConfigError::Value { message, .. }) => self.refuse(from, &message),
            Err(other) => self.mistakes.push(other),
        }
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
        let is_known = self.mistakes.iter().any(|earlier| earlier.to_string() == mistake.to_string());
        if !is_known && self.mistakes.len() < MAX_MISTAKES {
            self.mistakes.push(mistake);
        }
    }

    pub fn refuse_word(&mut self, found: &Found, known: &str) {
        self.refuse(found.path, &format!("`{}` has no counterpart in Quorum, which has {known}", found.text()));
    }

    /// Converts the keys that stand alone, by the table of aliases.
    fn convert_plain_keys(&mut self) {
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
        let is_off = found.as_ref().is_none_or(|found| found.number().is_some_and(|number| number < 0.0));
        match (alias.conversion, found) {
            (Conversion::ZeroIfUnset, _) if is_off => self.set(alias.name, alias.key, 0),
            (Conversion::Words(words), Some(found)) => match words
                .iter()
                .find(|(theirs, _)| theirs.eq_ignore_ascii_case(&found.text()))
            {
                Some((_, ours)) => self.set(alias.name, alias.key, *ours),
                None => self.refuse_word(&found, &Vec::from_iter(words.iter().map(|(theirs, _)| *theirs)).join(", ")),
            },
            (_, Some(found)) => self.copy(&found, alias.key),
            (_, None) => {}
        }
    }

    /// Lists, notes or refuses each of the user's keys that the table of aliases lacks.
    fn account_for_other_keys(&mut self) {
        let paths = Vec::from_iter(self.given.paths().map(str::to_owned));
        let mut unknown = Vec::new();
        for path in paths {
            if is_mapped(&path) || path == "defaults" {
                continue;
            }
            let value = self.all.get(&path).unwrap_or_else(Value::from);
            match Lacking::find(&path) {
                Some(lacking) if !lacking.is_neutral(&value) => {
                    let why = format!("{:.200} has no counterpart in Quorum: {}", to_text(&value), lacking.instead);
                    if lacking.is_refused { self.refuse(&path, &why) } else { self.note(format!("{path} = {why}")) }
                }
                None if !has_no_effect(&path) && !value.is_null() => unknown.push(path),
                _ => self.remarks.without_effect.push(path),
            }
        }
        if !unknown.is_empty() {
            self.mistakes.push(ConfigError::Invalid(vec![self.describe_unknown_keys(&unknown)]));
        }
    }

    fn describe_unknown_keys(&self, paths: &[String]) -> String {
        let mut names = Vec::from_iter(paths.iter().take(MAX_MISTAKES).map(|path| self.name_unknown_key(path)));
        if paths.len() > MAX_MISTAKES {
            names.push(format!("and {} more", paths.len() - MAX_MISTAKES));
        }
        format!(
            "unknown keys among {}'s: {}. Quorum cannot train as they ask; replace each with the setting that does the \
             same here, as `quorum config` lists them",
            self.trainer.name(),
            names.join(", ")
        )
    }

    fn name_unknown_key(&self, path: &str) -> String {
        let mut names = Vec::from_iter(ALIASES.iter().filter(|alias| self.trainer.has(alias)).map(|a| a.name.into()));
        crate::config::flatten(self.known, "", &mut names);
        let distances = names.iter().map(|name| (strsim::levenshtein(name, path), name));
        match distances.min().filter(|(distance, _)| *distance <= 2) {
            Some((_, nearest)) => format!("`{path}` (did you mean `{nearest}`?)"),
            None => format!("`{path}`"),
        }
    }
}

/// Whether the table of aliases translates this path, or a mapping that it is a part of.
pub(super) fn is_mapped(path: &str) -> bool {
    ALIASES.iter().any(|alias| alias.conversion != Conversion::HintOnly && is_within(path, alias.name))
}
