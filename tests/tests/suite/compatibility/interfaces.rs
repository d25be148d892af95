//! Flags, configuration, metrics and the protocol.

use crate::compatibility::{LAST_RELEASE, assert_preserved, fixtures, leaves, read_interface};
use clap::{Arg, Command, CommandFactory};
use quorum_tests::{coordinator, repository, stdout};
use serde_json::Value;
use std::path::Path;

fn command_facts(path: &str, command: &Command, facts: &mut Vec<String>) {
    facts.push(path.to_owned());
    for arg in command.get_arguments() {
        let flags = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        for name in flags.map(|flag| format!("--{flag}")).chain(arg.get_index().map(|i| format!("${i}"))) {
            facts.extend(argument_facts(arg).iter().map(|fact| format!("{path} {name}{fact}")));
        }
    }
    for sub in command.get_subcommands() {
        for name in sub.get_all_aliases().chain([sub.get_name()]) {
            command_facts(&format!("{path} {name}"), sub, facts);
        }
    }
}

fn argument_facts(arg: &Arg) -> Vec<String> {
    let defaults = arg.get_default_values().iter().map(|value| value.to_str().filter(|value| !value.is_empty()));
    let defaults: Vec<_> = defaults.map(|value| value.unwrap_or("\"\"")).collect();
    let value = if arg.get_action().takes_values() { " VALUE" } else { "" };
    let mut facts = vec![value.to_owned(), format!(" default {}", defaults.join(" "))];
    facts.extend(arg.get_env().map(|name| format!(" env {}", name.display())));
    for choice in arg.get_possible_values() {
        facts.extend(choice.get_name_and_aliases().map(|name| format!(" choice {name}")));
    }
    facts
}

#[test]
fn commands_and_flags_are_kept() {
    let mut facts = Vec::new();
    for (name, mut command) in [
        ("coordinator", quorum_cli::commands::Cli::command()),
        ("learner", quorum_learner::Options::command()),
        ("rollout-worker", quorum_rollout_worker::Options::command()),
    ] {
        command.build();
        command_facts(name, &command, &mut facts);
    }
    assert_preserved(read_interface("flags.txt").lines(), &facts);
}

#[test]
fn keys_and_defaults_are_kept() {
    let tables: Value = toml::from_str(&read_interface("config.toml")).unwrap();
    for (arguments, differences) in tables.as_object().unwrap() {
        let mut expected = leaves(&tables["--model m --data d"]);
        expected.extend(leaves(differences));
        // The release ran this preset by default, and the changelog says so.
        let arguments = if arguments.is_empty() { "--preset digits" } else { arguments };
        // It also gives this recipe's new name.
        let arguments = arguments.replace("--recipe sft", "--recipe rejection_sampling");
        let printed = stdout(coordinator(&["config", "--set=run.dir=run"]).args(arguments.split_whitespace()));
        let mut now =
            leaves(&toml::from_str(&printed.replace(&format!("\"{}/", repository().display()), "\"")).unwrap());
        for value in now.values_mut() {
            // Bundled files lie in the checkout or in the cache.
            if let Some((_, file)) = value.rsplit_once("/assets/") {
                *value = format!("\"assets/{file}");
            }
        }
        let fact = |(key, value)| format!("config {arguments}: {key} = {value}");
        assert_preserved(expected.into_iter().map(fact), &now.into_iter().map(fact).collect::<Vec<_>>());
    }
}

#[test]
fn metrics_are_kept() {
    let facts = quorum_core::metric::ALL.iter().map(|m| format!("{} {:?} {:?}", m.name, m.kind, m.labels));
    assert_preserved(read_interface("metrics.txt").lines(), &facts.collect::<Vec<_>>());
}

fn proto_facts(dir: &Path) -> Vec<String> {
    let mut compiler = protox::Compiler::new([dir]).expect("the folder is there");
    let pool = compiler.open_file("quorum.proto").expect("the protocol compiles").descriptor_pool();
    let mut facts = Vec::new();
    for message in pool.all_messages() {
        facts.extend(message.fields().map(|f| {
            let oneof = f.containing_oneof().map(|oneof| oneof.name().to_owned());
            format!("{} = {}: {:?} {:?} in {oneof:?}", f.full_name(), f.number(), f.cardinality(), f.kind())
        }));
    }
    for enumeration in pool.all_enums() {
        facts
            .extend(enumeration.values().map(|v| format!("{}.{} = {}", enumeration.full_name(), v.name(), v.number())));
    }
    for service in pool.services() {
        facts.extend(service.methods().map(|m| format!("{}: {:?}", m.full_name(), m.method_descriptor_proto())));
    }
    facts
}

#[test]
fn rpcs_and_their_fields_are_kept() {
    let released = proto_facts(&fixtures(LAST_RELEASE));
    assert_preserved(released, &proto_facts(&repository().join("proto/proto/quorum/v1")));
}
