//! What a finished run gained on its held-out questions.

use crate::bootstrap::{Interval, paired};
use anyhow::Context;
use serde::Serialize;
use serde_json::Value;
use std::path::Path;

/// Answers of the bundled training questions; no run but the comparison with ground truth reads them.
pub const LABELS: &str = "assets/data/unlabelled.labels.jsonl";

#[derive(Serialize)]
pub struct Gained {
    n: usize,
    before: Value,
    after: Value,
    pub greedy: Interval,
    pub mean: Interval,
    pub mean_cool: Interval,
    pub vote: Interval,
    pub seconds: Value,
    weights_sha256: Value,
    run_dir: String,
}

impl Gained {
    pub fn read(dir: &Path, seed: u64) -> anyhow::Result<Self> {
        let report: Value = serde_json::from_slice(&std::fs::read(dir.join("report.json"))?)?;
        let before = questions(&dir.join("eval-before.jsonl"))?;
        let after = questions(&dir.join("eval-after.jsonl"))?;
        let interval = |key: &str| -> anyhow::Result<Interval> {
            Ok(paired(&column(&before, key)?, &column(&after, key)?, 2000, seed))
        };
        Ok(Self {
            n: before.len(),
            before: report["eval"]["before"].clone(),
            after: report["eval"]["after"].clone(),
            greedy: interval("greedy")?,
            mean: interval("mean")?,
            mean_cool: interval("mean_cool")?,
            vote: interval("vote")?,
            seconds: report["seconds"].clone(),
            weights_sha256: report["weights_sha256"].clone(),
            run_dir: dir.display().to_string(),
        })
    }
}

fn questions(path: &Path) -> anyhow::Result<Vec<Value>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    text.lines().map(|l| serde_json::from_str(l).with_context(|| format!("bad line in {}", path.display()))).collect()
}

/// Scores of one mode, 0..=1 a question.
fn column(rows: &[Value], key: &str) -> anyhow::Result<Vec<f64>> {
    let number = |row: &Value, key: &str| row[key].as_f64().with_context(|| format!("a question has no `{key}`"));
    let yes = |row: &Value| row[key].as_bool().map(f64::from).with_context(|| format!("a question has no `{key}`"));
    let score = |row: &Value| match key {
        "mean" => Ok(number(row, "correct")? / number(row, "samples")?),
        "mean_cool" => Ok(number(row, "correct_cool")? / number(row, "samples")?),
        _ => yes(row),
    };
    rows.iter().map(score).collect()
}
