//! Queries a user's program about groups, once per distinct request. Errors name its configuration key and the fix.

use crate::program::{Launch, NoAnswer, ProgramPool, launch_in_shell};
use quorum_cluster::foreign::printable;
use quorum_core::Task;
use quorum_core::task::TaskKind;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Maximum characters shown of the program's reply or log.
pub(super) const SHOWN: usize = 200;

/// The program's answer, or why there is none.
type ProgramReply = Result<String, String>;
/// A completed or pending reply.
type ReplyReceiver = watch::Receiver<Option<ProgramReply>>;

/// The subject of a request, for error messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject {
    pub task: Task,
    /// Row of the question.
    pub row: u64,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Task { purpose: kind, step, .. } = self.task;
        if kind.grades() {
            write!(f, "evaluation at step {step}, row {} of data.test", self.row)
        } else if kind.checks_drift() {
            write!(f, "check for drift at step {step}, row {}", self.row)
        } else if kind == TaskKind::Teach {
            write!(f, "labelling at step {step}, row {}", self.row)
        } else {
            write!(f, "step {}, row {}", step + 1, self.row)
        }
    }
}

/// A user's program and its cached replies. Cheap to clone.
#[derive(Clone)]
pub(super) struct ProgramClient(Arc<ClientState>);

/// How error messages speak of a program.
pub(super) struct Wording {
    pub name: String,
    pub remedy: String,
}

struct ClientState {
    wording: Wording,
    /// Name of the program's log file in RUN_DIR/logs.
    log: &'static str,
    programs: ProgramPool,
    /// Completed and pending replies, by step and request digest. A group that is resubmitted, after a timeout or by
    /// another worker, waits for the same reply.
    replies: Mutex<BTreeMap<(u64, [u8; 32]), ReplyReceiver>>,
}

impl ProgramClient {
    /// A client of the shell command that the setting `key` holds.
    pub fn new(key: &'static str, command: &str, seconds: f64, logs: &Path, log: &'static str) -> Self {
        let name = format!("{key} `{}`", printable(command, SHOWN));
        let remedy = format!("fix it, or name another with --set {key}=…");
        Self::from_launch(launch_in_shell(command), Wording { name, remedy }, seconds, logs, log)
    }

    /// `seconds` is the timeout for each reply. The program starts on the first request.
    pub fn from_launch(launch: Launch, wording: Wording, seconds: f64, logs: &Path, log: &'static str) -> Self {
        let deadline = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let programs = ProgramPool::new(launch, deadline, &logs.join(log));
        Self(Arc::new(ClientState { wording, log, programs, replies: Mutex::default() }))
    }

    pub fn start_early(&self) {
        self.0.programs.start_early();
    }

    /// Sends `line` to the program and parses the reply with `parse`.
    ///
    /// # Errors
    /// There is no reply, or `parse` rejects it. This is fatal to the run, and the message gives the fix.
    pub async fn ask<T>(
        &self,
        subject: Subject,
        line: String,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        let mut receiver = self.find_or_send(subject.task.step, line);
        let reply = receiver.wait_for(Option::is_some).await.ok().and_then(|reply| reply.clone());
        let parsed = match reply {
            Some(Ok(text)) => parse(&text),
            Some(Err(why)) => Err(why),
            None => Err("ended abnormally; the coordinator's log says why".into()),
        };
        parsed.map_err(|why| self.0.describe_failure(subject, &why))
    }

    /// Sends a request unless it was already sent for this step.
    fn find_or_send(&self, step: u64, line: String) -> ReplyReceiver {
        let digest = *blake3::hash(line.as_bytes()).as_bytes();
        let mut replies = self.0.replies.lock().unwrap_or_else(PoisonError::into_inner);
        // Groups of earlier steps are never resubmitted.
        replies.retain(|(cached_step, _), _| *cached_step >= step);
        replies.entry((step, digest)).or_insert_with(|| self.send(line)).clone()
    }

    /// Runs the request in its own task, so that cancelling the caller does not lose the reply.
    fn send(&self, line: String) -> ReplyReceiver {
        let (sender, receiver) = watch::channel(None);
        let state = self.0.clone();
        tokio::spawn(async move {
            let reply = state.programs.ask(&line).await.map_err(|error| state.explain_with_log(&error));
            sender.send_replace(Some(reply));
        });
        receiver
    }
}

impl ClientState {
    /// Explains a missing reply, quoting the end of the program's log.
    fn explain_with_log(&self, error: &NoAnswer) -> String {
        let last_line = self.programs.last_log_line();
        if last_line.is_empty() {
            return error.to_string();
        }
        format!("{error}; logs/{} ends with `{}`", self.log, printable(&last_line, SHOWN))
    }

    fn describe_failure(&self, subject: Subject, why: &str) -> String {
        if !self.programs.has_log_folder() {
            return "the run directory was removed or moved while the run was using it".to_owned();
        }
        let Wording { name, remedy } = &self.wording;
        format!("{name} {why} ({subject}): {remedy}; groups that were recorded are kept")
    }
}
