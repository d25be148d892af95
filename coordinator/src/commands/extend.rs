//! `quorum extend`: adds steps to a run in place, and resumes it if `--workers` is given.

use crate::options::RunOptions;
use anyhow::{Context, anyhow, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::config::{self, RunConfig, Schedule};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::resume;
use quorum_store::ledger::{Ledger, Write};
use quorum_store::rundir::{REPORT, RunDir};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Debug, Clone, Args)]
pub struct ExtendOptions {
    /// Directory of a stopped or finished run.
    #[arg(value_name = "RUN_DIR")]
    pub run_dir: PathBuf,
    /// New total number of steps.
    #[arg(long, value_name = "N")]
    pub steps: u64,
    /// Resume at once with this many local workers. By default, the command to resume is only printed.
    #[arg(long, value_name = "N")]
    pub workers: Option<u32>,
}

pub(super) fn run(run: RunOptions, options: &ExtendOptions) -> anyhow::Result<ExitCode> {
    let dir = &options.run_dir;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let longer = runtime.block_on(lengthen(dir, options.steps))?;
    drop(runtime);
    logging::notify(&summary(dir, &longer));
    match options.workers.unwrap_or(run.workers) {
        0 => {
            logging::notify(&format!("resume with: quorum resume {}", shell::path(dir)));
            Ok(ExitCode::SUCCESS)
        }
        workers => super::train::run(RunOptions { resume: Some(dir.clone()), workers, ..run }),
    }
}

/// Writes the extended configuration to the ledger, which is authoritative, then to its file.
/// If interrupted in between, the same command finishes it.
async fn lengthen(dir: &Path, steps: u64) -> anyhow::Result<RunConfig> {
    let run_dir = RunDir::open(dir)?;
    resume::behind(&resume::stored(dir)?)?;
    let meta = Ledger::inspect(&run_dir.ledger())?.meta;
    let stored = meta
        .get("config")
        .ok_or_else(|| anyhow!("run directory {} was interrupted before its run began", dir.display()))?;
    let counts = config::from_toml(stored, "the ledger")?;
    let file = dir.join("config.resolved.toml");
    let text = std::fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    // Start from the file, whose paths and addresses may be newer than the ledger's.
    let shown = config::from_toml(&text, &file.display().to_string())?;
    let half_done = counts.run.steps == steps && shown.run.steps < steps;
    let rows = meta.get("train_rows").and_then(|rows| rows.parse::<u64>().ok()).unwrap_or(0);
    ensure!(
        !counts.teacher.has_voters() || counts.run.steps * u64::from(counts.rollout.prompts_per_step) >= rows,
        "the voters of {0} answered only the rows of its steps; start a longer run, with --set teacher.run={0} to \
         reuse their answers",
        shell::path(dir)
    );
    let longer = if half_done { counts.clone() } else { checked(&counts, steps, dir)? };
    let mut shown = shown;
    shown.run.steps = longer.run.steps;
    shown.run.extended_from = longer.run.extended_from.clone();
    let shown = config::to_toml(&shown)?;
    config::from_toml(&shown, "the longer run")?;
    if !half_done {
        let (ledger, _) = Ledger::open(&run_dir.ledger())?;
        let meta = [("config", config::to_toml(&longer)?), ("config_digest", config::digest(&longer))];
        ledger.commit(meta.map(|(key, value)| Write::Meta { key, value }).into()).await?;
    }
    run_dir.write("config.resolved.toml", &shown)?;
    let last = counts.run.extended_from.last().filter(|_| half_done).copied().unwrap_or(counts.run.steps);
    let after = dir.join("eval-after.jsonl");
    if after.is_file() {
        std::fs::rename(&after, dir.join(format!("eval-{last}.jsonl"))).with_context(|| after.display().to_string())?;
    }
    run_dir.remove(REPORT);
    Ok(longer)
}

/// Returns the extended configuration. Fails unless `steps` exceeds the current number.
fn checked(config: &RunConfig, steps: u64, dir: &Path) -> anyhow::Result<RunConfig> {
    let now = config.run.steps;
    ensure!(
        steps > now,
        "run {} already has {}; give more with --steps N, N > {now}",
        dir.display(),
        count(now, "step")
    );
    Ok(config.extended(steps))
}

/// Describes the extension and its effect on the learning rate.
fn summary(dir: &Path, longer: &RunConfig) -> String {
    let steps = longer.run.steps;
    let last = longer.run.extended_from.last().copied().unwrap_or(0);
    let rate = match longer.optim.schedule {
        Schedule::Constant if longer.teacher.final_rate > 0.0 => {
            format!("the learning rate is constant, but teacher.rate rises to that of a run of {steps} steps")
        }
        Schedule::Constant => {
            "the learning rate is constant: the result is the same as if the run had started with this length"
                .to_owned()
        }
        schedule => format!(
            "with optim.schedule = \"{}\" the learning rate of step {} is that of a run of {steps} steps: it rises \
             there, and the end is not that of a run of {steps} steps from the start",
            format!("{schedule:?}").to_lowercase(),
            last + 1
        ),
    };
    format!("run {} extended from step {last} to step {steps}; {rate}", dir.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_extending_does_to_the_learning_rate_is_said() {
        let of = |schedule: &str| {
            let config = config::load(None, &["run.steps=4".into(), format!("optim.schedule={schedule}")]).unwrap();
            summary(Path::new("runs/x"), &checked(&config, 9, Path::new("runs/x")).unwrap())
        };
        assert!(of("constant").contains("from step 4 to step 9; the learning rate is constant"), "{}", of("constant"));
        assert!(
            of("cosine").contains("\"cosine\" the learning rate of step 5 is that of a run of 9 steps"),
            "{}",
            of("cosine")
        );
        let config = config::load(None, &["run.steps=4".into()]).unwrap();
        let e = checked(&config, 4, Path::new("runs/x")).unwrap_err().to_string();
        assert!(e.contains("already has 4 steps") && e.contains("--steps"), "{e}");
    }
}
