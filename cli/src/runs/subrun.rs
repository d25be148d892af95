//! How commands start runs of their own: each is a child `quorum --continue` on a configuration file. The child starts
//! the run or resumes it, and refuses if its settings, model or data have changed.

use super::runtime::start_single_threaded_runtime;
use super::scratch::{make_eval_config, to_validated_toml};
use crate::options::RunOptions;
use crate::show::Style;
use anyhow::{Context, bail};
use clap::ValueEnum;
use quorum_cluster::member::StopSignals;
use quorum_cluster::os::Signal;
use quorum_cluster::process::{Child, dies_with_us, poll_for};
use quorum_core::RunConfig;
use quorum_core::text::count;
use quorum_store::rundir::LOCK;
use quorum_votes::sample_only::SampleOnly;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time for the child of a killed command to release its run directory.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many of a failed child's last lines its error quotes.
const QUOTED_LINES: usize = 3;
const CANNOT_START: &str = "cannot start this program again";

/// A child failed with this exit status and has printed why.
#[derive(Debug, thiserror::Error)]
#[error("exit status {0}")]
pub(crate) struct ReportedFailure(pub u8);

/// Makes the commands of child runs, with the parent's devices, engines and logging.
pub(crate) struct Subruns {
    flags: Vec<String>,
    progress: Style,
    /// Whether an evaluation listens at the user's addresses, and not on free loopback ports.
    takes_remote_workers: bool,
}

impl Subruns {
    /// Each child starts `workers` local workers, by default as many as in `options`, and at least one.
    pub fn new(options: &RunOptions, workers: Option<u32>) -> Self {
        Self::with_workers(options, workers.unwrap_or(options.workers).max(1))
    }

    /// Each child starts exactly `workers` local workers. With 0, they must be started elsewhere.
    pub fn with_workers(options: &RunOptions, workers: u32) -> Self {
        let mut flags = vec![format!("--workers={workers}"), format!("--log={}", options.log)];
        flags.extend(options.device_flags());
        Self { flags, progress: options.progress, takes_remote_workers: false }
    }

    /// Each child starts the workers of `options`, and takes remote ones if they say so.
    pub fn with_remote_workers(options: &RunOptions) -> Self {
        Self { takes_remote_workers: options.takes_remote_workers(), ..Self::with_workers(options, options.workers) }
    }

    /// The configuration of a child that evaluates in `dir`.
    pub fn make_eval_config(&self, given: &RunConfig, dir: &Path) -> RunConfig {
        let mut config = make_eval_config(given, dir);
        if self.takes_remote_workers {
            config.cluster = given.cluster.clone();
            config.cluster.colocate = false;
        }
        config
    }

    /// A command that runs this program as a child, which ends with its parent.
    /// `QUORUM_SET` is left out, because the configuration has its settings already.
    pub fn command(&self) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe().context("cannot find this program")?);
        command.arg("--inherited").args(&self.flags).env_remove("QUORUM_SET").stdin(Stdio::null());
        crate::options::typed_words::pass_to_child(&mut command);
        super::join_lines::pass_to_child(&mut command);
        quorum_cluster::gpus::pass_to_child(&mut command);
        dies_with_us(&mut command, Signal::TERM);
        Ok(command)
    }

    /// The command that starts or resumes the training run in `config.run.dir`.
    pub fn train(&self, config: &RunConfig) -> anyhow::Result<Command> {
        self.prepare_run(config, Style::Plain)
    }

    /// The same for a sample-only run.
    pub fn sample(&self, config: &RunConfig, kind: SampleOnly) -> anyhow::Result<Command> {
        let mut command = self.prepare_run(config, self.progress)?;
        command.arg("sample-only").args(to_argument(&kind));
        Ok(command)
    }

    /// Writes the configuration beside its run directory, and returns the command that runs it.
    fn prepare_run(&self, config: &RunConfig, progress: Style) -> anyhow::Result<Command> {
        let dir = Path::new(&config.run.dir);
        let file = dir.with_added_extension("toml");
        let text = to_validated_toml(config)?;
        write_with_parents(&file, &text).with_context(|| format!("cannot write {}", file.display()))?;
        wait_for_release(dir);
        let mut command = self.command()?;
        command.arg("--progress").args(to_argument(&progress)).arg("--continue").arg("--config").arg(file);
        Ok(command)
    }

    /// Exports the model of a finished run exactly, unless it exists: an export appears only once it is complete.
    pub fn export(&self, run: &Path, model: &Path) -> anyhow::Result<()> {
        if model.exists() {
            return Ok(());
        }
        run_quietly(
            self.command()?.arg("export").arg(run).args(["--step", "last", "--dtype", "f32", "--to"]).arg(model),
        )
    }
}

fn write_with_parents(file: &Path, text: &str) -> std::io::Result<()> {
    if let Some(parent) = file.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(file, text)
}

/// Spells a value as on the command line.
fn to_argument(value: &impl ValueEnum) -> Option<String> {
    Some(value.to_possible_value()?.get_name().to_owned())
}

/// Waits a while for another process to unlock a run directory.
/// If the directory stays locked, the child names the process that holds it.
pub(crate) fn wait_for_release(dir: &Path) {
    let path = dir.join(LOCK);
    if !path.is_file() {
        return;
    }
    let Ok(lock) = File::open(path) else { return };
    poll_for(RELEASE_TIMEOUT, || match lock.try_lock_shared() {
        Err(fs::TryLockError::WouldBlock) => None,
        _ => Some(()),
    });
    // Closing is not enough while another thread forks.
    let _ = lock.unlock();
}

/// Runs a child without showing its output; the error quotes its last lines.
pub(crate) fn run_quietly(command: &mut Command) -> anyhow::Result<()> {
    let output = command.stdout(Stdio::null()).stderr(Stdio::piped()).output().context(CANNOT_START)?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = stderr.lines().filter(|line| !line.trim().is_empty()).collect();
    let omitted = lines.len().saturating_sub(QUOTED_LINES);
    let mut quote = String::new();
    for line in lines.iter().skip(omitted) {
        // Indented lines continue an error instead of being marked as further ones.
        quote += "\n  ";
        quote += line.trim_start_matches("error: ");
    }
    bail!(
        "a subprocess ended with {}; repeat the command to resume. Its output, with {} omitted:{quote}",
        output.status,
        count(omitted as u64, "line")
    )
}

/// Runs a child that prints its own progress and errors.
pub(crate) fn run_visibly(command: &mut Command) -> anyhow::Result<()> {
    check_exit_status(command.status().context(CANNOT_START)?)
}

/// As [`run_visibly`], but a stop signal ends only the child, so that the caller can clean up.
/// It is for a command's last run: afterwards such signals no longer end this process.
pub(crate) fn run_forwarding_signals(command: &mut Command) -> anyhow::Result<()> {
    let runtime = start_single_threaded_runtime()?;
    runtime.block_on(async {
        let mut stop = StopSignals::watch()?;
        let mut child = Child::spawn(command).context(CANNOT_START)?;
        // The first stop signal asks the child to end, and the second kills it.
        let mut signal = Signal::TERM;
        // Every wait of the run itself has a deadline.
        loop {
            if let Some(status) = child.status() {
                return check_exit_status(status);
            }
            if tokio::time::timeout(POLL_INTERVAL, stop.next()).await.is_ok() {
                child.signal(signal);
                signal = Signal::KILL;
            }
        }
    })
}

fn check_exit_status(status: ExitStatus) -> anyhow::Result<()> {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => bail!(ReportedFailure(u8::try_from(code).unwrap_or(1))),
        None => bail!("the run was stopped by {status}"),
    }
}
