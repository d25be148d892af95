//! `[run]`, `[model]`, `[template]`, `[checkpoint]`: the model to train, the run's length, and checkpoint retention.

use serde::{Deserialize, Serialize};

/// `[run]`: seed, length and directory of the run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RunSection {
    /// Seed for data order, sampling, augmentation and random rewards.
    pub seed: u64,
    /// Training steps (policy versions). 0 = derive them from `run.epochs`; if both are 0, only evaluate.
    pub steps: u64,
    /// Passes over the training data, if `run.steps` is not set. Of the two keys, the one from the higher-priority
    /// source wins. A run's resolved configuration has the resulting steps, and 0 here.
    pub epochs: f64,
    /// Earlier lengths of the run, written by `quorum extend`. Each step keeps the learning-rate schedule it was
    /// trained with.
    pub extended_from: Vec<u64>,
    /// Run directory, which must not contain another run. Empty = `runs/<time>-<seed>`.
    pub dir: String,
    /// Copy every checkpoint, with the ledger and evaluations, to this `s3://BUCKET/PREFIX`.
    pub mirror: String,
    /// Experiment trackers to log to (`--report-to`): "wandb", "mlflow" or both.
    pub report_to: Vec<String>,
    /// The trackers' project or experiment. Empty = the one that their environment names, or else "quorum".
    pub project: String,
    /// The run's name in the trackers. Empty = that of its directory.
    pub name: String,
}

impl Default for RunSection {
    fn default() -> Self {
        Self {
            seed: 1,
            steps: 0,
            epochs: 15.0,
            extended_from: Vec::new(),
            dir: String::new(),
            mirror: String::new(),
            report_to: Vec::new(),
            project: String::new(),
            name: String::new(),
        }
    }
}

/// `[model]`: the model to train.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ModelSection {
    /// Hugging Face checkpoint directory or hub name (`--model`). On resume the path may change, but not the content.
    pub path: String,
    /// Compute frozen vision towers, those of voters too, in 8 bits on CPUs (`--int8`).
    /// About twice as fast; some answers change. A training run's test does not use it, since the export will not.
    pub int8: bool,
}

/// A switch that may be left to the chat template.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Thinking {
    /// The template's default.
    #[default]
    Template,
    /// Always.
    On,
    /// Never.
    Off,
}

/// `[template]`: options of the checkpoint's chat template.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TemplateSection {
    /// System prompt, or the name of a file that has it. Empty = the template's default.
    pub system: String,
    /// `enable_thinking` of Qwen3's templates: whether the model reasons inside `<think>` before it answers.
    pub thinking: Thinking,
}

/// `[checkpoint]`: which weights and responses a run keeps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CheckpointSection {
    /// Steps between checkpoints. The last step always writes one.
    pub every: u64,
    /// Number of recent checkpoints to keep; at least 2, in case the newest is damaged.
    pub keep: u32,
    /// Also keep the checkpoint of every N-th step, a multiple of `checkpoint.every`; 0 = off.
    pub keep_every: u64,
    /// Save every evaluated step (`eval.every`), and keep the one with the best held-out greedy accuracy, or the newest
    /// of those. `--step best` chooses it.
    pub keep_best: bool,
    /// Megabytes of responses to keep in the ledger for inspection; the oldest are dropped first.
    /// Evaluations get a quarter of it. Votes, rewards and anything needed to resume are always kept.
    pub texts_mb: u64,
}

impl Default for CheckpointSection {
    fn default() -> Self {
        Self { every: 10, keep: 2, keep_every: 0, keep_best: true, texts_mb: 256 }
    }
}
