//! Queries a user's program about groups, once per distinct request. Errors name its configuration key and the fix.

use crate::program::Programs;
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
type Reply = Result<String, String>;
/// A completed or pending reply.
type Answer = watch::Receiver<Option<Reply>>;

/// The subject of a request, for error messages.
#[derive(Debug, Clone, Copy)]
pub(super) struct About {
    pub task: Task,
    /// Row of the question.
    pub row: u64,
}

impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Task { purpose: kind, step, .. } = self.task;
        if kind.grades() {
            write!(f, "evaluation at step {step}, row {} of data.test", self.row)
        } else if kind == TaskKind::Teach {
            write!(f, "labelling at step {step}, row {}", self.row)
        } else {
            write!(f, "step {}, row {}", step + 1, self.row)
        }
    }
}

/// A user's program and its cached replies. Cheap to clone.
#[derive(Clone)]
pub(super) struct Inquiry(Arc<Inner>);

struct Inner {
    /// The setting that names the program.
    key: &'static str,
    command: String,
    /// Name of the program's log file in RUN_DIR/logs.
    log: &'static str,
    programs: Programs,
    /// Completed and pending replies, by step and request digest. A group that is resubmitted, after a timeout or by
    /// another worker, waits for the same reply.
    answers: Mutex<BTreeMap<(u64, [u8; 32]), Answer>>,
}

impl Inquiry {
    /// `seconds` is the timeout for each reply. The program starts on the first request.
    pub fn new(key: &'static str, command: &str, seconds: f64, logs: &Path, log: &'static str) -> Self {
        let deadline = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let programs = Programs::new(command, deadline, &logs.join(log));
        Self(Arc::new(Inner { key, command: command.to_owned(), log, programs, answers: Mutex::default() }))
    }

    /// Sends `line` to the program and parses the reply with `read`.
    ///
    /// # Errors
    /// There is no reply, or `read` rejects it. This is fatal to the run, and the message gives the fix.
    pub async fn ask<T>(
        &self,
        about: About,
        line: String,
        read: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<T, String> {
        let step = about.task.step;
        let key = (step, *blake3::hash(line.as_bytes()).as_bytes());
        let mut answer = {
            let mut answers = self.0.answers.lock().unwrap_or_else(PoisonError::into_inner);
            // Groups of earlier steps are never resubmitted.
            answers.retain(|(of, _), _| *of >= step);
            answers.entry(key).or_insert_with(|| self.begin(line)).clone()
        };
        let reply = answer.wait_for(Option::is_some).await.ok().and_then(|reply| reply.clone());
        let reply = reply.unwrap_or_else(|| Err("ended abnormally; the coordinator's log says why".into()));
        reply.and_then(|reply| read(&reply)).map_err(|why| self.0.complaint(about, &why))
    }

    /// Runs the request in its own task, so that cancelling the caller does not lose the reply.
    fn begin(&self, line: String) -> Answer {
        let (done, answer) = watch::channel(None);
        let inquiry = self.0.clone();
        tokio::spawn(async move {
            let reply = inquiry.programs.ask(&line).await.map_err(|silent| inquiry.silence(&silent.to_string()));
            done.send_replace(Some(reply));
        });
        answer
    }
}

impl Inner {
    /// Explains a missing reply, quoting the end of the program's log.
    fn silence(&self, silent: &str) -> String {
        match self.programs.last_log_line() {
            log_tail if log_tail.is_empty() => silent.to_owned(),
            log_tail => format!("{silent}; logs/{} ends with `{}`", self.log, printable(&log_tail, SHOWN)),
        }
    }

    fn complaint(&self, about: About, why: &str) -> String {
        let key = self.key;
        let command = printable(&self.command, SHOWN);
        format!(
            "{key} `{command}` {why} ({about}): fix it, or name another with --set {key}=…; groups that were recorded \
             are kept"
        )
    }
}
