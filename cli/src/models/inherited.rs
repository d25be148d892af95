//! The settings that a run takes over from the run that it goes on from.

use crate::options::RunOptions;
use crate::runs::stored::{is_run, read_run};
use anyhow::bail;
use quorum_core::config::{self, RunConfig, exported};
use quorum_core::reward::{RewardFunction, RewardSource};
use quorum_preflight::prepare::file_of;
use std::path::Path;

/// These belong to one run, or to the machine that it ran on. A key that ends in a dot stands for its section.
const OWN_KEYS: [&str; 10] = [
    "run.dir",
    "run.mirror",
    "run.name",
    "run.extended_from",
    "model.path",
    "teacher.run",
    "teacher.known_labels",
    "learner.ranks",
    "learner.threads",
    "cluster.",
];
/// These serve the vote, and not another reward.
const VOTE_KEYS: [&str; 2] = ["teacher.", "view.rotate_options"];

/// The settings of the run in `dir` as TOML, for a run that begins with its `model`. `None` if `options` name a method
/// of their own; the model still brings its prompt.
pub(crate) fn inherit_settings(dir: &Path, model: &Path, options: &RunOptions) -> anyhow::Result<Option<String>> {
    let (history, mut config) = read_run(dir)?;
    let overrides = options.request().set;
    let given = config::list_given_keys(None, &overrides);
    let wanted = config::examine(None, &overrides).config;
    let adds_voters = given.contains("teacher.voters") && !config.teacher.has_voters();
    if options.config.is_some() || given.contains("recipe") || given.contains("preset") || adds_voters {
        return Ok(None);
    }

    let mut dropped = Vec::from(OWN_KEYS);
    if exported::has_settings(&model.to_string_lossy()) {
        // The model brings these, and they give way to another task.
        dropped.extend(exported::KEYS);
    }
    if given.contains("data.train") {
        dropped.push("data.train_labels");
    }
    let leaves_vote = given.contains("rollout.reward") && wanted.rollout.reward != RewardSource::Majority;
    if leaves_vote && config.rollout.reward == RewardSource::Majority {
        dropped.extend(VOTE_KEYS);
    } else if given.contains("teacher.voters") {
        dropped.push("teacher.weights");
    } else if given.contains("data.train") && !is_same_file(&wanted.data.train, &config.data.train) {
        refuse_stored_answers(dir, &config)?;
    }
    if given.contains("rollout.reward") && RewardFunction::find_majority_weight(&config).is_some() {
        // That reward has implied it.
        dropped.push("rollout.ground_truth");
    }
    if given.contains("rollout.reward") && !given.contains("rollout.reward_functions") {
        dropped.extend(["rollout.reward_functions", "rollout.reward_kwargs"]);
    }
    let rows = history.meta.get("train_rows").and_then(|rows| rows.parse().ok()).unwrap_or(0);
    if let Some(epochs) = count_whole_epochs(&config, rows) {
        config.run.epochs = epochs as f64;
        dropped.push("run.steps");
    }

    let mut table = config::to_table(&config)?;
    for key in dropped {
        remove_key(&mut table, key);
    }
    Ok(Some(toml::to_string(&table)?))
}

fn is_same_file(one: &str, other: &str) -> bool {
    Path::new(one).canonicalize().ok() == Path::new(other).canonicalize().ok()
}

/// A file or a run that has voted holds answers to the old rows, and may know them only by their numbers.
fn refuse_stored_answers(dir: &Path, config: &RunConfig) -> anyhow::Result<()> {
    let mut paths = config.teacher.voters.iter().map(|voter| Path::new(file_of(voter)));
    if let Some(path) = paths.find(|path| path.is_file() || is_run(path)) {
        bail!(
            "{} learned from {}, whose answers belong to that run's data; name the voters for the new data with --voter",
            dir.display(),
            path.display()
        );
    }
    Ok(())
}

/// The number of epochs that gives the run's steps on its `rows`, if there is one.
fn count_whole_epochs(config: &RunConfig, rows: u64) -> Option<u64> {
    let prompts = u64::from(config.rollout.prompts_per_step).max(1);
    let epochs = config.run.steps.saturating_mul(prompts).checked_div(rows)?;
    (epochs > 0 && (epochs * rows).div_ceil(prompts) == config.run.steps).then_some(epochs)
}

fn remove_key(table: &mut toml::Table, key: &str) {
    match key.trim_end_matches('.').split_once('.') {
        Some((section, rest)) => {
            if let Some(inner) = table.get_mut(section).and_then(toml::Value::as_table_mut) {
                remove_key(inner, rest);
            }
        }
        None => drop(table.remove(key.trim_end_matches('.'))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_is_inherited_in_epochs_if_it_is_a_whole_number_of_them() {
        let mut config = RunConfig::default();
        config.rollout.prompts_per_step = 8;
        for (steps, rows, epochs) in
            [(38, 297, Some(1)), (75, 297, Some(2)), (10, 297, None), (50, 297, None), (3, 0, None)]
        {
            config.run.steps = steps;
            assert_eq!(count_whole_epochs(&config, rows), epochs, "{steps} steps");
        }
    }
}
