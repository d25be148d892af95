//! The shared options ([`RunOptions`]) parse before or after any sub-command. One table decides which of them a sub-command's help shows, and which
//! get a warning.

mod table;

use super::options::RunOptions;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, Parser};
use table::{FIRST_EXAMPLE, GROUPS, TASKS, Usage, names};

/// Ends the top-level help.
const OVERVIEW: &str = "\
Run `coordinator COMMAND --help` for a command's options. Without a command,
coordinator trains, but starts no local processes unless --workers is given.";

/// Parses the command line like [`Parser::parse`].
pub fn parse_or_exit<Cli: Parser>() -> Cli {
    Cli::parse()
}

/// Gives the top-level help several headings of commands, which clap lacks.
pub(super) trait ByTask {
    fn by_task(self) -> Self;
}

impl ByTask for Command {
    fn by_task(self) -> Self {
        let (heading, literal) = (*self.get_styles().get_header(), *self.get_styles().get_literal());
        let mut help = "{about}\n\n{usage-heading} coordinator COMMAND [OPTIONS]\n".to_owned();
        for (at, (task, commands)) in TASKS.into_iter().enumerate() {
            help += &format!("\n{heading}{task}:{heading:#}\n");
            for command in commands.split(' ').filter_map(|name| self.find_subcommand(name)) {
                let about = command.get_about().map(ToString::to_string).unwrap_or_default();
                help += &format!("  {literal}{:<12}{literal:#} {about}\n", command.get_name());
            }
            if at == 0 {
                help += &format!("\n{heading}Example:{heading:#}\n{FIRST_EXAMPLE}\n");
            }
        }
        self.help_template(format!("{help}\n{OVERVIEW}"))
    }
}

/// Hidden flag of child processes. They get all of their parent's hardware options, so unused ones are no mistake.
const INHERITED: &str = "inherited";

/// The long names of the shared options with their headings, in the order of the help.
fn grouped() -> impl Iterator<Item = (&'static str, &'static str)> {
    GROUPS.into_iter().flat_map(|(heading, lists)| names(lists).map(move |name| (name, heading)))
}

/// Puts a shared option under its heading, and lets it follow a sub-command.
pub(super) fn shared(arg: Arg) -> Arg {
    match grouped().enumerate().find(|(_, (name, _))| arg.get_long() == Some(name)) {
        Some((order, (_, heading))) => arg.global(true).help_heading(heading).display_order(order),
        None => arg,
    }
}

fn shared_options() -> Vec<(&'static str, Arg)> {
    let all = RunOptions::augment_args(Command::new(""));
    let named = |name| Some((name, shared(all.get_arguments().find(|arg| arg.get_long() == Some(name))?.clone())));
    grouped().filter_map(|(name, _)| named(name)).collect()
}

/// Gives a sub-command of `parent` its example and its own copies of the shared options, hiding those that it does not use.
pub(super) fn organize(parent: &str, mut command: Command) -> Command {
    let path = format!("{parent} {}", command.get_name()).trim().to_owned();
    let Some(usage) = Usage::of(&path) else { return command };
    for (name, arg) in shared_options() {
        if command.get_arguments().any(|own| own.get_id() == arg.get_id()) {
            continue;
        }
        let arg = match (name, path.as_str()) {
            // One worker uses all cores and devices, and each further one would hold another copy of the model.
            ("workers", "train" | "resume") => arg.default_value("1"),
            ("workers", _) => arg.hide_default_value(true).help("Rollout workers to start on this machine"),
            _ => arg,
        };
        command = command.arg(arg.hide(!usage.shows(name)));
    }
    command.after_help(format!("Example:\n  coordinator {}", usage.example)).mut_subcommands(|sub| organize(&path, sub))
}

/// The options on a command line that its sub-command does not use.
#[derive(Debug, Default)]
pub struct Ignored(Vec<String>);

impl Ignored {
    /// One line for each.
    pub fn warnings(&self) -> &[String] {
        &self.0
    }

    /// Whether this long option is among them.
    pub fn has(&self, option: &str) -> bool {
        self.0.iter().any(|warning| warning.starts_with(&format!("--{option} ")))
    }
}

impl FromArgMatches for Ignored {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let path = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
        let path = path.map(|(name, _)| name).collect::<Vec<_>>().join(" ");
        let Some(usage) = Usage::of(&path).filter(|_| !matches.get_flag(INHERITED)) else { return Ok(Self::default()) };
        let given = |arg: &Arg| matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
        let ignored = shared_options().into_iter().filter(|(name, arg)| usage.ignores(name) && given(arg));
        Ok(Self(ignored.map(|(name, _)| format!("--{name} has no effect on `coordinator {path}`")).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|ignored| *self = ignored)
    }
}

impl Args for Ignored {
    fn augment_args(command: Command) -> Command {
        command.arg(Arg::new(INHERITED).long(INHERITED).action(ArgAction::SetTrue).hide(true))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
