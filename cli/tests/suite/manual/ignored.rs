//! An option or a key that a command does not use is an error, unless ignoring it cannot change the result.

use super::{Cli, commands, example, parse, parse_with};
use clap::CommandFactory;

const SYNTHESIZE: &str = "synthesize --model m --data d --to n.parquet";

#[test]
fn what_would_change_the_result_is_refused_by_name() {
    for (command, given, expected) in [
        ("eval --model m", "--data d", "`quorum eval` does not use --data; give --test instead"),
        ("eval --model m", "--set rollout.temperature=1", "give --set eval.temperature instead"),
        ("eval --model m", "--set rollout.top_p=0.9", "--set rollout.top_p"),
        ("eval --model m", "--set view.count=4", "--set view.count"),
        ("eval --model m", "--reward f.py:f", "--reward"),
        ("eval --model m", "--resume RUN", "--resume"),
        ("eval --model m", "--out DIR", "it writes to --to"),
        ("answer --to a.csv", "--voter v", "--voter"),
        ("answer --to a.csv", "--set eval.samples=5", "give --samples instead"),
        ("answer --to a.csv", "--set eval.temperature=1", "without --samples"),
        ("ask Why?", "--schema s.json", "--schema"),
        ("ask Why?", "--set eval.temperature=1", "--set eval.temperature"),
        ("compare RUN", "--choices a,b", "--choices"),
        ("compare RUN --data d", "--test t", "together with --data"),
        ("label p --to l.csv", "--set pool.keep=0.5", "--set pool.keep"),
        ("label p --to l.csv", "--set eval.max_new_tokens=9", "teacher.max_new_tokens instead"),
        ("review l.csv", "--known-labels k.csv", "--known-labels"),
        ("export RUN --to DIR", "--model m", "--model"),
        ("export RUN --to DIR", "--int8", "--dtype"),
        ("export RUN --to DIR", "--set template.system=Hi", "--set template.system"),
        ("report RUN", "--test t", "--test"),
        ("status", "--host other", "--http"),
        ("ledger RUN find", "--set vote.band_low=0.6", "`quorum ledger find` does not use"),
        ("ledger RUN rescore", "--voter-weight a=1", "teacher.weights"),
        ("grade --pairs p", "--choices a,b", "--choices"),
        ("vote --groups g", "--set rollout.reward=soft", "--set rollout.reward"),
        (SYNTHESIZE, "--sure 0.7", "without --mode pairs"),
        (SYNTHESIZE, "--votes 0 --band 0.1,0.2", "--band with --votes 0"),
        (SYNTHESIZE, "--set rollout.temperature=1", "give --temperature instead"),
        ("peers --with m --to DIR", "--reward f.py:f", "--reward"),
        ("chaos", "--out DIR", "--to"),
        ("table t.toml", "--pages 1", "--pages"),
        ("config", "--device auto", "`quorum plan`"),
    ] {
        let checked = parse(&format!("quorum {command} {given}")).unwrap().check_ignored();
        let error = checked.expect_err(&format!("{command} {given}")).to_string();
        assert!(error.contains(expected), "{command} {given}: {error}");
    }
}

#[test]
fn what_is_harmless_gets_a_warning_and_what_is_used_gets_none() {
    for (line, warned_of) in [
        ("export RUN --to DIR --workers 2", Some("--workers")),
        ("report RUN --set cluster.listen=127.0.0.1:0", Some("--set cluster.listen")),
        ("eval --model m --set optim.learning_rate=1", Some("--set optim.learning_rate")),
        ("eval --model m --test t --data d", Some("--data")),
        ("eval --model m --set rollout.group_size=4 --set eval.samples=2", Some("--set rollout.group_size")),
        ("answer --to a.csv --set eval.questions=5", Some("--set eval.questions")),
        ("extend RUN --steps 9 --trace", Some("--trace")),
        ("probe --reward f.py:f", Some("--reward")),
        ("extend RUN --steps 9 --workers 1 --trace", None),
        ("answer --to a.csv --samples 4 --set eval.temperature=1", None),
        ("eval --model m --set rollout.max_new_tokens=9 --set no.such=key", None),
        ("ask Why? --pages 1", None),
        ("--trace", None),
        ("view RUN --data D", None),
        ("ledger RUN find --question Q", None),
        ("--inherited --workers 2 rewind RUN", None),
    ] {
        let warnings = parse(&format!("quorum {line}")).unwrap().check_ignored().expect(line);
        let named = Vec::from_iter(warnings.iter().filter_map(|warning| Some(warning.split_once(" has no effect")?.0)));
        assert_eq!(named, Vec::from_iter(warned_of), "{line}");
    }
}

#[test]
fn no_command_only_warns_of_an_input_and_the_previews_take_all_options_of_train() {
    let mut parser = Cli::command();
    for arg in Cli::command().get_arguments().filter(|arg| arg.is_global_set() && !arg.is_hide_set()) {
        let flag = format!("--{}", arg.get_long().unwrap());
        let any_value = if flag == "--locale" { "de" } else { "3" };
        let value = arg.get_possible_values().last().map_or(any_value.to_owned(), |value| value.get_name().to_owned());
        let option = if arg.get_action().takes_values() { format!("{flag} {value}") } else { flag.clone() };
        let is_input = matches!(arg.get_help_heading(), Some("Model and data" | "Configuration"));

        for (name, command) in commands() {
            let example = example(&command);
            if example.contains(&flag) {
                continue;
            }
            let line = format!("{} {option}", example.split(" > ").next().unwrap());
            let checked = parse_with(&mut parser, &line).unwrap().check_ignored();
            match name.as_str() {
                "train" | "plan" | "probe" => assert!(checked.is_ok(), "{line}: {checked:?}"),
                // They show a part of what `train` would do. The example of `eval` has both kinds of data.
                "config" | "doctor" | "data" | "data show" => {}
                "eval" if flag == "--data" => {}
                _ => assert!(!is_input || checked.unwrap_or_default().is_empty(), "{line}"),
            }
        }
    }
}
