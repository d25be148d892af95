//! `quorum extend`: adds steps to a run in place, and resumes it if `--workers` is given. It takes the settings that
//! `resume` takes, and checks them before it changes the run.

use crate::options::RunOptions;
use crate::runs::runtime::start_single_threaded_runtime;
use anyhow::{Context, anyhow, ensure};
use clap::Args;
use quorum_cluster::logging;
use quorum_core::config::{self, RunConfig, Schedule};
use quorum_core::shell;
use quorum_core::text::count;
use quorum_preflight::prepare::decisions;
use quorum_preflight::prepare::{RunRequest, configuration, resume};
use quorum_store::ledger::{Ledger, Write};
use quorum_store::rundir::{CONFIG, REPORT, RunDir};
use quorum_store::settings::LOADER;
use quorum_store::upgrade;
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

pub(crate) fn run(run: RunOptions, options: &ExtendOptions) -> anyhow::Result<ExitCode> {
    let dir = &options.run_dir;
    let runtime = start_single_threaded_runtime()?;
    let workers = options.workers.unwrap_or(run.workers);
    let longer = runtime.block_on(extend_run(&run, dir, options.steps, workers > 0))?;
    drop(runtime);
    logging::notify(&describe_extension(dir, &longer));

    match workers {
        0 => {
            logging::notify(&format!("resume with: quorum resume {}", shell::path(dir)));
            Ok(ExitCode::SUCCESS)
        }
        workers => super::train::run(RunOptions { resume: Some(dir.clone()), go_on: false, workers, ..run }),
    }
}

/// Writes the extended configuration to the ledger, which is authoritative, then to its file.
/// If it or the added steps are interrupted, the same command goes on.
async fn extend_run(run: &RunOptions, dir: &Path, steps: u64, resumes: bool) -> anyhow::Result<RunConfig> {
    let run_dir = RunDir::open(dir)?;
    resume::behind(&resume::stored(dir)?)?;
    let history = Ledger::inspect(&run_dir.ledger())?;
    if decisions::find_refusal(&decisions::read(&history)).is_some() {
        anyhow::bail!("run {} declined to train; `quorum resume` says why, and how to insist", shell::path(dir));
    }
    let meta = history.meta;
    let stored = meta
        .get("config")
        .ok_or_else(|| anyhow!("run directory {} was interrupted before its run began", dir.display()))?;
    let ledger_config = LOADER.parse_resolved(stored, "the ledger")?;

    let file = dir.join(CONFIG);
    let text = std::fs::read_to_string(&file).with_context(|| file.display().to_string())?;
    // Start from the file, whose paths and addresses may be newer than the ledger's.
    let mut file_config = LOADER.parse_resolved(&text, &file.display().to_string())?;

    let rows = meta.get("train_rows").and_then(|rows| rows.parse::<u64>().ok()).unwrap_or(0);
    check_voters_cover_data(&ledger_config, rows, dir)?;

    let is_under_way = !ledger_config.run.extended_from.is_empty() && !dir.join(REPORT).exists();
    if resumes && is_under_way && [ledger_config.run.steps, file_config.run.steps] == [steps; 2] {
        return Ok(ledger_config);
    }
    let is_ledger_extended = ledger_config.run.steps == steps && file_config.run.steps < steps;
    let longer = if is_ledger_extended { ledger_config.clone() } else { extend_config(&ledger_config, steps, dir)? };
    file_config.run.steps = longer.run.steps;
    file_config.run.extended_from = longer.run.extended_from.clone();
    // What would make the resume fail must not leave a finished run unfinished.
    if run.gives_settings() || resumes || upgrade::is_of_earlier_release(&meta) {
        file_config = apply_settings(run, dir, &longer).context("no step was added")?;
    }
    let new_text = config::to_toml(&file_config)?;
    config::from_toml(&new_text, "the longer run")?;

    if !is_ledger_extended {
        let (ledger, _) = Ledger::open(&run_dir.ledger())?;
        let writes = vec![
            Write::Meta { key: "config", value: replace_length(stored, &longer)? },
            Write::Meta { key: "config_digest", value: config::digest(&longer) },
        ];
        ledger.commit(writes).await?;
    }
    run_dir.write(CONFIG, &new_text)?;

    let previous_steps = match ledger_config.run.extended_from.last() {
        Some(&previous) if is_ledger_extended => previous,
        _ => ledger_config.run.steps,
    };
    rename_final_evaluation(dir, previous_steps)?;
    run_dir.remove(REPORT);
    Ok(longer)
}

/// Changes nothing else in a stored configuration, whose retired keys tell `resume` which rules the run had.
fn replace_length(stored: &str, longer: &RunConfig) -> anyhow::Result<String> {
    let mut settings = stored.parse()?;
    config::put(&mut settings, "run.steps", toml::Value::try_from(longer.run.steps)?);
    config::put(&mut settings, "run.extended_from", toml::Value::try_from(&longer.run.extended_from)?);
    Ok(toml::to_string_pretty(&settings)?)
}

/// The configuration of the `longer` run with the settings of the command line, if it can be resumed with them.
fn apply_settings(run: &RunOptions, dir: &Path, longer: &RunConfig) -> anyhow::Result<RunConfig> {
    let mut request = RunRequest { resume: Some(dir.to_owned()), ..run.request() };
    let length =
        [format!("run.steps={}", longer.run.steps), format!("run.extended_from={:?}", longer.run.extended_from)];
    request.set.splice(..0, length);
    let config = run.fetch_inputs(configuration(&request)?, true)?;
    let stored = resume::stored(dir)?.with_config(longer)?;
    Ok(resume::check(&stored, &request, config)?)
}

/// Fails if the run has voters, and they have not answered all `rows` of the training data.
fn check_voters_cover_data(config: &RunConfig, rows: u64, dir: &Path) -> anyhow::Result<()> {
    ensure!(
        !config.teacher.has_voters() || config.run.steps * u64::from(config.rollout.prompts_per_step) >= rows,
        "the voters of {0} answered only the rows of its steps; start a longer run, with --set teacher.run={0} to \
         reuse their answers",
        shell::path(dir)
    );
    Ok(())
}

/// Names the final evaluation after its step, which is no longer the last.
fn rename_final_evaluation(dir: &Path, step: u64) -> anyhow::Result<()> {
    let file = dir.join("eval-after.jsonl");
    if file.is_file() {
        std::fs::rename(&file, dir.join(format!("eval-{step}.jsonl"))).with_context(|| file.display().to_string())?;
    }
    Ok(())
}

/// Returns the extended configuration. Fails unless `steps` exceeds the current number.
fn extend_config(config: &RunConfig, steps: u64, dir: &Path) -> anyhow::Result<RunConfig> {
    let current_steps = config.run.steps;
    ensure!(
        steps > current_steps,
        "run {} already has {}; give more with --steps N, N > {current_steps}",
        dir.display(),
        count(current_steps, "step")
    );
    Ok(config.extended(steps))
}

/// Describes the extension and its effect on the learning rate.
fn describe_extension(dir: &Path, longer: &RunConfig) -> String {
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
            "the \"{}\" schedule is stretched to {steps} steps, so the learning rate rises again at step {}; the \
             result differs from that of a run that began with this length",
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
        let describe = |schedule: &str| {
            let config = config::load(None, &["run.steps=4".into(), format!("optim.schedule={schedule}")]).unwrap();
            describe_extension(Path::new("runs/x"), &extend_config(&config, 9, Path::new("runs/x")).unwrap())
        };
        assert!(
            describe("constant").contains("from step 4 to step 9; the learning rate is constant"),
            "{}",
            describe("constant")
        );
        assert!(
            describe("cosine").contains("stretched to 9 steps, so the learning rate rises again at step 5"),
            "{}",
            describe("cosine")
        );
        let config = config::load(None, &["run.steps=4".into()]).unwrap();
        let e = extend_config(&config, 4, Path::new("runs/x")).unwrap_err().to_string();
        assert!(e.contains("already has 4 steps") && e.contains("--steps"), "{e}");
    }
}
