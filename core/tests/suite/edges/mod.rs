//! Both sides of the limits and thresholds of this crate, and its rare branches.

mod answers;
mod figures;
mod settings;
mod verdicts;

use quorum_core::{ConfigError, RunConfig};

/// Loads the default configuration with the space-separated overrides in `set`.
fn loaded(set: &str) -> Result<RunConfig, ConfigError> {
    let all: Vec<String> = format!("model.path=M data.train=D {set}").split_whitespace().map(str::to_owned).collect();
    quorum_core::config::load(None, &all)
}

fn config(set: &str) -> RunConfig {
    loaded(set).unwrap()
}
