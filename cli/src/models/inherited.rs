//! What a run takes over from the run that it goes on from. The model brings the prompt and the way of reading answers.
//! This adds the image size, the test and the reward functions. All else is chosen as for any new run.

use crate::options::RunOptions;
use crate::runs::stored::read_run;
use quorum_cluster::logging::notify;
use quorum_core::config::{self, RunConfig};
use quorum_core::reward::RewardSource;
use quorum_preflight::prepare::make_paths_absolute;
use std::collections::BTreeSet;
use std::path::Path;

/// Settings that belong together. If the user gives any of them, the run takes none.
const IMAGE_SIZE: [&str; 4] = ["data.tiles", "data.max_tiles", "data.min_pixels", "data.max_pixels"];
const REWARDS: [&str; 3] = ["rollout.reward", "rollout.reward_functions", "rollout.reward_command"];
/// These go with the rewards, or with the test, unless the user gives them.
const REWARD_DETAILS: [&str; 5] = [
    "rollout.completion_form",
    "rollout.reward_kwargs",
    "rollout.reward_seconds",
    "rollout.ground_truth",
    "eval.rewards",
];
const TEST: [&str; 2] = ["data.test", "eval.questions"];
/// A model may come from anyone, so it cannot bring a command.
const READING: [&str; 1] = ["vote.extract_command"];
/// These say how to read the data's files. They stay behind with the old training data, but the test needs them too.
const FILE_FORMAT: [&str; 9] = [
    "data.preset",
    "data.question_column",
    "data.image_column",
    "data.answer_column",
    "data.answer_form",
    "data.image_root",
    "data.locale",
    "data.pages",
    "data.split_pages",
];

/// The inherited settings of the run in `dir`, as written after `--set`. There are none if `options` name a method of
/// their own.
pub(crate) fn inherit_settings(dir: &Path, options: &RunOptions) -> anyhow::Result<Vec<String>> {
    let overrides = options.request().set;
    let given = config::list_given_keys(None, &overrides);
    if options.config.is_some() || given.contains("recipe") || given.contains("preset") {
        return Ok(Vec::new());
    }
    let (_, parent) = read_run(dir)?;
    let settings = ParentSettings::new(&parent, &given)?;
    let is_open = |keys: &[&str]| !keys.iter().any(|&key| given.contains(key));

    let mut inherited = settings.list_changed(&READING);
    if is_open(&IMAGE_SIZE) {
        inherited.extend(settings.list_changed(&IMAGE_SIZE[1..]));
        // It also tells the trial that the size is settled.
        inherited.push(format!("data.tiles={}", parent.data.tiles));
    }
    let has_program = matches!(parent.rollout.reward, RewardSource::Function | RewardSource::Command);
    if has_program && is_open(&REWARDS) && is_open(&["teacher.voters", "objective.kind"]) {
        inherited.extend(settings.list_changed(&REWARDS));
        inherited.extend(settings.list_changed(&REWARD_DETAILS));
    }
    if parent.eval.enabled && !parent.data.test.is_empty() && is_open(&["data.test"]) {
        let mut own = config::examine(None, &overrides).config;
        make_paths_absolute(&mut own);
        let own = config::to_table(&own)?;
        match FILE_FORMAT.into_iter().find(|key| config::at(&own, key) != config::at(&settings.table, key)) {
            None => inherited.extend(settings.list_changed(&TEST)),
            Some(key) => notify(&format!(
                "note: the test of {} was read with another {key}, so this run has none; give one with --test",
                dir.display()
            )),
        }
    }
    Ok(inherited)
}

struct ParentSettings<'a> {
    table: toml::Table,
    defaults: toml::Table,
    given: &'a BTreeSet<String>,
}

impl<'a> ParentSettings<'a> {
    fn new(parent: &RunConfig, given: &'a BTreeSet<String>) -> anyhow::Result<Self> {
        Ok(Self { table: config::to_table(parent)?, defaults: config::to_table(&RunConfig::default())?, given })
    }

    /// Those of the `keys` that the user has left open, and that the parent has not left at their defaults.
    fn list_changed(&self, keys: &[&str]) -> Vec<String> {
        let to_setting = |key: &&str| {
            let value = config::at(&self.table, key).filter(|&value| config::at(&self.defaults, key) != Some(value))?;
            Some(format!("{key}={}", serde_json::json!(value)))
        };
        keys.iter().filter(|&&key| !self.given.contains(key)).filter_map(to_setting).collect()
    }
}
