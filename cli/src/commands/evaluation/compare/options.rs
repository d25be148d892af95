//! The flags of `quorum compare`.

use clap::{ArgGroup, Args, value_parser};
use std::path::PathBuf;

#[derive(Debug, Clone, Default, Args)]
#[command(group(ArgGroup::new("judge").args(["http", "csv", "judge_url", "by_labels"])))]
pub struct CompareOptions {
    /// Run directory. --data names the held-out questions. Default: the run's test data. With a second run in
    /// place of DATA, the two runs are compared by their stored answers.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    /// Step of the checkpoint, `last`, or `best` for the highest held-out accuracy. Default: the last good one.
    #[arg(long, value_name = "N", value_parser = crate::models::checkpoint::parse_step)]
    pub step: Option<u64>,
    /// Compare the pseudo-labels with the start model's answers, as for a run without a checkpoint.
    #[arg(long, conflicts_with = "step")]
    pub pseudo_labels: bool,
    /// Rollout workers to start on this machine. Default: 1.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
    /// Take the start model's answers from this file of `quorum answer`, of another comparison, or of a run's test.
    #[arg(long, value_name = "FILE.jsonl")]
    pub start_answers: Option<PathBuf>,
    /// Differing rows to judge. Default: as last time, or 60; with --by-labels, all.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub judgements: Option<u32>,
    /// Seed of the sample. Default: as last time, or 0.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Loopback address of the judging page. Default: 127.0.0.1:7079.
    #[arg(long, value_name = "ADDR")]
    pub http: Option<String>,
    /// Judge in a spreadsheet: write this file, or read it if it exists.
    #[arg(long, value_name = "FILE")]
    pub csv: Option<PathBuf>,
    /// Judge by the data's labels.
    #[arg(long)]
    pub by_labels: bool,
    /// Judge with a model at this OpenAI-compatible URL.
    /// It receives questions, answers, and labels or else images. API key: QUORUM_JUDGE_KEY.
    #[arg(long, value_name = "URL", requires = "judge_model")]
    pub judge_url: Option<String>,
    /// Name of the judge model.
    #[arg(long, value_name = "NAME", requires = "judge_url")]
    pub judge_model: Option<String>,
    /// Concurrent requests to the judge.
    #[arg(long, value_name = "N", default_value_t = 8, requires = "judge_url")]
    #[arg(value_parser = value_parser!(u8).range(1..))]
    pub judge_calls: u8,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}
