//! The card's section with the run's settings.

use super::facts::Facts;
use super::text::display_name;
use quorum_core::config::{RunConfig, to_table};
use quorum_core::text::count;
use quorum_store::record::escape::fenced;
use std::fmt::Write;
use toml::{Table, Value};

pub(super) fn write_section(out: &mut String, config: &RunConfig, facts: &Facts) {
    let mut shown = config.published();
    shorten_paths(&mut shown);
    let mut table = to_table(&shown).unwrap_or_default();
    table.remove("cluster");
    remove_defaults(&mut table, &to_table(&RunConfig::default()).unwrap_or_default());
    let text = toml::to_string(&table).unwrap_or_default();

    let _ = writeln!(
        out,
        "## Recipe\n\n{}, {}, seed {}. These settings differ from Quorum's defaults. Paths are shortened.\n\n{}",
        count(facts.steps, "step"),
        count(facts.samples, if config.objective.kind.samples() { "sampled response" } else { "learned response" }),
        config.run.seed,
        fenced("toml", &text)
    );
}

/// Leaves out directories, which a published card should not reveal.
fn shorten_paths(config: &mut RunConfig) {
    config.run.dir = String::new();
    let data = &mut config.data;
    for path in [
        &mut config.model.path,
        &mut data.train,
        &mut data.train_labels,
        &mut data.test,
        &mut data.image_root,
        &mut config.teacher.run,
        &mut config.forgetting.questions,
    ] {
        *path = display_name(path);
    }
    for function in &mut config.rollout.reward_functions {
        *function = display_name(function);
    }
    for voter in &mut config.teacher.voters {
        *voter = quorum_core::fusion::voter::name(voter);
    }
    for source in config.teacher.known_labels.iter_mut().chain(&mut config.replay.sources) {
        *source = display_name(source);
    }
}

/// Versions of rules stay, because theirs are the only defaults that a later release may change.
fn remove_defaults(settings: &mut Table, defaults: &Table) {
    settings.retain(|key, value| match (value, defaults.get(key)) {
        (Value::Table(section), Some(Value::Table(defaults))) => {
            remove_defaults(section, defaults);
            !section.is_empty()
        }
        (value, default) => key == "rules" || default != Some(value),
    });
}
