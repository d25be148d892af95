//! Whole runs of the default recipe over seeds: majority vote, the same with ground truth as reward, the same with
//! random reward.

use crate::bootstrap::{Interval, paired};
use crate::programs::{build, finish};
use anyhow::Context;
use clap::ValueEnum;
use serde::Serialize;
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Answers of the bundled training questions; no run but the comparison with ground truth reads them.
pub const LABELS: &str = "assets/data/unlabelled.labels.jsonl";

/// Arguments of `gain`.
#[derive(clap::Args)]
pub struct GainArgs {
    /// RL seeds 1..=N.
    #[arg(long, default_value_t = 3)]
    seeds: u64,
    /// First RL seed.
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
    /// Which rewards to run; default all three.
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["majority", "ground-truth", "random"])]
    rewards: Vec<Reward>,
    /// Rollout workers.
    #[arg(long, default_value_t = 2)]
    workers: u32,
    /// Where the run directories go.
    #[arg(long, default_value = "runs/gain")]
    out: PathBuf,
    /// Passed on to the coordinator, e.g. --set run.steps=10.
    #[arg(long = "set")]
    sets: Vec<String>,
    /// Passed on to the coordinator.
    #[arg(long)]
    config: Option<PathBuf>,
}

/// Where the reward of a run comes from.
#[derive(Clone, Copy, ValueEnum)]
enum Reward {
    Majority,
    GroundTruth,
    Random,
}

impl Reward {
    fn key(self) -> &'static str {
        match self {
            Reward::Majority => "majority",
            Reward::GroundTruth => "ground_truth",
            Reward::Random => "random",
        }
    }
}

/// One JSON line.
#[derive(Serialize)]
struct GainLine {
    reward: &'static str,
    seed: u64,
    #[serde(flatten)]
    gained: Gained,
}

/// Runs them one after another and prints one JSON line each.
pub fn run(args: &GainArgs) -> anyhow::Result<()> {
    build()?;
    for seed in args.first_seed..args.first_seed + args.seeds {
        for &reward in &args.rewards {
            let dir = args.out.join(format!("{}-{seed}", reward.key()));
            let mut sets = vec![format!("rollout.reward={}", reward.key())];
            if matches!(reward, Reward::GroundTruth) {
                sets.push(format!("data.train_labels={LABELS}"));
            }
            sets.extend_from_slice(&args.sets);
            finish(&dir, seed, &sets, args.config.as_deref(), args.workers)?;
            println!(
                "{}",
                serde_json::to_string(&GainLine { reward: reward.key(), seed, gained: Gained::read(&dir, seed)? })?
            );
        }
    }
    Ok(())
}

/// What a finished run gained on its held-out questions.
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
