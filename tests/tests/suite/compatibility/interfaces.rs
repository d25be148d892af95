//! Flags, configuration, metrics and the protocol.

use crate::compatibility::{RELEASES, assert_preserved, fixtures, leaves, snapshots};
use clap::{Arg, Command, CommandFactory};
use quorum_tests::{coordinator, repository, stdout};
use serde_json::Value;
use std::collections::HashMap;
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
        ("coordinator", quorum_coordinator::commands::Cli::command()),
        ("learner", quorum_learner::Options::command()),
        ("rollout-worker", quorum_rollout_worker::Options::command()),
    ] {
        command.build();
        command_facts(name, &command, &mut facts);
    }
    assert_preserved(snapshots("flags.txt").concat().lines(), &facts);
}

#[test]
fn keys_and_defaults_are_kept() {
    let mut outputs = HashMap::new();
    for snapshot in snapshots("config.toml") {
        assert_defaults(&toml::from_str(&snapshot).unwrap(), &mut outputs);
    }
}

/// `outputs` keeps what `config` printed for each list of arguments, since most lists are in every snapshot.
fn assert_defaults(tables: &Value, outputs: &mut HashMap<String, String>) {
    for (arguments, differences) in tables.as_object().unwrap() {
        let mut expected = leaves(&tables["--model m --data d"]);
        expected.extend(leaves(differences));
        let print = || stdout(coordinator(&["config", "--set=run.dir=run"]).args(arguments.split_whitespace()));
        let printed = outputs.entry(arguments.clone()).or_insert_with(print);
        let mut now =
            leaves(&toml::from_str(&printed.replace(&format!("\"{}/", repository().display()), "\"")).unwrap());
        for value in now.values_mut() {
            // Bundled files lie in the checkout or in the cache.
            if let Some((_, file)) = value.rsplit_once("/assets/") {
                *value = format!("\"assets/{file}");
            }
        }
        // New runs may follow newer rules, since a stored run keeps its own.
        let version = |text: &String| text.parse::<u32>().ok();
        expected.retain(|key, then| !(key.ends_with(".rules") && now.get(key).and_then(version) > version(then)));
        let fact = |(key, value)| format!("config {arguments}: {key} = {value}");
        assert_preserved(expected.into_iter().map(fact), &now.into_iter().map(fact).collect::<Vec<_>>());
    }
}

#[test]
fn metrics_are_kept() {
    let facts = quorum_core::metric::ALL.iter().map(|m| format!("{} {:?} {:?}", m.name, m.kind, m.labels));
    assert_preserved(snapshots("metrics.txt").concat().lines(), &facts.collect::<Vec<_>>());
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
    let released = RELEASES.iter().flat_map(|release| proto_facts(&fixtures(release)));
    assert_preserved(released, &proto_facts(&repository().join("proto/proto/quorum/v1")));
}
