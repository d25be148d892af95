//! Data that is given without its flag, as in `quorum train photos`.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};
use std::path::PathBuf;

const ID: &str = "bare_data";
/// `label` declares its own argument.
const COMMANDS: [&str; 11] =
    ["train", "plan", "probe", "data show", "config", "answer", "eval", "compare", "synthesize", "peers", "chaos"];

/// Adds the argument to a sub-command that reads data.
pub(super) fn add_argument(path: &str, command: Command) -> Command {
    if !COMMANDS.contains(&path) {
        return command;
    }
    let flag = if path == "eval" { "--test" } else { "--data" };
    let help = format!("A folder of images, or any other data. The same as {flag}");
    command.arg(Arg::new(ID).value_name("DATA").value_parser(value_parser!(PathBuf)).help(help))
}

#[derive(Debug, Default)]
pub struct BareData(pub Option<PathBuf>);

impl FromArgMatches for BareData {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some((_, inner)) => Self::from_arg_matches(inner),
            None => Ok(Self(matches.try_get_one(ID).ok().flatten().cloned())),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for BareData {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
