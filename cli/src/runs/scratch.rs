//! Directories and configurations of the runs that commands start for themselves.

use quorum_core::RunConfig;
use quorum_core::config::{
    AnswerForm, CheckpointSection, ClusterSection, ConfigError, DataSection, ImagePlacement, LoraSection,
    ObjectiveSection, OptimSection, PoolSection, ReplaySection, RolloutSection, RunSection, SentinelSection,
    TeacherSection, from_toml, to_toml,
};
use std::fs::DirBuilder;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A temporary directory that only its owner can enter, and that is removed on drop.
pub(crate) struct ScratchDir(pub PathBuf);

impl ScratchDir {
    /// Creates one for the command `name`. If that fails, so does the command's first write, which says why.
    pub fn new(name: &str) -> Self {
        // No other account can guess the name and create the directory first.
        let random = RandomState::new().hash_one(name);
        let path = std::env::temp_dir().join(format!("quorum-{name}-{}-{random:016x}", std::process::id()));
        let _ = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        Self(path)
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        // Best effort: anything left over is in the system's temporary directory.
        for _ in 0..50 {
            // An interrupted export may still be writing.
            if std::fs::remove_dir_all(&self.0).is_ok() || !self.0.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Cluster settings with free loopback ports, and the deadlines and limits of `given`.
pub(crate) fn make_loopback_cluster(given: &ClusterSection) -> ClusterSection {
    ClusterSection {
        listen: "127.0.0.1:0".into(),
        http: "127.0.0.1:0".into(),
        lease_seconds: given.lease_seconds,
        heartbeat_seconds: given.heartbeat_seconds,
        join_seconds: given.join_seconds,
        step_seconds: given.step_seconds,
        check_memory: given.check_memory,
        prompts_per_lease: given.prompts_per_lease,
        max_message_bytes: given.max_message_bytes,
        ..ClusterSection::default()
    }
}

/// Whether [`make_loopback_cluster`] keeps the `cluster` key with this name.
pub(crate) fn is_kept_on_loopback(name: &str) -> bool {
    let deadlines = ["lease_seconds", "heartbeat_seconds", "join_seconds", "step_seconds"];
    deadlines.contains(&name) || ["check_memory", "prompts_per_lease", "max_message_bytes"].contains(&name)
}

/// The `run` section for a run in `dir`, with the seed of `given`.
pub(crate) fn make_run_section(given: &RunConfig, dir: &Path, steps: u64) -> RunSection {
    RunSection { seed: given.run.seed, steps, epochs: 0.0, dir: dir.display().to_string(), ..RunSection::default() }
}

/// Data settings for fully rendered prompts written by `write_parquet`.
/// Limits, suffix and paraphrases come from `given`.
pub(crate) fn make_rendered_data_section(given: &DataSection, data: &Path, images: bool) -> DataSection {
    DataSection {
        train: data.display().to_string(),
        question_column: "problem".into(),
        image_column: if images { "images" } else { "none" }.into(),
        answer_column: "none".into(),
        response_column: "none".into(),
        id_column: "none".into(),
        // A schema's prompt replaces the written one.
        image_placement: if given.schema.is_empty() { ImagePlacement::AsWritten } else { given.image_placement },
        // The template was applied before the questions were written.
        template: "{question}".into(),
        add_columns: true,
        answer_form: AnswerForm::AsWritten,
        train_labels: String::new(),
        test: String::new(),
        preset: String::new(),
        image_root: String::new(),
        ..given.clone()
    }
}

/// The configuration of a sample-only run: training settings are reset, so that they neither affect it nor keep it from
/// resuming.
pub(crate) fn make_sampling_config(given: &RunConfig, dir: &Path, steps: u64) -> RunConfig {
    let mut config = given.clone();
    config.run = make_run_section(given, dir, steps);
    config.rollout = RolloutSection {
        max_new_tokens: given.rollout.max_new_tokens,
        max_prompt_tokens: given.rollout.max_prompt_tokens,
        // Also the timeout of the answer extraction program.
        reward_seconds: given.rollout.reward_seconds,
        ..RolloutSection::default()
    };
    config.vote.min_votes = 1;
    config.vote.min_answered = 0.0;
    config.view.count = 1;
    config.teacher = TeacherSection::default();
    config.pool = PoolSection::default();

    config.objective = ObjectiveSection { beta: 0.0, skip_flat_groups: true, ..ObjectiveSection::default() };
    config.optim = OptimSection { learning_rate: 0.0, gradient_batches: 1, ..OptimSection::default() };
    config.train.freeze.clear();
    config.train.lora = LoraSection::default();
    config.replay = ReplaySection::default();
    config.checkpoint = CheckpointSection::default();
    // Without training, there is no collapse to detect.
    config.sentinel = SentinelSection::default();
    config.learner.ranks = 1;
    config.cluster = make_loopback_cluster(&given.cluster);
    config
}

/// Like `make_sampling_config`, for a run that has no steps and only evaluates.
pub(crate) fn make_eval_config(given: &RunConfig, dir: &Path) -> RunConfig {
    let mut config = make_sampling_config(given, dir, 0);
    config.data.train_labels.clear();
    config.eval.enabled = true;
    config.eval.every = 0;
    config
}

/// Serialises the configuration to TOML and validates it, so that errors surface here rather than in the members.
///
/// # Errors
/// Lists every invalid setting.
pub(crate) fn to_validated_toml(config: &RunConfig) -> Result<String, ConfigError> {
    let text = to_toml(config)?;
    from_toml(&text, "the run that asks")?;
    Ok(text)
}
