//! The flags that stand for `--set KEY=VALUE`, such as `--steps`. Other commands have flags of the same names, so these
//! are no shared options.

use clap::builder::ValueParser;
use clap::{Arg, Command, value_parser};

/// The top level, which trains, has the empty name.
const TRAINING: &[&str] = &["", "train", "resume", "plan", "probe", "config"];

struct UsualSetting {
    flag: &'static str,
    key: &'static str,
    value_name: &'static str,
    help: &'static str,
    is_whole: bool,
}

const USUAL_SETTINGS: [UsualSetting; 4] = [
    UsualSetting {
        flag: "learning-rate",
        key: "optim.learning_rate",
        value_name: "RATE",
        help: "Learning rate, such as 1e-4 (optim.learning_rate)",
        is_whole: false,
    },
    UsualSetting {
        flag: "epochs",
        key: "run.epochs",
        value_name: "N",
        help: "Passes over the data (run.epochs)",
        is_whole: false,
    },
    UsualSetting {
        flag: "steps",
        key: "run.steps",
        value_name: "N",
        help: "Training steps, in place of --epochs (run.steps)",
        is_whole: true,
    },
    UsualSetting {
        flag: "seed",
        key: "run.seed",
        value_name: "N",
        help: "Seed of all random draws (run.seed)",
        is_whole: true,
    },
];

fn parse_number(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0).ok_or("give a number, such as 0.5")
}

/// Adds the flags to a command that trains, or that previews a run.
pub(super) fn add_arguments(path: &str, command: Command) -> Command {
    if !TRAINING.contains(&path) {
        return command;
    }
    command.args(USUAL_SETTINGS.iter().map(|setting| {
        let parser = if setting.is_whole { value_parser!(u64).into() } else { ValueParser::new(parse_number) };
        let arg = Arg::new(setting.flag).long(setting.flag).value_name(setting.value_name).value_parser(parser);
        arg.help(setting.help).help_heading("Configuration").hide(path == "resume")
    }))
}

/// Writes these flags of a parsed command line as `--set`. Those after a `command` without them are its own.
pub(in crate::commands) fn rewrite_as_settings(line: impl IntoIterator<Item = String>, command: &str) -> Vec<String> {
    let mut line = line.into_iter();
    let mut words = Vec::new();
    while let Some(word) = line.next() {
        let (flag, value) = word.split_once('=').map_or((word.as_str(), None), |(flag, value)| (flag, Some(value)));
        match USUAL_SETTINGS.iter().find(|setting| flag.strip_prefix("--") == Some(setting.flag)) {
            Some(setting) => {
                let value = value.map(str::to_owned).or_else(|| line.next()).unwrap_or_default();
                // TOML does not read `.5` or `1.e-4`.
                let number = value.parse::<f64>().ok().filter(|_| !setting.is_whole);
                words.push(format!("--set={}={}", setting.key, number.map_or(value, |number| format!("{number:?}"))));
            }
            None if word == command && !TRAINING.contains(&command) => {
                words.extend([word].into_iter().chain(&mut line))
            }
            None => words.push(word),
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flags_of_training_become_settings() {
        let rewrite = |line: &str, command| rewrite_as_settings(line.split(' ').map(str::to_owned), command).join(" ");
        assert_eq!(
            rewrite("quorum train --epochs .5 --seed=3 --int8", "train"),
            "quorum train --set=run.epochs=0.5 --set=run.seed=3 --int8"
        );
        assert_eq!(
            rewrite("quorum --seed 1 extend r --steps 9", "extend"),
            "quorum --set=run.seed=1 extend r --steps 9"
        );
    }
}
