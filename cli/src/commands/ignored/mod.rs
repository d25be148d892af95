//! Refuses an option or a key of `--set` that a command would ignore, unless that cannot change its result.
//!
//! `help/table.rs` says which shared options a command uses, and `table.rs` what becomes of everything else. A
//! configuration file and `QUORUM_SET` serve many commands, so their keys are not checked. Settings that differ from
//! those of a resumed run are refused when that run is opened.

mod table;
mod typed;

pub use typed::TypedOptions;

use super::{Cli, Command};
use anyhow::bail;
use quorum_core::config::sections;
use table::{ALTERNATIVES, CONFLICTS, HARMLESS_OPTIONS, KEY_USES, MACHINE_KEYS, PREVIEWS, TEST_KEYS, TRAINING_KEYS};

/// What a command does with one option or key.
enum Treatment {
    Used,
    Harmless,
    /// The text continues the sentence "`quorum COMMAND` does not use OPTION".
    Refused(String),
}

impl Cli {
    /// Returns a warning for each option and key that the command ignores without harm.
    ///
    /// # Errors
    /// Names each one without which the result would be another than the user asked for.
    pub fn check_ignored(&self) -> anyhow::Result<Vec<String>> {
        let command = &self.typed.command;
        if command.is_empty() {
            return Ok(Vec::new());
        }
        let mut warnings = Vec::new();
        let mut refusals = Vec::new();
        let given = list_given(self);
        for name in &given {
            match choose_treatment(self, name, &given) {
                Treatment::Used => {}
                Treatment::Harmless => warnings.push(format!("{} has no effect on `quorum {command}`", spell(name))),
                Treatment::Refused(why) => {
                    refusals.push(format!("`quorum {command}` does not use {}{why}", spell(name)));
                }
            }
        }
        if !refusals.is_empty() {
            bail!(refusals.join("\n"));
        }
        Ok(warnings)
    }
}

/// The options with their dashes, and the keys of `--set` in place of that option.
fn list_given(cli: &Cli) -> Vec<String> {
    let options = cli.typed.names.iter().filter(|name| *name != "set");
    let mut given = Vec::from_iter(options.map(|name| format!("--{name}")));
    if cli.typed.has("bare-data") {
        given.push(if matches!(cli.command, Some(Command::Eval(_))) { "--test" } else { "--data" }.to_owned());
    }
    let keys = cli.run.set.iter().filter_map(|setting| setting.split('=').next());
    given.extend(keys.map(|key| key.trim().to_owned()));
    given.sort();
    given.dedup();
    given
}

fn choose_treatment(cli: &Cli, name: &str, given: &[String]) -> Treatment {
    let command = cli.typed.name_command();
    let is_about = |commands: &str, names: &str| lists(commands, command) && lists(names, name);
    if let Some(conflict) = CONFLICTS.iter().find(|case| is_about(case.commands, case.given) && (case.applies)(cli)) {
        return Treatment::Refused(conflict.reason.to_owned());
    }

    let is_harmless = match name.strip_prefix("--") {
        Some(option) if !cli.typed.is_unused(option) && !is_dropped_by_extend(cli, name) => return Treatment::Used,
        Some(_) => lists(HARMLESS_OPTIONS, name),
        None if cli.typed.is_unused("set") => lists(MACHINE_KEYS, name),
        None if reads_key(command, name) => return Treatment::Used,
        None => lists(TRAINING_KEYS, name) || TEST_KEYS.iter().any(|(commands, keys)| is_about(commands, keys)),
    };
    if is_harmless || lists(PREVIEWS, command) {
        return Treatment::Harmless;
    }
    match ALTERNATIVES.iter().find(|other| is_about(other.commands, other.unused)) {
        Some(other) if given.iter().any(|name| name == other.instead) => Treatment::Harmless,
        Some(other) => Treatment::Refused(format!("; give {} instead", spell(other.instead))),
        None => Treatment::Refused(format!("; remove it, or see `quorum {} --help`", cli.typed.command)),
    }
}

/// Without workers, `extend` stores the settings and starts no process.
fn is_dropped_by_extend(cli: &Cli, option: &str) -> bool {
    let only_stores = matches!(cli.command, Some(Command::Extend(_))) && cli.run.workers == 0;
    let is_stored = lists("--workers --int8 --ranks --colocate --host --insecure --report-to", option);
    only_stores && lists(HARMLESS_OPTIONS, option) && !is_stored
}

/// An unknown key counts as read, since loading the configuration explains or translates it.
fn reads_key(command: &str, key: &str) -> bool {
    let Some(key_use) = KEY_USES.iter().find(|key_use| key_use.command == command) else { return true };
    let is_known = sections().iter().flat_map(|section| &section.keys).any(|known| known.name == key);
    let is_in = |all: &[&str]| all.iter().any(|list| lists(list, key));
    !is_known || lists(MACHINE_KEYS, key) || is_in(key_use.reads) && !is_in(key_use.except)
}

/// Whether a list of the table has this name, or its section.
fn lists(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|entry| entry == name || entry.ends_with('.') && name.starts_with(entry))
}

/// An option or a key as the user gives it.
fn spell(name: &str) -> String {
    if name.starts_with("--") { name.to_owned() } else { format!("--set {name}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_tables_name_only_commands_options_and_keys_that_exist() {
        let mut cli = Cli::command();
        cli.build();
        let mut known = vec!["preset".to_owned()];
        known.extend(sections().iter().flat_map(|section| &section.keys).map(|key| key.name.clone()));
        for command in cli.get_subcommands() {
            known.push(command.get_name().to_owned());
            known.extend(command.get_arguments().filter_map(|arg| Some(format!("--{}", arg.get_long()?))));
        }

        let mut all = vec![PREVIEWS, HARMLESS_OPTIONS, MACHINE_KEYS, TRAINING_KEYS];
        all.extend(KEY_USES.iter().flat_map(|key_use| [&[key_use.command], key_use.reads, key_use.except].concat()));
        all.extend(ALTERNATIVES.iter().flat_map(|other| [other.commands, other.unused, other.instead]));
        all.extend(CONFLICTS.iter().flat_map(|conflict| [conflict.commands, conflict.given]));
        for entry in all.iter().flat_map(|list| list.split_whitespace()) {
            assert!(known.iter().any(|name| lists(entry, name)), "{entry}");
        }
    }
}
