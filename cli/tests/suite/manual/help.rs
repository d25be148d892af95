//! Help, and the position of shared options.

use super::{Cli, commands, example, parse, parse_with};
use clap::CommandFactory;

#[test]
fn every_help_wraps_and_ends_with_an_example_that_parses() {
    for (name, command) in commands() {
        let example = example(&command);
        assert!(example.contains(&format!(" {command} ")), "{name}: {example}");
        assert!(parse(&example).unwrap().check_ignored().unwrap().is_empty(), "{example}");
        let help = command.term_width(80).render_long_help().to_string();
        assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
        assert!(
            help.replace("\\\n", "").split_whitespace().collect::<Vec<_>>().join(" ").ends_with(&example),
            "{help}"
        );
    }
}

#[test]
fn the_top_help_has_every_command_and_the_main_path_on_the_first_screen() {
    let help = parse("quorum --help").unwrap_err().to_string();
    let line_of = |name: &str| help.lines().position(|line| line.starts_with(&format!("  {name} ")));
    for (name, _) in commands().iter().filter(|(name, _)| !name.contains(' ')) {
        assert!(line_of(name).is_some(), "{name} is under no job: {help}");
    }
    let path = ["probe", "train", "resume", "export", "quorum", "status"].map(|name| line_of(name).unwrap());
    assert!(path.is_sorted(), "{help}");
    assert!(path[5] < 24, "{help}");
    assert!(line_of("label") > line_of("eval"), "{help}");
    assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
    let example = Vec::from_iter(help.lines().skip(path[4]).take_while(|line| !line.is_empty())).concat();
    assert!(parse(&example.replace('\\', "")).unwrap().check_ignored().unwrap().is_empty(), "{example}");
}

#[test]
fn help_shows_only_the_options_of_its_command() {
    for (command, shown, hidden) in [
        ("train", "Model and data:", "--resume"),
        ("export", "--dtype", "--recipe"),
        ("eval", "--test", "--learner-device"),
        ("ledger RUN find", "--json", "--set"),
        ("ledger RUN rescore", "--set", "--model"),
    ] {
        let help = parse(&format!("quorum {command} --help")).unwrap_err().to_string();
        assert!(help.contains(shown) && !help.contains(hidden), "{help}");
    }
}

#[test]
fn every_shared_option_means_the_same_before_and_after_every_command() {
    let examples: Vec<String> = commands().iter().map(|(_, command)| example(command)).collect();
    let mut parser = Cli::command();
    for arg in Cli::command().get_arguments().filter(|arg| !arg.is_hide_set()) {
        let flag = format!("--{}", arg.get_long().unwrap());
        assert!(arg.get_help_heading().is_some(), "{flag} is in no group");
        if !arg.is_global_set() {
            continue;
        }
        let any_value = if flag == "--locale" { "de" } else { "3" };
        let value = arg.get_possible_values().last().map_or(any_value.to_owned(), |value| value.get_name().to_owned());
        let option = if arg.get_action().takes_values() { format!("{flag} {value}") } else { flag.clone() };
        for example in examples.iter().filter(|example| !example.contains(&flag)) {
            let rest = example.trim_start_matches("quorum ").split(" > ").next().unwrap();
            let mut read = |line: String| {
                format!("{:?}", parse_with(&mut parser, &line).unwrap_or_else(|e| panic!("{line}: {e}")))
            };
            assert_eq!(read(format!("quorum {option} {rest}")), read(format!("quorum {rest} {option}")));
        }
    }
}

#[test]
fn only_train_and_resume_start_a_worker_by_default() {
    for (line, workers) in [
        ("", 0),
        ("--resume RUN", 0),
        ("extend RUN --steps 9", 0),
        ("certs DIR --worker a,b", 0),
        ("train", 1),
        ("resume RUN", 1),
        ("train --workers 0", 0),
        ("--workers 0 resume RUN", 0),
        ("--workers 3 train", 3),
    ] {
        let run = parse(&format!("quorum {line}")).unwrap().run;
        assert_eq!((run.workers, run.run_dir), (workers, None), "{line}");
    }
}

#[test]
fn the_short_help_has_few_options_and_all_required_ones() {
    for (name, mut command) in commands() {
        let help = command.render_help().to_string();
        let options = command.get_arguments().filter(|arg| arg.get_long().is_some_and(|long| long != "help"));
        let visible = options.filter(|arg| !arg.is_hide_set());
        let (rare, common): (Vec<_>, Vec<_>) = visible.partition(|arg| arg.is_hide_short_help_set());
        let limit = if name == "train" { 15 } else { 12 };
        assert!(common.len() <= limit, "{name}: {help}");
        assert!(rare.iter().all(|arg| !arg.is_required_set()), "{name}: {help}");
    }
    let shows_servers = |line: &str| parse(line).unwrap_err().to_string().contains("--engine-nccl");
    assert!(shows_servers("quorum label --help"));
    assert!(!shows_servers("quorum label -h"));
}
