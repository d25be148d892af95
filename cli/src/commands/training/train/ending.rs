//! Waits for a training run to end, and tells the user why it ended and how to resume it.

use crate::options::RunOptions;
use crate::runs::lifecycle::EXIT_HALTED;
use crate::show::print;
use anyhow::anyhow;
use quorum_cluster::logging;
use quorum_cluster::member::StopSignals;
use quorum_coordinator::run::{Handle, RunEnd};
use quorum_core::shell;
use quorum_store::rundir::RunDir;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::signal::unix::Signal;

/// Exit status after SIGUSR1: the batch system starts the job again.
const EXIT_PREEMPTED: u8 = 75;
/// As in a shell, the exit status after a stop signal is this plus the signal's number.
const EXIT_STOPPED: u8 = 128;
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(200);
const SIGINT: u8 = libc::SIGINT as u8;
/// A SIGINT that follows Ctrl-C this closely is the same key press, forwarded by a parent such as Python or `timeout`.
const FORWARDING_TIME: Duration = Duration::from_millis(500);

/// Why this command stopped its run.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum StopCause {
    /// The stop signal with this number arrived.
    Signal(u8),
    /// The pseudo-labels that `--answers-only` asks for are complete.
    AnswersReady,
}

/// How a training run ended.
pub(super) struct TrainingEnd {
    pub end: RunEnd,
    /// `None` if this command did not stop the run.
    pub stop_cause: Option<StopCause>,
    /// When the first SIGUSR1 arrived. `None` if there was none, or if the run was stopped afterwards.
    pub preempted_at: Option<Instant>,
    /// Whether the user pressed Ctrl-C and then let the run save its work.
    pub was_saved_on_request: bool,
}

impl TrainingEnd {
    /// Whether the run has a result to report.
    pub fn is_finished(&self) -> bool {
        matches!(self.end, RunEnd::Complete | RunEnd::Halted(_))
    }
}

/// Waits until the run has ended. Stops it on a stop signal or, with `answers_only`, once the teacher has answered.
pub(super) async fn wait_for_end(
    run: &Handle,
    preemption: &mut Signal,
    answers_only: bool,
) -> anyhow::Result<TrainingEnd> {
    let mut stop = StopSignals::watch()?;
    let mut preempted_at = None;
    let cause = loop {
        tokio::select! {
            end = run.ended() => {
                return Ok(TrainingEnd { end, stop_cause: None, preempted_at, was_saved_on_request: false });
            }
            _ = preemption.recv() => {
                preempted_at.get_or_insert_with(Instant::now);
                run.preempt().await;
            }
            number = stop.next() => break StopCause::Signal(number),
            () = wait_for_teacher(run), if answers_only => break StopCause::AnswersReady,
        }
    };

    let is_ctrl_c = cause == StopCause::Signal(SIGINT);
    let was_saved_on_request = is_ctrl_c && save_last_step(run, &mut stop).await;
    run.stop(RunEnd::Stopped).await;
    Ok(TrainingEnd { end: run.ended().await, stop_cause: Some(cause), preempted_at: None, was_saved_on_request })
}

/// Waits until the run has saved its last finished step and stopped. The run enforces the deadline.
/// Returns false if another stop signal arrives first.
async fn save_last_step(run: &Handle, stop: &mut StopSignals) -> bool {
    let interrupted_at = Instant::now();
    run.interrupt().await;
    loop {
        let number = tokio::select! {
            _ = run.ended() => return true,
            number = stop.next() => number,
        };
        if number != SIGINT || interrupted_at.elapsed() > FORWARDING_TIME {
            return false;
        }
    }
}

/// Polls the run until it works on a step, which means that the teacher has answered.
async fn wait_for_teacher(run: &Handle) {
    loop {
        let status = run.status().await.unwrap_or_default();
        if matches!(status["doing"]["phase"].as_str(), Some("sample" | "train")) {
            return;
        }
        tokio::time::sleep(STATUS_POLL_INTERVAL).await;
    }
}

/// Says why a run ended early, if it did, and returns the exit code. A halt is already explained in the report.
pub(super) fn announce_end(
    end: RunEnd,
    stop_cause: Option<StopCause>,
    dir: &RunDir,
    options: &RunOptions,
) -> anyhow::Result<ExitCode> {
    let resume_command = format_resume_command(dir, options);
    match end {
        RunEnd::Complete => Ok(ExitCode::SUCCESS),
        RunEnd::Halted(_) => Ok(ExitCode::from(EXIT_HALTED)),
        RunEnd::Failed(reason) if dir.ledger().exists() => Err(anyhow!("{reason}; resume with: {resume_command}")),
        RunEnd::Failed(reason) | RunEnd::FailedForGood(reason) => Err(anyhow!("{reason}")),
        RunEnd::Preempted => {
            logging::notify(&format!("preempted; resume with: {resume_command}"));
            Ok(ExitCode::from(EXIT_PREEMPTED))
        }
        RunEnd::Stopped if stop_cause == Some(StopCause::AnswersReady) => {
            print(&format!(
                "the pseudo-labels are ready; check them with `quorum compare {0}` or correct them with `quorum \
                 review {0}`, and train on them with --set teacher.run={0}",
                shell::path(dir.path())
            ));
            Ok(ExitCode::SUCCESS)
        }
        RunEnd::Stopped => {
            logging::notify(&format!("stopped; resume with: {resume_command}"));
            match stop_cause {
                Some(StopCause::Signal(number)) => Ok(ExitCode::from(EXIT_STOPPED.saturating_add(number))),
                _ => Ok(ExitCode::from(EXIT_STOPPED)),
            }
        }
    }
}

/// The command to resume the run, with the same worker and device flags.
pub(super) fn format_resume_command(dir: &RunDir, options: &RunOptions) -> String {
    let mut command = format!("quorum resume {} {}", shell::path(dir.path()), options.format_layout());
    if options.answers_only {
        command.push_str(" --answers-only");
    }
    command
}
