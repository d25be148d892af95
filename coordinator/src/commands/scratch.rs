//! Runs that last as long as a command: in a directory that is removed afterwards.

use super::options::RunOptions;
use super::running::begin;
use crate::launcher;
use crate::prepare::{RunRequest, prepare};
use crate::questions::program::last_line;
use crate::run::{Handle, RunEnd};
use crate::rundir::{LEDGER, REPORT};
use crate::service::bind;
use crate::show::{Progress, Style};
use crate::trace;
use anyhow::{Context, anyhow, bail, ensure};
use quorum_cluster::member::StopSignals;
use quorum_cluster::process::dies_with_us;
use quorum_core::RunConfig;
use quorum_core::config::{
    AnswerForm, CheckpointSection, ClusterSection, ConfigError, DataSection, ImagePlacement, LoraSection,
    ObjectiveSection, OptimSection, RolloutSection, RunSection, SentinelSection, TeacherSection, from_toml, to_toml,
};
use quorum_core::words::count;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Between two looks at how far the run is.
const GLANCE: Duration = Duration::from_millis(200);

/// A directory that goes with the process's interest in it.
pub(super) struct Scratch(pub PathBuf);

impl Scratch {
    /// Of the command `name`. It is not made yet.
    pub fn new(name: &str) -> Self {
        // Containers give the same process number again, and what was killed may have left its directory.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        Self(std::env::temp_dir().join(format!("quorum-{name}-{}-{now}", std::process::id())))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The ledger's thread may still be closing its files. What cannot be removed lies where temporary files do.
        for _ in 0..50 {
            if std::fs::remove_dir_all(&self.0).is_ok() || !self.0.exists() {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Addresses of its own on this machine, and the deadlines that were asked for.
pub(super) fn cluster(given: &ClusterSection) -> ClusterSection {
    ClusterSection {
        listen: "127.0.0.1:0".into(),
        http: "127.0.0.1:0".into(),
        lease_seconds: given.lease_seconds,
        heartbeat_seconds: given.heartbeat_seconds,
        join_seconds: given.join_seconds,
        step_seconds: given.step_seconds,
        prompts_per_lease: given.prompts_per_lease,
        max_message_bytes: given.max_message_bytes,
        ..ClusterSection::default()
    }
}

/// What a run in `dir` is called by, with the seed that was asked for.
pub(super) fn section(given: &RunConfig, dir: &Path, steps: u64) -> RunSection {
    RunSection { seed: given.run.seed, steps, epochs: 0.0, dir: dir.display().to_string(), ..RunSection::default() }
}

/// The data of prompts that `write_parquet` wrote as they are to be shown; limits, suffix and paraphrases are those given.
pub(super) fn written(given: &DataSection, data: &Path, images: bool) -> DataSection {
    DataSection {
        train: data.display().to_string(),
        question_column: "problem".into(),
        image_column: if images { "images" } else { "none" }.into(),
        answer_column: "none".into(),
        response_column: "none".into(),
        id_column: "none".into(),
        image_placement: ImagePlacement::AsWritten,
        // Questions are written as the template shows them.
        template: "{question}".into(),
        answer_form: AnswerForm::AsWritten,
        train_labels: String::new(),
        test: String::new(),
        preset: String::new(),
        image_root: String::new(),
        ..given.clone()
    }
}

/// A run of the same model that learns nothing. Its learner only hands the weights out: with the smallest of adapters, which change nothing, it holds neither
/// gradients nor an optimiser for them.
pub(super) fn without_learning(given: &RunConfig, dir: &Path, steps: u64) -> RunConfig {
    let mut c = given.clone();
    c.run = section(given, dir, steps);
    c.rollout = RolloutSection {
        max_new_tokens: given.rollout.max_new_tokens,
        max_prompt_tokens: given.rollout.max_prompt_tokens,
        // The deadline of a program that reads answers.
        reward_seconds: given.rollout.reward_seconds,
        ..RolloutSection::default()
    };
    (c.vote.min_votes, c.vote.min_answered) = (1, 0.0);
    c.view.count = 1;
    c.teacher = TeacherSection::default();
    c.objective = ObjectiveSection { beta: 0.0, skip_flat_groups: true, ..ObjectiveSection::default() };
    c.optim = OptimSection { learning_rate: 0.0, gradient_batches: 1, ..OptimSection::default() };
    c.train.freeze.clear();
    c.train.lora = LoraSection { rank: 1, targets: vec!["q_proj".into()], ..LoraSection::default() };
    c.checkpoint = CheckpointSection::default();
    // Nothing collapses where nothing is learned.
    c.sentinel = SentinelSection::default();
    c.learner.ranks = 1;
    c.cluster = cluster(&given.cluster);
    c
}

/// The configuration as text. Members would refuse what does not fit together: it is found out here.
///
/// # Errors
/// Every mistake.
pub(super) fn checked(config: &RunConfig) -> Result<String, ConfigError> {
    let text = to_toml(config)?;
    from_toml(&text, "the run that asks").map(|_| text)
}

/// Does a long piece of work; a signal ends the wait for it, so that what lies in the scratch directory is removed.
pub(super) fn unless_stopped<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let done = runtime.block_on(async {
        let mut stop = StopSignals::watch()?;
        tokio::select! {
            done = tokio::task::spawn_blocking(work) => done.context("it ended abnormally")?,
            _ = stop.next() => Err(anyhow!("stopped")),
        }
    });
    runtime.shutdown_timeout(Duration::ZERO);
    done
}

/// Runs `config` until it is complete, or its status says that it is enough; `notes`: with what is unusual about it. Progress goes to stderr: stdout is for the result.
pub(super) fn run_until(
    options: &RunOptions,
    request: &RunRequest,
    config: RunConfig,
    notes: bool,
    enough: impl Fn(&Value) -> bool,
) -> anyhow::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")?;
    let request = request.clone();
    let done = runtime.block_on(async {
        // From here on: what a signal ends must be cleared away.
        let mut stop = StopSignals::watch()?;
        options.check_engines(&config)?;
        launcher::check(options.workers, config.learner.ranks, &options.devices())?;
        let sockets = bind(&config.cluster)?;
        // It reads and hashes the whole model, without a pause.
        let preparing = tokio::spawn(async move { prepare(&request, config).await });
        let mut prepared = tokio::select! {
            prepared = preparing => prepared.context("preparing it ended abnormally")??,
            _ = stop.next() => bail!("stopped before it began"),
        };
        if !notes {
            prepared.notes.clear();
        }
        let logs = prepared.dir.logs();
        let style = match options.progress.resolved() {
            Style::Json => Style::Plain,
            style => style,
        };
        let progress = Arc::new(Progress::new(style));
        let (ledger, running) = begin(options, &trace::Wanted::default(), prepared, sockets, progress.clone(), None)?;
        let end = watched(&running.handle, stop, enough).await;
        running.end(end.as_ref().unwrap_or(&RunEnd::Stopped)).await;
        drop(ledger);
        progress.close();
        match end? {
            RunEnd::Failed(reason) => Err(anyhow!("{reason}{}", last_words(&logs))),
            _ => Ok(()),
        }
    });
    runtime.shutdown_timeout(Duration::from_millis(500));
    done
}

/// Ends the run once it is enough.
async fn watched(run: &Handle, mut stop: StopSignals, enough: impl Fn(&Value) -> bool) -> anyhow::Result<RunEnd> {
    tokio::select! {
        end = run.ended() => Ok(end),
        _ = stop.next() => {
            run.stop(RunEnd::Stopped).await;
            run.ended().await;
            bail!("stopped before enough was sampled");
        }
        () = until(run, enough) => {
            run.stop(RunEnd::Stopped).await;
            Ok(run.ended().await)
        }
    }
}

/// Returns once the run's status says that it is enough.
pub(super) async fn until(run: &Handle, enough: impl Fn(&Value) -> bool) {
    while !enough(&run.status().await.unwrap_or_default()) {
        tokio::time::sleep(GLANCE).await;
    }
}

/// The last line of each log, because the logs go with their directory.
fn last_words(logs: &Path) -> String {
    let mut files: Vec<PathBuf> = std::fs::read_dir(logs).into_iter().flatten().flatten().map(|e| e.path()).collect();
    files.sort();
    let last = |path: &PathBuf| {
        let line = Some(last_line(path)).filter(|line| !line.is_empty())?;
        Some(format!("; {}: {}", path.file_name()?.to_string_lossy(), quorum_cluster::foreign::printable(&line, 300)))
    };
    files.iter().filter_map(last).collect()
}

/// Runs a part to its end. What it says of its progress is not shown; its last words are, if it fails.
pub(super) fn finish(command: &mut Command) -> anyhow::Result<()> {
    // A child that is told to stop leaves its run in order.
    dies_with_us(command, libc::SIGTERM);
    let out = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).output();
    let out = out.context("cannot start this program again")?;
    let said = String::from_utf8_lossy(&out.stderr);
    let lines: Vec<&str> = said.lines().filter(|line| !line.trim().is_empty()).collect();
    let last = lines.get(lines.len().saturating_sub(3)..).unwrap_or_default().join("\n");
    ensure!(
        out.status.success(),
        "a part of it ended with {}; the same command goes on after it. It said, after {}:\n{last}",
        out.status,
        count(lines.len().saturating_sub(3) as u64, "line")
    );
    Ok(())
}

/// What a part has written.
pub(super) fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| path.display().to_string())
}

/// This program again, for commands that consist of several runs.
pub(super) struct Again {
    pub workers: u32,
    /// As [`RunOptions::places`] has them.
    pub places: Vec<String>,
}

impl Again {
    /// With the processes that were asked for.
    pub fn of(options: &RunOptions, workers: u32) -> Self {
        Self { workers, places: options.places() }
    }

    /// With what the environment says left out: it is in the configuration.
    pub fn command(&self) -> anyhow::Result<Command> {
        let mut command = Command::new(std::env::current_exe().context("cannot find this program")?);
        command.args(["--progress", "plain", "--workers", &self.workers.to_string()]);
        command.args(&self.places).env_remove("QUORUM_SET");
        Ok(command)
    }

    /// The run in `dir`: begun with these arguments, gone on with, or left alone if it is finished.
    pub fn run(&self, dir: &Path, arguments: &[String]) -> anyhow::Result<()> {
        if dir.join(REPORT).exists() {
            return Ok(());
        }
        let mut command = self.command()?;
        match dir.join(LEDGER).exists() {
            true => command.arg("--resume").arg(dir),
            false => command.args(arguments),
        };
        finish(&mut command)
    }

    /// Writes the model of a finished run bit for bit, unless it is there: it has its name only once it is whole.
    pub fn export(&self, run: &Path, model: &Path) -> anyhow::Result<()> {
        if model.exists() {
            return Ok(());
        }
        let draft = model.with_added_extension("part");
        if draft.exists() {
            std::fs::remove_dir_all(&draft).with_context(|| format!("cannot remove {}", draft.display()))?;
        }
        finish(self.command()?.arg("export").arg(run).args(["--dtype", "f32", "--to"]).arg(&draft))?;
        std::fs::rename(&draft, model).with_context(|| format!("cannot write {}", model.display()))
    }
}
