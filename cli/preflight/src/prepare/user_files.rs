//! The user's files of reward functions and prompts, and what has changed in them since a run began.
//! They are only hashed here, and never imported.

use super::request::RunRequest;
use quorum_core::config::RunConfig;
use quorum_core::reward::RewardFunction;
use quorum_core::shell;
use quorum_store::ledger::{History, Write};
use quorum_store::settings::LOADER;
use quorum_votes::inputs::RunInputs;
use quorum_votes::reward_code::RewardCode;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The ledger's key for the files as they were when the run began.
const KEY: &str = "user_files";

#[derive(Default, Serialize, Deserialize)]
struct UserFiles {
    /// In the order of `rollout.reward_functions`, whose files may move.
    reward_hashes: Vec<Option<String>>,
    /// Of the rows as reward functions get them. The data's own digest covers only the columns that Quorum reads.
    columns_hash: String,
    prompts: Vec<PromptFile>,
}

#[derive(Serialize, Deserialize)]
struct PromptFile {
    path: PathBuf,
    hash: Option<String>,
}

fn hash_file(path: impl AsRef<Path>) -> Option<String> {
    Some(blake3::hash(&std::fs::read(path).ok()?).to_hex().to_string())
}

fn hash_columns(inputs: &RunInputs) -> String {
    let mut hasher = blake3::Hasher::new();
    for row in inputs.train().records().iter().filter_map(|record| inputs.source_rows.get(&record.row)) {
        hasher.update(row.columns.as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

/// Refuses a reward function whose file is missing.
pub(crate) fn check_reward_files(config: &RunConfig) -> Result<(), String> {
    let code = RewardCode::from_config(config);
    let is_missing = |file: &Path| !file.is_file() && !code.keeps(file);
    match RewardFunction::list(config).iter().find(|function| is_missing(function.file.as_ref())) {
        Some(missing) => Err(format!("rollout.reward_functions (--reward): there is no file {}", missing.file)),
        None => Ok(()),
    }
}

/// What a new run's ledger records of these files, if it has any.
pub(super) fn record(request: &RunRequest, inputs: &RunInputs) -> Option<Write> {
    let config = &inputs.config;
    let prompt_paths = LOADER.examine(request.config.as_deref(), &request.set).prompt_files;
    let files = UserFiles {
        reward_hashes: RewardFunction::list(config).iter().map(|function| hash_file(&function.file)).collect(),
        columns_hash: hash_columns(inputs),
        prompts: prompt_paths.into_iter().map(|path| PromptFile { hash: hash_file(&path), path }).collect(),
    };
    if files.reward_hashes.is_empty() && files.prompts.is_empty() {
        return None;
    }
    Some(Write::Meta { key: KEY, value: serde_json::to_string(&files).ok()? })
}

/// A warning for each file that has changed since the run began. A faulty function must be repairable, so none is
/// fatal.
pub(super) fn describe_changes(history: &History, inputs: &RunInputs) -> Vec<String> {
    let config = &inputs.config;
    let stored: UserFiles = history.meta.get(KEY).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    let mut warnings = Vec::new();
    let code = RewardCode::from_config(config);
    let mut changed = code.list_changed();
    for (function, hash) in RewardFunction::list(config).into_iter().zip(stored.reward_hashes) {
        if hash_file(&function.file) != hash && !code.keeps(function.file.as_ref()) {
            changed.push(function.file.into());
        }
    }
    changed.sort();
    changed.dedup();
    for file in changed {
        let consequence = if code.keeps(&file) {
            format!(", which keeps its original; to use the new version, remove {}", shell::path(code.folder()))
        } else {
            "; recorded groups keep their rewards, and new ones get the new function's".to_owned()
        };
        warnings.push(format!("warning: {} has changed since the run began{consequence}", file.display()));
    }
    if !inputs.source_rows.is_empty() && hash_columns(inputs) != stored.columns_hash {
        warnings.push(
            "warning: the columns or image paths that the reward function gets have changed since the run began".into(),
        );
    }
    for file in stored.prompts {
        if hash_file(&file.path).is_some_and(|now| Some(now) != file.hash) {
            let path = file.path.display();
            warnings.push(format!("warning: {path} has changed since the run began, which keeps its original prompt"));
        }
    }
    warnings
}
