//! Directories and configurations of the runs that commands start for themselves.

use anyhow::{Context, anyhow};
use quorum_cluster::member::StopSignals;
use quorum_core::RunConfig;
use quorum_core::config::{
    AnswerForm, CheckpointSection, ClusterSection, ConfigError, DataSection, ImagePlacement, LoraSection,
    ObjectiveSection, OptimSection, PoolSection, RolloutSection, RunSection, SentinelSection, TeacherSection,
    from_toml, to_toml,
};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A directory that goes with the process's interest in it.
pub(super) struct Scratch(pub PathBuf);

impl Scratch {
    /// Of the command `name`. It is not made yet.
    pub fn new(name: &str) -> Self {
        // Containers give the same process number again, and what was killed may have left its directory.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        Self(std::env::temp_dir().join(format!("quorum-{name}-{}-{now}", std::process::id())))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // What cannot be removed lies where temporary files do.
        for _ in 0..50 {
            // An interrupted export may still be writing.
            if std::fs::remove_dir_all(&self.0).is_ok() || !self.0.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Addresses of its own on this machine, and the deadlines that were asked for.
pub(super) fn cluster(given: &ClusterSection) -> ClusterSection {
    ClusterSection {
        listen: "127.0.0.1:0".into(),
        http: "127.0.0.1:0".into(),
        lease_seconds: given.lease_seconds,
        heartbeat_seconds: given.heartbeat_seconds,
        join_seconds: given.join_seconds,
        step_seconds: given.step_seconds,
        prompts_per_lease: given.prompts_per_lease,
        max_message_bytes: given.max_message_bytes,
        ..ClusterSection::default()
    }
}

/// What a run in `dir` is called by, with the seed that was asked for.
pub(super) fn section(given: &RunConfig, dir: &Path, steps: u64) -> RunSection {
    RunSection { seed: given.run.seed, steps, epochs: 0.0, dir: dir.display().to_string(), ..RunSection::default() }
}

/// The data of prompts that `write_parquet` wrote as they are to be shown; limits, suffix and paraphrases are those given.
pub(super) fn written(given: &DataSection, data: &Path, images: bool) -> DataSection {
    DataSection {
        train: data.display().to_string(),
        question_column: "problem".into(),
        image_column: if images { "images" } else { "none" }.into(),
        answer_column: "none".into(),
        response_column: "none".into(),
        id_column: "none".into(),
        image_placement: ImagePlacement::AsWritten,
        // Questions are written as the template shows them.
        template: "{question}".into(),
        answer_form: AnswerForm::AsWritten,
        train_labels: String::new(),
        test: String::new(),
        preset: String::new(),
        image_root: String::new(),
        ..given.clone()
    }
}

/// The configuration of a sample-only run: training settings are reset, so that they neither affect it nor keep it from resuming.
pub(super) fn without_learning(given: &RunConfig, dir: &Path, steps: u64) -> RunConfig {
    let mut c = given.clone();
    c.run = section(given, dir, steps);
    c.rollout = RolloutSection {
        max_new_tokens: given.rollout.max_new_tokens,
        max_prompt_tokens: given.rollout.max_prompt_tokens,
        // The deadline of a program that reads answers.
        reward_seconds: given.rollout.reward_seconds,
        ..RolloutSection::default()
    };
    (c.vote.min_votes, c.vote.min_answered) = (1, 0.0);
    c.view.count = 1;
    (c.teacher, c.pool) = (TeacherSection::default(), PoolSection::default());
    c.objective = ObjectiveSection { beta: 0.0, skip_flat_groups: true, ..ObjectiveSection::default() };
    c.optim = OptimSection { learning_rate: 0.0, gradient_batches: 1, ..OptimSection::default() };
    c.train.freeze.clear();
    c.train.lora = LoraSection::default();
    c.checkpoint = CheckpointSection::default();
    // Nothing collapses where nothing is learned.
    c.sentinel = SentinelSection::default();
    c.learner.ranks = 1;
    c.cluster = cluster(&given.cluster);
    c
}

/// The same for a run that asks each question as an evaluation does, and has no steps.
pub(super) fn without_steps(given: &RunConfig, dir: &Path) -> RunConfig {
    let mut c = without_learning(given, dir, 0);
    c.data.train_labels.clear();
    (c.eval.enabled, c.eval.every) = (true, 0);
    c
}

/// The configuration as text. Members would refuse what does not fit together: it is found out here.
///
/// # Errors
/// Every mistake.
pub(super) fn checked(config: &RunConfig) -> Result<String, ConfigError> {
    let text = to_toml(config)?;
    from_toml(&text, "the run that asks").map(|_| text)
}

/// Does a long piece of work; a signal ends the wait for it, so that what lies in the scratch directory is removed.
pub(super) fn unless_stopped<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let done = runtime.block_on(async {
        let mut stop = StopSignals::watch()?;
        tokio::select! {
            done = tokio::task::spawn_blocking(work) => done.context("it ended abnormally")?,
            _ = stop.next() => Err(anyhow!("stopped")),
        }
    });
    runtime.shutdown_timeout(Duration::ZERO);
    done
}

/// What a part has written.
pub(super) fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| path.display().to_string())
}
