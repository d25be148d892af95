//! Records which options are on the command line, as opposed to having their defaults.

use crate::commands::help::{Usage, build_shared_options};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

/// Hidden flag of child processes. They get all of their parent's hardware options, so unused ones are no mistake.
const INHERITED: &str = "inherited";

/// The options of a command line, by their long names without dashes. Empty for a child process.
#[derive(Debug, Default)]
pub struct TypedOptions {
    /// The sub-command, such as `eval` or `ledger find`.
    pub(super) command: String,
    /// Shared options, and the sub-command's own.
    pub(super) names: Vec<String>,
    /// The shared ones that the sub-command never uses.
    unused: Vec<&'static str>,
}

impl TypedOptions {
    /// The sub-command without any inner one.
    pub(crate) fn name_command(&self) -> &str {
        self.command.split(' ').next().unwrap_or_default()
    }

    pub(crate) fn has(&self, option: &str) -> bool {
        self.names.iter().any(|name| name == option)
    }

    /// Fails if any other option is given. `case` completes the sentence "… does not use OPTION with".
    pub(crate) fn allow_only(&self, options: &[&str], case: &str) -> anyhow::Result<()> {
        match self.names.iter().find(|name| !options.contains(&name.as_str())) {
            Some(name) => anyhow::bail!("`quorum {}` does not use --{name} with {case}; remove it", self.command),
            None => Ok(()),
        }
    }

    /// Whether this shared option is given to a sub-command that never uses it.
    pub(crate) fn is_unused(&self, option: &str) -> bool {
        self.unused.contains(&option)
    }
}

impl FromArgMatches for TypedOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let subcommands = Vec::from_iter(std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand()));
        let path = Vec::from_iter(subcommands.iter().map(|(name, _)| *name)).join(" ");
        let command = if path.is_empty() { "train".to_owned() } else { path };
        let Some(usage) = Usage::find(&command).filter(|_| !matches.get_flag(INHERITED)) else {
            return Ok(Self::default());
        };

        let is_typed = |matches: &ArgMatches, id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let shared = build_shared_options();
        let mut typed = Self { command, ..Self::default() };
        for (name, _) in shared.iter().filter(|(_, arg)| is_typed(matches, arg.get_id().as_str())) {
            typed.names.push((*name).to_owned());
            if usage.ignores(name) {
                typed.unused.push(name);
            }
        }
        if let Some((_, own)) = subcommands.last() {
            let own_ids = own.ids().filter(|id| shared.iter().all(|(_, arg)| arg.get_id() != *id));
            // The parser also has an id for each struct of options.
            let typed_ids =
                own_ids.filter(|id| !id.as_str().starts_with(char::is_uppercase) && is_typed(own, id.as_str()));
            typed.names.extend(typed_ids.map(|id| id.as_str().replace('_', "-")));
        }
        // The parser's matches depend on where an option stands.
        typed.names.sort();
        Ok(typed)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for TypedOptions {
    fn augment_args(command: Command) -> Command {
        command.arg(Arg::new(INHERITED).long(INHERITED).action(ArgAction::SetTrue).hide(true))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
