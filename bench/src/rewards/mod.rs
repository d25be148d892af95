//! Compares rewards, gates and teachers on the bundled task over seeds: the accuracy gained, and how often the rewarded
//! answers were right.

mod table;

use crate::collapse::trip_of;
use crate::gain::{Gained, LABELS};
use crate::programs::{build, coordinator, finish};
use anyhow::{Context, bail};
use serde::Serialize;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Arguments of `rewards`.
#[derive(clap::Args)]
pub struct RewardsArgs {
    /// RL seeds 1..=N.
    #[arg(long, default_value_t = 3)]
    seeds: u64,
    /// NAME:KEY=VALUE;KEY=VALUE, one run a seed each, in place of the list of this benchmark.
    /// With --config they are set on that.
    #[arg(long = "variant", value_name = "NAME:SETTINGS", value_parser = variant)]
    variants: Vec<Variant>,
    /// Set on every variant, before its own settings.
    #[arg(long = "set")]
    sets: Vec<String>,
    /// Answers of the training questions, to judge what was rewarded; no run reads them.
    #[arg(long, default_value = LABELS)]
    labels: PathBuf,
    /// Recipe of another model and data.
    #[arg(long)]
    config: Option<PathBuf>,
    /// Rollout workers.
    #[arg(long, default_value_t = 2)]
    workers: u32,
    /// Where the run directories go, and table.md. Finished ones are read, not run again.
    #[arg(long, default_value = "runs/rewards")]
    out: PathBuf,
}

/// Settings under a name.
#[derive(Debug, Clone, PartialEq)]
struct Variant {
    name: String,
    sets: Vec<String>,
}

fn variant(text: &str) -> Result<Variant, String> {
    let (name, sets) = text.split_once(':').ok_or("NAME:KEY=VALUE;KEY=VALUE is wanted")?;
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.is_empty() || !name.chars().all(plain) {
        return Err(format!("{name:?} names a directory: letters, digits, `-`, `_` and `.`"));
    }
    let sets = sets.split(';').map(str::trim).filter(|set| !set.is_empty()).map(str::to_owned).collect();
    Ok(Variant { name: name.to_owned(), sets })
}

/// The variants that are compared by default.
const VARIANTS: [&str; 10] = [
    "imitation:preset=digits",
    "grpo:preset=digits-grpo",
    "grpo-teacher:preset=digits-taught",
    "grpo-soft:preset=digits-grpo;rollout.reward=soft",
    "grpo-confidence:preset=digits-grpo;rollout.reward=confidence_weighted",
    "grpo-margin:preset=digits-grpo;rollout.reward=margin",
    "grpo-expected:preset=digits-grpo;rollout.reward=expected",
    "grpo-novelty:preset=digits-grpo;rollout.reward=novelty",
    "grpo-band-75:preset=digits-grpo;vote.band_low=0.75",
    "grpo-refill:preset=digits-grpo;rollout.refill=64",
];

/// One JSON line.
#[derive(Serialize)]
struct RewardsLine {
    variant: String,
    seed: u64,
    /// Shares of groups, and how often the rewarded answer was right.
    #[serde(rename = "paid")]
    rewarded: Value,
    #[serde(flatten)]
    gained: Gained,
    /// Step at which the sentinel would have tripped, and its rule.
    trip: Option<(u64, &'static str)>,
}

impl RewardsLine {
    fn in_table(&self) -> table::Run<'_> {
        table::Run {
            variant: &self.variant,
            greedy: self.gained.greedy.gain,
            mean: self.gained.mean.gain,
            vote: self.gained.vote.gain,
            teaching: self.rewarded["teaching"].as_f64(),
            right: self.rewarded["teaching_right"].as_f64(),
            tripped: self.trip.is_some(),
            seconds: self.gained.seconds.as_f64(),
        }
    }
}

/// Runs them one after another and prints one JSON line each; the table is written at the end.
pub fn run(args: &RewardsArgs) -> anyhow::Result<()> {
    build()?;
    let listed: Result<Vec<Variant>, String> = VARIANTS.into_iter().map(variant).collect();
    let variants = if args.variants.is_empty() { listed.map_err(anyhow::Error::msg)? } else { args.variants.clone() };
    let mut lines = Vec::new();
    for seed in 1..=args.seeds {
        for variant in &variants {
            let dir = args.out.join(format!("{}-{seed}", variant.name));
            finish(&dir, seed, &[&args.sets[..], &variant.sets].concat(), args.config.as_deref(), args.workers)?;
            let rewarded = reward_summary(&dir, &args.labels)?;
            let gained = Gained::read(&dir, seed)?;
            let line = RewardsLine { variant: variant.name.clone(), seed, rewarded, gained, trip: trip_of(&dir)? };
            println!("{}", serde_json::to_string(&line)?);
            lines.push(line);
        }
    }
    let path = args.out.join("table.md");
    let runs: Vec<_> = lines.iter().map(RewardsLine::in_table).collect();
    std::fs::write(&path, table::markdown(&runs)).with_context(|| format!("cannot write {}", path.display()))
}

/// Summarises the rewards in the ledger, scored against the labels.
fn reward_summary(dir: &Path, labels: &Path) -> anyhow::Result<Value> {
    let mut command = Command::new(coordinator()?);
    let out = command.arg("ledger").arg(dir).args(["rescore", "--json", "--labels"]).arg(labels).output()?;
    if !out.status.success() {
        bail!("{}: {}", dir.display(), String::from_utf8_lossy(&out.stderr).trim());
    }
    let rescored: Value = serde_json::from_slice(&out.stdout).context("`quorum ledger … rescore --json`")?;
    Ok(rescored["was"].clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_variant_is_a_run_that_can_begin() {
        for text in VARIANTS {
            let variant = variant(text).unwrap();
            quorum_core::config::load(None, &variant.sets).unwrap_or_else(|e| panic!("{text}: {e}"));
        }
        assert_eq!(variant("a-1:x=1; y=2;").unwrap().sets, ["x=1", "y=2"]);
        assert!(["", "no settings", "a/b:x=1", ":x=1"].iter().all(|text| variant(text).is_err()));
    }
}
