//! Translates the YAML files and dotted overrides of EasyR1, MM-UPT and verl into Quorum's settings.
//!
//! Each of their keys is translated by the table in `aliases.rs`, listed as having no effect, or refused by name.
//! Quorum's own keys may stand beside theirs.

mod combined;
#[cfg(test)]
mod tests;
mod trainer;
mod translation;
mod tree;
mod unmapped;

pub(super) use trainer::is_foreign_section;

use super::error::ConfigError;
use super::merge::at;
use super::overlay::Overlay;
use std::path::Path;
use toml::Table;
use trainer::Trainer;
use translation::{Translation, is_mapped};
use tree::Tree;
use unmapped::{Lacking, has_no_effect};

/// Stands among the overrides if some were given without `--set`, as those trainers take them. They are then translated
/// even without a YAML file. Otherwise such a key gets a hint, because a translation would change many defaults.
pub const BARE_OVERRIDES: &str = "overrides=bare";

/// The entries of Hydra's `defaults` that bring in verl's own defaults.
const STOCK_INCLUDES: &str = "_self_ ppo_trainer ppo_megatron_trainer reward_manager@reward_manager dp_actor legacy_data \
                              dp_ref rollout hf_model dp_critic dp_reward_loop dp_reward_model rollout_correction";

/// What the user should know about a translation.
#[derive(Debug, Default)]
pub(super) struct Remarks {
    pub notes: Vec<String>,
    pub without_effect: Vec<String>,
}

pub(super) struct Translated {
    /// Lowest priority first.
    pub overlays: Vec<Overlay>,
    pub remarks: Remarks,
}

fn is_yaml(file: &Path) -> bool {
    file.extension().is_some_and(|extension| ["yaml", "yml"].iter().any(|yaml| extension.eq_ignore_ascii_case(yaml)))
}

/// Whether the file or the overrides are to be translated.
pub(super) fn applies(file: Option<&Path>, overrides: &[String]) -> bool {
    file.map_or_else(|| overrides.iter().any(|item| item == BARE_OVERRIDES), is_yaml)
}

/// Why another trainer's key needs no translation or has none. `None` if it is not known to be theirs.
pub(super) fn explain_unmapped(path: &str) -> Option<String> {
    if let Some(lacking) = Lacking::find(path) {
        return Some(format!("it has no counterpart in Quorum: {}", lacking.instead));
    }
    if path.ends_with(".val_generations_to_log") || path.ends_with(".log_val_generations") {
        return Some("Quorum keeps validation responses anyway, in eval-STEP.jsonl and the dashboard".to_owned());
    }
    let section = path.split('.').next().unwrap_or_default();
    if has_no_effect(path) && (section == "data" || is_foreign_section(section)) {
        return Some("in EasyR1 and verl it has no effect on the result, and Quorum does not need it".to_owned());
    }
    is_foreign_section(section).then(|| "it has no counterpart in Quorum".to_owned())
}

/// Whether a key is another trainer's. Only the section `data` is both theirs and ours, and there a key of ours wins.
fn is_foreign(path: &str, known: &Table) -> bool {
    let section = path.split('.').next().unwrap_or_default();
    let is_listed = || is_mapped(path) || has_no_effect(path) || Lacking::find(path).is_some();
    is_foreign_section(section) || (section == "data" && is_listed() && at(known, path).is_none())
}

/// The settings that the user gave, sorted by whose they are.
#[derive(Default)]
struct Given {
    /// The other trainer's keys, of the file and the overrides.
    foreign: Tree,
    /// Those of the overrides alone.
    overridden: Tree,
    /// Quorum's own keys: the file's, and then each override.
    own: Vec<Overlay>,
    /// How many of `own` precede the first override that is foreign.
    own_before: Option<usize>,
}

impl Given {
    fn read(file: Option<&Path>, overrides: &[String], known: &Table) -> Result<Self, ConfigError> {
        let mut given = Self::default();
        if let Some(file) = file {
            given.read_file(file, known)?;
        }
        for item in overrides.iter().filter(|item| *item != BARE_OVERRIDES) {
            // Hydra marks a new key with plus signs.
            let item = item.trim_start_matches('+');
            match item.split_once('=').filter(|(path, _)| is_foreign(path.trim(), known)) {
                Some((path, text)) => {
                    given.overridden.set_text(path.trim(), text);
                    given.own_before.get_or_insert(given.own.len());
                }
                None => given.own.push(Overlay::setting(&lift_null_limit(item), known)?),
            }
        }
        given.foreign.extend(&given.overridden);
        Ok(given)
    }

    fn read_file(&mut self, file: &Path, known: &Table) -> Result<(), ConfigError> {
        let origin = file.display().to_string();
        let text =
            crate::encoding::read_text(file).map_err(|source| ConfigError::Read { path: origin.clone(), source })?;
        let tree = Tree::parse(&text).map_err(|message| ConfigError::Yaml { origin: origin.clone(), message })?;
        check_includes(&tree)?;

        let mut own = Overlay::empty(&origin);
        for path in tree.paths().filter(|path| !is_foreign(path, known)) {
            let value = tree.get(path).map_err(|message| ConfigError::Value { key: path.to_owned(), message })?;
            // Null, which TOML lacks, lifts a limit on pixels.
            let off = at(known, path).filter(|_| is_mapped(path)).cloned();
            if let Some(value) = toml::Value::try_from(value).ok().or(off) {
                own.set(path, value);
            }
        }
        self.foreign = tree.filter(|path| is_foreign(path, known));
        self.own.push(own);
        Ok(())
    }
}

/// Null lifts a limit on pixels, as 0 does here.
fn lift_null_limit(item: &str) -> String {
    match item.split_once('=') {
        Some((key @ ("data.min_pixels" | "data.max_pixels"), "null" | "None")) => format!("{key}=0"),
        _ => item.to_owned(),
    }
}

/// Refuses a file that includes others, whose settings would be missed.
fn check_includes(tree: &Tree) -> Result<(), ConfigError> {
    let includes = tree.get("defaults").unwrap_or_default();
    for entry in includes.as_array().into_iter().flatten() {
        let name = tree::to_text(entry.as_object().and_then(|group| group.values().next()).unwrap_or(entry));
        if !STOCK_INCLUDES.split_whitespace().any(|stock| stock == name) {
            let message = format!("other files, such as `{name}`, are not read; copy their settings into this one");
            return Err(ConfigError::Value { key: "defaults".to_owned(), message });
        }
    }
    Ok(())
}

/// Reads a YAML file, if there is one, and the overrides. `known` holds Quorum's defaults.
pub(super) fn translate(
    file: Option<&Path>,
    overrides: &[String],
    known: &Table,
    mistakes: &mut Vec<ConfigError>,
) -> Translated {
    try_translate(file, overrides, known, mistakes).unwrap_or_else(|mistake| {
        mistakes.push(mistake);
        Translated { overlays: Vec::new(), remarks: Remarks::default() }
    })
}

fn try_translate(
    file: Option<&Path>,
    overrides: &[String],
    known: &Table,
    mistakes: &mut Vec<ConfigError>,
) -> Result<Translated, ConfigError> {
    let Given { foreign, overridden, own: mut overlays, own_before } = Given::read(file, overrides, known)?;
    if foreign.paths().next().is_none() {
        return Ok(Translated { overlays, remarks: Remarks::default() });
    }
    let trainer = Trainer::recognize(&foreign).map_err(|why| ConfigError::Invalid(vec![why]))?;
    let mut job = Translation::new(trainer, foreign);
    job.note(format!(
        "the settings are read as {}'s, with its defaults; `quorum config` shows the result",
        trainer.name()
    ));
    job.convert_plain_keys();
    combined::convert(&mut job);
    job.account_for_other_keys();
    job.remarks.notes.extend(trainer.differences());
    mistakes.append(&mut job.mistakes);

    // An override keeps its priority over a recipe, which a file and the trainer's defaults lack.
    let origin = format!("the settings of {}", trainer.name());
    let mut of_file = Overlay::empty(&origin);
    let mut of_overrides = Overlay::empty(&origin);
    for setting in job.settings {
        let is_overridden = overridden.paths().any(|path| tree::is_within(path, setting.from));
        let overlay = if is_overridden { &mut of_overrides } else { &mut of_file };
        overlay.set(setting.key, setting.value);
    }
    overlays.insert(own_before.unwrap_or(0), of_overrides);
    overlays.splice(..0, [Overlay::parse(trainer.habits(), origin)?, of_file]);
    Ok(Translated { overlays, remarks: job.remarks })
}
