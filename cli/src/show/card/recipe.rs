//! The card's section with the run's settings.

use super::facts::Facts;
use quorum_core::config::RunConfig;
use quorum_core::text::count;
use quorum_store::record::escape::fenced;
use quorum_store::record::shared::share_settings;
use std::fmt::Write;
use toml::{Table, Value};

pub(super) fn write_section(out: &mut String, config: &RunConfig, facts: &Facts) {
    let mut config = config.clone();
    config.run.dir.clear();
    let mut table = share_settings(&config);
    table.remove("cluster");
    remove_defaults(&mut table, &share_settings(&RunConfig::default()));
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

fn remove_defaults(settings: &mut Table, defaults: &Table) {
    settings.retain(|key, value| match (value, defaults.get(key)) {
        (Value::Table(section), Some(Value::Table(defaults))) => {
            remove_defaults(section, defaults);
            !section.is_empty()
        }
        (value, default) => default != Some(value),
    });
}
