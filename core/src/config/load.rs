//! Loads a configuration from defaults, recipe, file and overrides, in increasing priority.

use super::error::ConfigError;
use super::foreign::{BaseSettings, read_overlays};
use super::merge::{at, flatten, merge, put};
use super::overlay::Overlay;
use super::{RunConfig, exported, foreign, methods, presets, prompt_files, recipes};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// Mistakes found so far.
type Mistakes = Vec<ConfigError>;

/// Changes or refuses the settings of one source before they are merged.
pub type Rewrite = fn(&mut Table, SourceKind) -> Result<(), ConfigError>;

/// Where settings come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceKind {
    /// A file or an override of the user's.
    Given,
    /// A run's own configuration.
    Resolved,
}

/// Loads configurations, and passes each of their sources through `rewrite` first.
#[derive(Clone, Copy)]
pub struct Loader {
    pub rewrite: Rewrite,
}

/// Takes all settings as they are.
const PLAIN: Loader = Loader { rewrite: |_, _| Ok(()) };

impl Loader {
    /// Merges defaults, recipe, a file and `key=value` overrides, and validates the result. The bundled recipe applies
    /// only if it is requested (`preset=NAME`) or if no file, model or data is given, so it never affects another
    /// model or data set implicitly.
    ///
    /// # Errors
    /// Reports all errors together: unknown keys, wrong types, values out of range and conflicting settings.
    pub fn load(self, file: Option<&Path>, overrides: &[String]) -> Result<RunConfig, ConfigError> {
        gather(BaseSettings::Given(file), overrides, self.rewrite).settle()
    }

    /// Reads the resolved configuration of a run directory, with overrides.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn load_resolved(self, file: &Path, overrides: &[String]) -> Result<RunConfig, ConfigError> {
        gather(BaseSettings::Resolved(Overlay::read(file)?), overrides, self.rewrite).settle()
    }

    /// Parses the text of a resolved configuration. Errors name its `origin`.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn parse_resolved(self, text: &str, origin: &str) -> Result<RunConfig, ConfigError> {
        gather(BaseSettings::Resolved(Overlay::parse(text, origin.to_owned())?), &[], self.rewrite).settle()
    }

    /// Like [`Self::load`], but returns a best-effort configuration with its recipe and all errors instead of failing.
    pub fn examine(self, file: Option<&Path>, overrides: &[String]) -> Examined {
        let Gathered { config, recipe, method, mistakes, remarks, prompt_files, is_foreign } =
            gather(BaseSettings::Given(file), overrides, self.rewrite);
        let foreign::Remarks { notes, without_effect } = remarks;
        let mistakes = mistakes.iter().flat_map(ConfigError::mistakes).collect();
        let config = config.unwrap_or_default();
        Examined { config, recipe, method, mistakes, notes, without_effect, prompt_files, is_foreign }
    }
}

/// [`Loader::load`] for settings that Quorum itself has put together.
///
/// # Errors
/// As [`Loader::load`].
pub fn load(file: Option<&Path>, overrides: &[String]) -> Result<RunConfig, ConfigError> {
    PLAIN.load(file, overrides)
}

/// [`Loader::examine`] for such settings.
pub fn examine(file: Option<&Path>, overrides: &[String]) -> Examined {
    PLAIN.examine(file, overrides)
}

/// Parses what [`to_toml`] has written, as in the reply to Join.
///
/// # Errors
/// As [`load`].
pub fn from_toml(text: &str, origin: &str) -> Result<RunConfig, ConfigError> {
    PLAIN.parse_resolved(text, origin)
}

/// The configuration with these `key=value` settings, each of which changes only its own key.
///
/// # Errors
/// As [`load`].
pub fn apply_settings(config: &RunConfig, overrides: &[String]) -> Result<RunConfig, ConfigError> {
    let known = to_table(&RunConfig::default())?;
    let mut table = to_table(config)?;
    let mut mistakes = Mistakes::new();
    for item in overrides {
        let Overlay { table: settings, origin, .. } = Overlay::setting(item, &known)?;
        merge(&mut table, settings, &known, "", &origin, &mut mistakes);
    }
    finish(table, &known, mistakes).settle()
}

/// The dotted keys that a file and overrides set themselves, without those of recipes and presets.
pub fn list_given_keys(file: Option<&Path>, overrides: &[String]) -> BTreeSet<String> {
    let known = to_table(&RunConfig::default()).unwrap_or_default();
    let mut keys = Vec::new();
    for mut overlay in read_overlays(BaseSettings::Given(file), overrides, &known, &mut Mistakes::new()).overlays {
        if overlay.is_translated {
            // It only suits the other trainer's memory, so `--device auto` may choose another.
            overlay.take("train", "micro_batch_tokens");
        }
        flatten(&overlay.table, "", &mut keys);
    }
    keys.into_iter().collect()
}

/// A best-effort configuration, with the errors found while loading it.
#[derive(Debug, Default)]
pub struct Examined {
    /// Values that cannot be parsed are replaced by their defaults.
    pub config: RunConfig,
    /// The recipe that it builds on.
    pub recipe: Option<&'static str>,
    /// The method that was selected by name.
    pub method: Option<&'static str>,
    /// One message per error.
    pub mistakes: Vec<String>,
    /// If settings of another trainer were translated: where Quorum trains differently.
    pub notes: Vec<String>,
    /// That trainer's keys that have no effect on the result.
    pub without_effect: Vec<String>,
    /// The files that prompts were read from.
    pub prompt_files: Vec<PathBuf>,
    /// Whether any key is another trainer's.
    pub is_foreign: bool,
}

/// The resolved configuration as TOML.
pub fn to_toml(config: &RunConfig) -> Result<String, ConfigError> {
    toml::to_string_pretty(config).map_err(|e| ConfigError::Invalid(vec![e.to_string()]))
}

/// The resolved configuration as a table. Goes through the text, because a direct conversion would widen f32 to f64 and
/// add spurious digits.
pub fn to_table(config: &RunConfig) -> Result<Table, ConfigError> {
    to_toml(config)?.parse().map_err(|e: toml::de::Error| ConfigError::Invalid(vec![e.to_string()]))
}

#[derive(Default)]
struct Gathered {
    config: Option<RunConfig>,
    recipe: Option<&'static str>,
    method: Option<&'static str>,
    mistakes: Mistakes,
    remarks: foreign::Remarks,
    prompt_files: Vec<PathBuf>,
    is_foreign: bool,
}

impl Gathered {
    /// Returns the configuration, or all errors together.
    fn settle(mut self) -> Result<RunConfig, ConfigError> {
        match (self.config, self.mistakes.len()) {
            (Some(config), 0) => Ok(config),
            (_, 1) => Err(self.mistakes.remove(0)),
            _ => Err(ConfigError::Invalid(self.mistakes.iter().flat_map(ConfigError::mistakes).collect())),
        }
    }
}

fn gather(base: BaseSettings, overrides: &[String], rewrite: Rewrite) -> Gathered {
    let mut mistakes = Mistakes::new();
    let known = match to_table(&RunConfig::default()) {
        Ok(table) => table,
        Err(e) => return Gathered { mistakes: vec![e], ..Gathered::default() },
    };
    let mut table = known.clone();
    let has_file = !matches!(base, BaseSettings::Given(None));
    let is_resolved = matches!(base, BaseSettings::Resolved(_));
    let first_unresolved = usize::from(is_resolved);
    let foreign::Translated { mut overlays, remarks, has_defaults } =
        read_overlays(base, overrides, &known, &mut mistakes);
    let is_foreign = overlays.iter().any(|overlay| overlay.is_translated);
    for (index, overlay) in overlays.iter_mut().enumerate() {
        let kind = if index < first_unresolved { SourceKind::Resolved } else { SourceKind::Given };
        mistakes.extend(rewrite(&mut overlay.table, kind).err());
    }
    overlays.iter_mut().skip(first_unresolved).for_each(Overlay::normalize_sources);
    let prompt_files = prompt_files::resolve(&mut overlays, first_unresolved, &mut mistakes);

    let (method, fitting) = methods::apply(&mut overlays).map_err(|e| mistakes.push(e)).ok().flatten().unzip();
    let recipe = recipes::chosen(&mut overlays, has_file || has_defaults, fitting).unwrap_or_else(|e| {
        mistakes.push(e);
        None
    });
    let base = recipe.map(recipes::overlay).transpose().unwrap_or_else(|e| {
        mistakes.push(e);
        None
    });
    let by_steps = counts_steps(base.iter().chain(&overlays), &mut mistakes);
    // A run's stored configuration has every key, so its start model has nothing to add.
    let of_model = exported::read(if is_resolved { &[] } else { &overlays }).unwrap_or_else(|e| {
        mistakes.push(e);
        None
    });
    for Overlay { table: settings, origin, .. } in base.into_iter().chain(of_model) {
        merge(&mut table, settings, &known, "", &origin, &mut mistakes);
    }
    presets::apply(&mut table, overlays.iter().map(|o| &o.table));
    for Overlay { table: settings, origin, .. } in overlays {
        merge(&mut table, settings, &known, "", &origin, &mut mistakes);
    }
    if by_steps {
        put(&mut table, "run.epochs", Value::Float(0.0));
    }
    Gathered { recipe, method, remarks, prompt_files, is_foreign, ..finish(table, &known, mistakes) }
}

/// Whether `run.steps` comes from a higher-priority source than `run.epochs`.
/// A source may set both only if one is 0, as in a resolved configuration.
fn counts_steps<'a>(layers: impl Iterator<Item = &'a Overlay>, mistakes: &mut Mistakes) -> bool {
    let mut by_steps = false;
    for layer in layers {
        match (layer.has("run", "steps"), layer.has("run", "epochs")) {
            (true, false) => by_steps = true,
            (false, true) => by_steps = false,
            (false, false) => {}
            (true, true) => {
                by_steps = false;
                let run = layer.table.get("run");
                let number =
                    |key: &str| run?.get(key)?.as_float().or_else(|| Some(run?.get(key)?.as_integer()? as f64));
                if number("steps").zip(number("epochs")).is_some_and(|(steps, epochs)| steps > 0.0 && epochs > 0.0) {
                    let message = format!("{} sets run.steps, too; set one of them", layer.origin);
                    mistakes.push(ConfigError::Value { key: "run.epochs".into(), message });
                }
            }
        }
    }
    by_steps
}

fn finish(table: Table, known: &Table, mut mistakes: Mistakes) -> Gathered {
    let config: RunConfig = match Value::Table(table.clone()).try_into() {
        Ok(config) => config,
        Err(whole) => {
            let before = mistakes.len();
            let rest = without_unreadable(&table, known, &mut mistakes);
            match Value::Table(rest).try_into() {
                Ok(config) if mistakes.len() > before => config,
                _ => {
                    mistakes.push(unreadable("configuration", &whole));
                    return Gathered { mistakes, ..Gathered::default() };
                }
            }
        }
    };
    if let Err(e) = super::validate::validate(&config) {
        mistakes.push(e);
    }
    Gathered { config: Some(config), mistakes, ..Gathered::default() }
}

fn unreadable(key: &str, error: &toml::de::Error) -> ConfigError {
    ConfigError::Value { key: key.to_owned(), message: error.message().to_owned() }
}

/// Replaces each value that cannot be deserialised with its default, and records an error for it.
fn without_unreadable(table: &Table, known: &Table, mistakes: &mut Mistakes) -> Table {
    let mut readable = known.clone();
    let mut keys = Vec::new();
    flatten(table, "", &mut keys);
    for key in keys {
        let Some(value) = at(table, &key).filter(|v| Some(*v) != at(known, &key)) else { continue };
        let mut alone = known.clone();
        put(&mut alone, &key, value.clone());
        match Value::Table(alone).try_into::<RunConfig>() {
            Ok(_) => put(&mut readable, &key, value.clone()),
            Err(e) => mistakes.push(unreadable(&key, &e)),
        }
    }
    readable
}
