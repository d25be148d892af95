//! `run.report_to`: one Python process for each experiment tracker, which follows the run's files of metrics.
//! A tracker can neither delay nor fail training. If it gives up, the user gets a warning.
//!
//! To upload a run from W&B's offline mode, finish it first, and then use `wandb sync RUN_DIR/wandb/offline-run-*`.

use super::shared::share_settings;
use quorum_cluster::logging::notify;
use quorum_cluster::process::{Child, python};
use quorum_core::config::RunConfig;
use quorum_votes::program::last_line;
use serde_json::{Map, Value, json};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

const PROGRAM: &str = include_str!("tracker.py");
/// Time for a tracker to log what remains after the run has ended.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How a run ended, in the words that the trackers' program expects.
#[derive(Debug, Clone, Copy)]
pub enum Ending {
    Finished,
    Stopped,
    Failed,
}

/// The trackers of a run.
pub struct Trackers(Vec<Handle>);

struct Handle {
    ending: SyncSender<Ending>,
    /// Disconnects when the tracker is gone.
    gone: Receiver<()>,
}

impl Trackers {
    /// Starts the trackers of `run.report_to`. The run's files must be up to date with its ledger.
    pub fn start(config: &RunConfig, run_dir: &Path, run_id: &str) -> Self {
        let mut handles = Vec::new();
        let mut names = config.run.report_to.clone();
        names.sort();
        names.dedup();
        for name in names {
            let (ending, told) = sync_channel(1);
            let (alive, gone) = sync_channel(0);
            let tracker = Tracker { name, run_dir: run_dir.to_owned(), opening: describe_run(config, run_id) };
            let watch = move || {
                let _alive = alive;
                if let Err(why) = tracker.run(&told) {
                    notify(&format!("warning: --report-to {}: {why}", tracker.name));
                }
            };
            match std::thread::Builder::new().name("tracker".into()).spawn(watch) {
                Ok(_) => handles.push(Handle { ending, gone }),
                Err(error) => notify(&format!("warning: --report-to cannot start a thread: {error}")),
            }
        }
        Self(handles)
    }

    /// Waits up to a minute for the trackers to log what remains.
    pub fn finish(self, ending: Ending) {
        for handle in &self.0 {
            // A tracker that has given up no longer listens.
            let _ = handle.ending.try_send(ending);
        }
        let deadline = Instant::now() + FINISH_TIMEOUT + 4 * POLL_INTERVAL;
        for handle in &self.0 {
            let _ = handle.gone.recv_timeout(deadline.saturating_duration_since(Instant::now()));
        }
    }
}

/// The first line of a tracker's input. It has the settings that a report may publish.
fn describe_run(config: &RunConfig, run_id: &str) -> Value {
    let table = share_settings(config);
    let mut settings = Map::new();
    flatten("", serde_json::to_value(table).unwrap_or_default(), &mut settings);
    json!({"run_id": run_id, "project": config.run.project, "name": config.run.name, "settings": settings})
}

fn flatten(key: &str, value: Value, settings: &mut Map<String, Value>) {
    let Value::Object(section) = value else {
        settings.insert(key.to_owned(), value);
        return;
    };
    for (name, value) in section {
        flatten(&if key.is_empty() { name } else { format!("{key}.{name}") }, value, settings);
    }
}

struct Tracker {
    name: String,
    run_dir: PathBuf,
    opening: Value,
}

impl Tracker {
    /// Runs the tracker's process until it exits. Its input stays open, so that it notices if this process is killed.
    fn run(&self, told: &Receiver<Ending>) -> Result<(), String> {
        let log = self.run_dir.join("logs").join(format!("{}.log", self.name));
        let mut child = self.spawn(&log).map_err(|error| format!("cannot start python3: {error}"))?;
        let mut input = child.stdin.take();
        // If a write fails, the process has exited, and its log says why.
        let mut tell = |line: &str| input.as_mut().map(|input| writeln!(input, "{line}"));
        tell(&self.opening.to_string());

        while child.status().is_none() {
            match told.recv_timeout(POLL_INTERVAL) {
                Err(RecvTimeoutError::Timeout) => continue,
                Ok(Ending::Finished) => tell("finished"),
                Ok(Ending::Stopped) => tell("stopped"),
                Ok(Ending::Failed) | Err(RecvTimeoutError::Disconnected) => tell("failed"),
            };
            break;
        }
        drop(input);
        match child.wait(FINISH_TIMEOUT) {
            Some(status) if status.success() => Ok(()),
            Some(status) if status.code().is_none() => {
                Err(format!("it ended by {status}; `quorum resume` logs the rest"))
            }
            Some(_) => Err(format!("{}; training is not affected", last_line(&log))),
            None => Err("it did not finish within a minute; `quorum resume` logs the rest".to_owned()),
        }
    }

    fn spawn(&self, log: &Path) -> io::Result<Child> {
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = python();
        command.args(["-c", PROGRAM, &self.name]).arg(std::path::absolute(&self.run_dir)?);
        Child::spawn_group(command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log))
    }
}
