//! `--exec-on-step`: runs a user's command after every step, in the background, with the events since its last call as
//! JSON lines. The command has a timeout and can neither delay nor fail the run; its failures are logged.
//!
//! The command gets the new `step` and `evaluated` events on standard input, and `QUORUM_STEP`, `QUORUM_STEPS`,
//! `QUORUM_RUN_DIR` and `QUORUM_RUN_ID` in its environment. It never blocks training, and is killed after 30 seconds.

use super::Event;
use super::text::json_line;
use quorum_cluster::process::{Child, poll_for};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Timeout of one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time allowed for the remaining calls at the end of the run.
const FINISH_TIMEOUT: Duration = Duration::from_secs(10);
/// Lines queued for a slow command; beyond this, the oldest are dropped.
const MAX_QUEUED_LINES: usize = 10_000;
/// After this many failures in a row, one is logged only when their count is a power of two.
const FAILURES_ALWAYS_LOGGED: u32 = 3;

/// Where the command's own output goes, in RUN_DIR/logs.
const LOG: &str = "exec-on-step.log";

/// A command and the thread that runs it.
pub struct Hook {
    mailbox: Arc<Mailbox>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Hook {
    /// Starts the thread; the command runs whenever events are queued.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(command: &str, run_dir: &Path, run_id: &str) -> io::Result<Self> {
        Self::with_timeout(command, run_dir, run_id, CALL_TIMEOUT)
    }

    fn with_timeout(command: &str, run_dir: &Path, run_id: &str, timeout: Duration) -> io::Result<Self> {
        let mailbox = Arc::new(Mailbox::default());
        let runner = Runner {
            command: command.to_owned(),
            run_dir: std::path::absolute(run_dir)?,
            run_id: run_id.to_owned(),
            timeout,
            mailbox: mailbox.clone(),
        };
        let thread = std::thread::Builder::new().name("exec-on-step".into()).spawn(move || runner.serve())?;
        Ok(Self { mailbox, thread: Mutex::new(Some(thread)) })
    }

    /// Queues a committed step or an evaluation for the next call. Never blocks.
    pub fn event(&self, event: &Event) {
        if !matches!(event, Event::Step { .. } | Event::Evaluated { .. }) {
            return;
        }
        let Some(line) = json_line(event) else { return };
        let mut queue = self.mailbox.lock();
        if let Event::Step { step, steps, .. } = event {
            queue.step = step + 1;
            queue.total_steps = *steps;
        }
        queue.lines.push_back(line.to_string());
        if queue.lines.len() > MAX_QUEUED_LINES {
            queue.lines.pop_front();
            queue.dropped += 1;
        }
        self.mailbox.changed.notify_one();
    }

    /// Waits up to ten seconds for the remaining calls.
    pub fn finish(&self) {
        self.mailbox.lock().finish_by = Some(Instant::now() + FINISH_TIMEOUT);
        self.mailbox.changed.notify_one();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread
            && thread.join().is_err()
        {
            tracing::warn!("the thread of --exec-on-step ended abnormally");
        }
    }
}

/// What the run shares with the thread that calls the command.
#[derive(Default)]
struct Mailbox {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    lines: VecDeque<String>,
    /// The newest step, counted from 1.
    step: u64,
    total_steps: u64,
    /// Lines dropped since the last call.
    dropped: u64,
    /// Set when the run ends: the deadline for all remaining calls.
    finish_by: Option<Instant>,
}

impl Queue {
    fn is_out_of_time(&self) -> bool {
        self.finish_by.is_some_and(|deadline| Instant::now() >= deadline)
    }
}

/// What one call tells the command.
struct CallInput {
    lines: VecDeque<String>,
    step: u64,
    total_steps: u64,
}

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for lines and takes them all. Returns `None` once the run has ended and no lines or no time remain.
    fn receive(&self) -> Option<CallInput> {
        let mut queue = self.lock();
        while queue.lines.is_empty() && queue.finish_by.is_none() {
            queue = self.changed.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
        if queue.lines.is_empty() || queue.is_out_of_time() {
            return None;
        }
        if queue.dropped > 0 {
            tracing::warn!(lines = queue.dropped, "--exec-on-step is too slow: the oldest lines were left out");
            queue.dropped = 0;
        }
        Some(CallInput { lines: std::mem::take(&mut queue.lines), step: queue.step, total_steps: queue.total_steps })
    }
}

/// Calls the command on the hook's thread, one call at a time.
struct Runner {
    command: String,
    run_dir: PathBuf,
    run_id: String,
    timeout: Duration,
    mailbox: Arc<Mailbox>,
}

/// Why the wait for a call ended.
enum CallEnd {
    Exited(ExitStatus),
    RunEnded,
    TimedOut,
}

impl Runner {
    fn serve(&self) {
        let mut failures: u32 = 0;
        while let Some(input) = self.mailbox.receive() {
            match self.call(&input) {
                Ok(()) => failures = 0,
                Err(reason) => {
                    failures += 1;
                    if failures <= FAILURES_ALWAYS_LOGGED || failures.is_power_of_two() {
                        tracing::warn!(step = input.step, failures, "--exec-on-step failed: {reason}; see logs/{LOG}");
                    }
                }
            }
        }
    }

    /// Runs the command once, and kills it if it takes too long.
    fn call(&self, input: &CallInput) -> Result<(), String> {
        let log = self.open_log()?;
        let mut child = self.spawn(input, log).map_err(|error| error.to_string())?;
        let limit = match self.wait_for(&mut child) {
            CallEnd::Exited(status) if status.success() => return Ok(()),
            CallEnd::Exited(status) => return Err(status.to_string()),
            CallEnd::RunEnded => "the end of the run".to_owned(),
            CallEnd::TimedOut => format!("{:.0} s", self.timeout.as_secs_f64()),
        };
        child.kill_and_wait();
        Err(format!("it was ended at its deadline, {limit}"))
    }

    fn open_log(&self) -> Result<File, String> {
        let path = self.run_dir.join("logs").join(LOG);
        OpenOptions::new().create(true).append(true).open(&path).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn spawn(&self, input: &CallInput, log: File) -> io::Result<Child> {
        Child::spawn_group(
            Command::new("sh")
                .args(["-c", &self.command])
                .env("QUORUM_STEP", input.step.to_string())
                .env("QUORUM_STEPS", input.total_steps.to_string())
                .env("QUORUM_RUN_DIR", &self.run_dir)
                .env("QUORUM_RUN_ID", &self.run_id)
                .stdin(self.prepare_stdin(&input.lines)?)
                .stdout(log.try_clone()?)
                .stderr(log),
        )
    }

    fn wait_for(&self, child: &mut Child) -> CallEnd {
        let end = poll_for(self.timeout, || match child.status() {
            Some(status) => Some(CallEnd::Exited(status)),
            None if self.mailbox.lock().is_out_of_time() => Some(CallEnd::RunEnded),
            None => None,
        });
        end.unwrap_or(CallEnd::TimedOut)
    }

    /// The lines in an unlinked file rather than a pipe, so that a command that does not read them cannot block us.
    fn prepare_stdin(&self, lines: &VecDeque<String>) -> io::Result<Stdio> {
        let path = self.run_dir.join(format!(".exec-on-step-{}", std::process::id()));
        let mut file = File::options().create(true).truncate(true).read(true).write(true).open(&path)?;
        std::fs::remove_file(&path)?;
        for line in lines {
            file.write_all(format!("{line}\n").as_bytes())?;
        }
        file.rewind()?;
        Ok(file.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(n: u64) -> Event {
        Event::Step {
            step: n,
            steps: 3,
            metrics: serde_json::json!({"step": n + 1, "reward_mean": 0.5}),
            seconds: 1.0,
            tokens_per_second: 2.0,
            seconds_left: 2.0,
            timings: Default::default(),
        }
    }

    fn run_dir() -> tempfile::TempDir {
        let tmp = tempfile::tempdir().unwrap();
        std::fs::create_dir(tmp.path().join("logs")).unwrap();
        tmp
    }

    #[test]
    fn every_step_is_told_once_even_to_a_slow_command() {
        let tmp = run_dir();
        let command = "sleep 0.2; cat >> lines; echo $QUORUM_STEP of $QUORUM_STEPS $QUORUM_RUN_ID";
        let command = format!("cd {}; {command}", quorum_core::shell::path(tmp.path()));
        let hook = Hook::start(&command, tmp.path(), "r1").unwrap();
        let began = Instant::now();
        for number in 0..3 {
            hook.event(&step(number));
        }
        hook.event(&Event::Note("not this".into()));
        assert!(began.elapsed() < Duration::from_millis(100), "a run waits for nobody");
        hook.finish();
        let lines = std::fs::read_to_string(tmp.path().join("lines")).unwrap();
        let steps: Vec<u64> = lines
            .lines()
            .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["step"].as_u64().unwrap())
            .collect();
        assert_eq!(steps, [1, 2, 3], "{lines}");
        let log = std::fs::read_to_string(tmp.path().join("logs").join(LOG)).unwrap();
        assert!(log.trim_end().ends_with("3 of 3 r1"), "{log}");
    }

    #[test]
    fn a_command_that_hangs_fails_or_reads_nothing_ends_at_its_deadline() {
        let tmp = run_dir();
        let runner = |command: &str| Runner {
            command: command.into(),
            run_dir: tmp.path().into(),
            run_id: "r".into(),
            timeout: Duration::from_millis(300),
            mailbox: Arc::default(),
        };
        let lines = std::iter::repeat_n("x".repeat(1000), 1000).collect();
        let input = CallInput { lines, step: 1, total_steps: 3 };
        let began = Instant::now();
        let error = runner("sleep 60 & sleep 60").call(&input).unwrap_err();
        assert!(error.contains("deadline"), "{error}");
        assert!(began.elapsed() < Duration::from_secs(10), "{error}");
        assert!(runner("exit 3").call(&input).unwrap_err().contains('3'));
        runner("true").call(&input).unwrap();
        let hook = Hook::with_timeout("sleep 60", tmp.path(), "r", Duration::from_millis(200)).unwrap();
        hook.event(&step(0));
        let began = Instant::now();
        hook.finish();
        assert!(began.elapsed() < Duration::from_secs(10), "the end of the run waits no longer than this");
    }
}
