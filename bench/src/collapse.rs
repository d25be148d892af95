//! Provoked collapses beside healthy runs: how far accuracy falls without labels, when the sentinel would have stopped
//! the run, and how good its chosen checkpoint is. Runs continue to their end, and the sentinel is replayed on their
//! steps twice: without and with held-out answers.

use crate::programs::{build, cargo, coordinator, finish};
use anyhow::{Context, ensure};
use clap::ValueEnum;
use quorum_core::RunConfig;
use quorum_core::health::rollback::Rollbacks;
use quorum_core::health::{Point, Probe, Sentinel};
use quorum_store::ledger::{History, Ledger, Recovery, recover, supervised_per_step};
use quorum_store::settings::LOADER;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Steps between checkpoints, each of which is evaluated.
const EVERY: u64 = 10;
const COMMANDS: &str = r#"The rows of the table in bench/README.md:
  c="quorum-bench collapse --first-seed 5"
  $c --kinds rate,hard --set rollout.prompts_per_step=32 --set data.test=assets/data/test.parquet --set eval.every=0
  $c --kinds narrow --seeds 6 --set rollout.prompts_per_step=32 --set eval.samples=1
  $c --kinds healthy --seeds 10 --set eval.every=0 --set eval.samples=1
  bench/miniature/sentinel.sh"#;

/// Arguments of `collapse`.
#[derive(clap::Args)]
#[command(after_long_help = COMMANDS)]
pub struct CollapseArgs {
    /// RL seeds.
    #[arg(long, default_value_t = 3)]
    seeds: u64,
    /// First RL seed.
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
    /// Which of them to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values = ["rate", "narrow", "hard", "healthy"])]
    kinds: Vec<Kind>,
    /// Rollout workers.
    #[arg(long, default_value_t = 2)]
    workers: u32,
    /// Where the run directories go. Finished ones are read, not run again.
    #[arg(long, default_value = "runs/collapse")]
    out: PathBuf,
    /// Passed on to the coordinator. With sentinel.on_trip=rollback and eval.every=0 the sentinel acts, without labels.
    #[arg(long = "set")]
    sets: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    /// Eight times the learning rate, and nothing that holds the policy to its start.
    Rate,
    /// A seed model that was warmed up without views, which is surer than it is right, under the plain majority of one
    /// look.
    Narrow,
    /// Images turned by up to 45°, of which the model reads few.
    Hard,
    /// The recipe as it is.
    Healthy,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Rate => "rate",
            Self::Narrow => "narrow",
            Self::Hard => "hard",
            Self::Healthy => "healthy",
        }
    }

    /// What is set on the recipe.
    fn sets(self, out: &Path) -> anyhow::Result<Vec<String>> {
        let own: &[&str] = match self {
            Self::Rate => &["optim.learning_rate=8e-4", "objective.beta=0"],
            Self::Hard => &["view.rotate=45", "rollout.temperature=1", "vote.band_low=0", "objective.beta=0"],
            Self::Narrow => {
                let model = format!("model.path={}", narrow(out)?.display());
                let plain = ["view.count=1", "objective.beta=0", "optim.schedule=constant"];
                let own = ["rollout.temperature=1", "vote.band_low=0"].into_iter().chain(plain);
                return Ok(own.map(str::to_owned).chain([model]).collect());
            }
            Self::Healthy => &[],
        };
        Ok(own.iter().map(|set| (*set).to_owned()).collect())
    }
}

/// One JSON line. Accuracies are those of greedy answers, in percent.
#[derive(Serialize)]
struct CollapseLine {
    kind: &'static str,
    seed: u64,
    before: f64,
    /// Step and accuracy of the best evaluation.
    peak: (u64, f64),
    /// None where the sentinel ended the run.
    after: Option<f64>,
    /// By the votes alone.
    #[serde(flatten)]
    unlabelled: Tripped,
    /// The sentinel's result when it also gets the held-out accuracies.
    labelled: Tripped,
    /// Steps that rolled back, and to which version.
    rollbacks: Vec<(u64, u64)>,
}

/// What the sentinel makes of a run.
#[derive(Serialize)]
struct Tripped {
    /// Step at which it trips, and its rule.
    trip: Option<(u64, &'static str)>,
    /// Steps from the peak to the trip, as a share of the run.
    late: Option<f64>,
    /// Step and accuracy of the checkpoint that it keeps; step 0 is the start model.
    kept: Option<(u64, f64)>,
}

/// Runs them one after another and prints one JSON line each.
pub fn run(args: &CollapseArgs) -> anyhow::Result<()> {
    build()?;
    for seed in args.first_seed..args.first_seed + args.seeds {
        for &kind in &args.kinds {
            let dir = args.out.join(format!("{}-{seed}", kind.name()));
            if !dir.join("report.json").exists() {
                let every = [format!("eval.every={EVERY}"), format!("checkpoint.every={EVERY}")];
                let common = ["preset=digits-grpo", "data.test=assets/data/validation.parquet", "eval.samples=2"];
                let sets = common.map(str::to_owned).into_iter().chain(every).chain(kind.sets(&args.out)?);
                finish(&dir, seed, &sets.chain(args.sets.clone()).collect::<Vec<_>>(), None, args.workers)?;
            }
            println!("{}", serde_json::to_string(&read(&dir, kind.name(), seed)?)?);
        }
    }
    Ok(())
}

/// Returns a seed model that was warmed up without augmentations, creating it if needed.
fn narrow(out: &Path) -> anyhow::Result<PathBuf> {
    let fresh = out.join("fresh-model");
    let warm = out.join("warmup");
    let model = out.join("narrow-model");
    if model.exists() {
        return Ok(model);
    }
    let done = |command: &mut Command| -> anyhow::Result<()> {
        let status = command.stdin(Stdio::null()).stdout(Stdio::null()).status()?;
        ensure!(status.success(), "{command:?} failed: {status}");
        Ok(())
    };
    if !fresh.exists() {
        let xtask = ["run", "--release", "--quiet", "-p", "xtask", "--", "new-model", "--seed", "1"];
        done(cargo().args(xtask).args(["--tokenizer", "assets/model", "--out"]).arg(&fresh))?;
    }
    let sets = [format!("model.path={}", fresh.display()), "view.count=1".into(), "eval.enabled=false".into()];
    finish(&warm, 1, &sets, Some(Path::new("assets/recipes/warmup.toml")), 1)?;
    done(Command::new(coordinator()?).arg("export").arg(&warm).arg("--to").arg(&model))?;
    Ok(model)
}

/// What a run's directory records.
struct StoredRun {
    config: RunConfig,
    history: History,
    recovery: Recovery,
}

impl StoredRun {
    fn open(dir: &Path) -> anyhow::Result<Self> {
        let config = LOADER.load_resolved(&dir.join("config.resolved.toml"), &[])?;
        let history = Ledger::inspect(&dir.join("ledger.db"))?;
        let recovery = recover(&history, supervised_per_step(&config))?;
        Ok(Self { config, history, recovery })
    }
}

fn read(dir: &Path, kind: &'static str, seed: u64) -> anyhow::Result<CollapseLine> {
    let StoredRun { config, history, recovery } = StoredRun::open(dir)?;
    let questions = history.meta.get("test_rows").and_then(|n| n.parse().ok()).unwrap_or(0);
    let percent = |greedy: f64| (1000.0 * greedy).round() / 10.0;
    let eval_metrics = recovery.evaluations.iter().filter_map(|(version, e)| Some((*version, e.metrics(questions)?)));
    let probes: Vec<Probe> = eval_metrics.map(|(version, f)| f.probe(version)).collect();
    let accuracy: BTreeMap<u64, f64> = probes.iter().map(|probe| (probe.version, percent(probe.greedy))).collect();
    let after = accuracy.get(&config.run.steps).copied();
    let before = accuracy.get(&0).with_context(|| format!("{} has no evaluations", dir.display()))?;
    let peak = accuracy.iter().fold((0, f64::MIN), |best, (v, a)| if *a > best.1 { (*v, *a) } else { best });

    let tripped = |probes: &[Probe]| {
        let (sentinel, trip) = follow(&recovery.points, probes, &config);
        let best_checkpoint =
            trip.and_then(|_| accuracy.get_key_value(&sentinel.last_good())).map(|(step, greedy)| (*step, *greedy));
        Tripped {
            trip,
            late: trip.map(|(step, _)| (step as f64 - peak.0 as f64) / config.run.steps.max(1) as f64),
            kept: best_checkpoint,
        }
    };
    let rollbacks = Rollbacks::from_points(&recovery.points).all().iter().map(|r| (r.steps.start + 1, r.to)).collect();
    Ok(CollapseLine {
        kind,
        seed,
        before: *before,
        peak,
        after,
        unlabelled: tripped(&[]),
        labelled: tripped(&probes),
        rollbacks,
    })
}

/// The step at which the sentinel trips on the run in `dir`, and its rule.
pub fn trip_of(dir: &Path) -> anyhow::Result<Option<(u64, &'static str)>> {
    let StoredRun { config, recovery, .. } = StoredRun::open(dir)?;
    Ok(follow(&recovery.points, &[], &config).1)
}

/// The sentinel as it is at its trip, or at the end.
fn follow(points: &[Point], probes: &[Probe], config: &RunConfig) -> (Sentinel, Option<(u64, &'static str)>) {
    let mut sentinel = Sentinel::default();
    let trip = points.iter().zip(1..).find_map(|(point, step)| {
        sentinel.add(*point, &probes[..probes.partition_point(|probe| probe.version < step)], config);
        sentinel.bad().filter(|(held, _)| *held == config.sentinel.patience).map(|(_, reason)| (step, reason.rule))
    });
    (sentinel, trip)
}
