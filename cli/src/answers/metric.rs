//! `--metric`: the benchmarks' own scores of the greedy answers.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Metric {
    /// VQA accuracy (VQAv2, TextVQA). Labels must list every annotator's answer.
    Vqa,
    /// Average normalised Levenshtein similarity (DocVQA, InfographicVQA).
    Anls,
    /// Relaxed accuracy (ChartQA): numbers may be off by 5 %.
    Relaxed,
}
