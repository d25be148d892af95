//! The command line's help and the Markdown pages, checked against the real parser.

mod help;
mod ignored;
mod pages;
mod reference;

use clap::{Command, CommandFactory, FromArgMatches};
use quorum_cli::commands::Cli;
use std::path::Path;

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Parses a shell line up to its first operator.
fn parse(line: &str) -> Result<Cli, clap::Error> {
    parse_with(&mut Cli::command(), line)
}

/// Like [`parse`], for many lines: building the parser takes far longer than parsing one.
fn parse_with(parser: &mut Command, line: &str) -> Result<Cli, clap::Error> {
    let mut args = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
    // The parser reads this file.
    if let Some(file) = args.iter_mut().skip_while(|word| *word != "--choices").nth(1) {
        *file = repository().join("tests/fixtures/choices.txt").display().to_string();
    }
    let words = args.into_iter().take_while(|word| !["|", ">", "<", "&", "&&"].contains(&word.as_str()));
    Cli::from_arg_matches(&parser.try_get_matches_from_mut(words)?)
}

/// All visible sub-commands, nested ones included, with names such as `ledger find`.
fn commands() -> Vec<(String, Command)> {
    fn below(prefix: &str, parent: &Command, found: &mut Vec<(String, Command)>) {
        for command in parent.get_subcommands().filter(|c| !c.is_hide_set() && c.get_name() != "help") {
            let name = format!("{prefix}{}", command.get_name());
            found.push((name.clone(), command.clone()));
            below(&format!("{name} "), command, found);
        }
    }
    let mut root = Cli::command();
    let mut found = Vec::new();
    root.build();
    below("", &root, &mut found);
    found
}

fn example(command: &Command) -> String {
    let text = command.get_after_help().unwrap_or_else(|| panic!("{command} has no example")).to_string();
    let words = text.split_whitespace().skip(1).filter(|word| *word != "\\");
    Vec::from_iter(words).join(" ")
}
