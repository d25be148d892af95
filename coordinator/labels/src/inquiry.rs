//! Asks a program of the user's about groups: each line once, whoever brings its group again. A program that fails is named with its key and what to do.

use crate::program::Programs;
use quorum_cluster::foreign::printable;
use quorum_core::Task;
use quorum_core::purpose::Purpose;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// Characters of an answer or of last words that are shown.
pub(super) const SHOWN: usize = 200;

/// The program's answer, or why there is none.
type Said = Result<String, String>;
/// One that is there, or under way.
type Answer = watch::Receiver<Option<Said>>;

/// What a program is asked about: it tells the user where it failed.
#[derive(Debug, Clone, Copy)]
pub(super) struct About {
    pub task: Task,
    /// Row of the question.
    pub row: u64,
}

impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Task { purpose, step, .. } = self.task;
        if purpose.grades() {
            write!(f, "evaluation of version {step}, row {} of data.test", self.row)
        } else if purpose == Purpose::Teach {
            write!(f, "the teacher's answers, version {step}, row {}", self.row)
        } else {
            write!(f, "step {}, row {}", step + 1, self.row)
        }
    }
}

/// A program, and what it was asked; cheap to clone.
#[derive(Clone)]
pub(super) struct Inquiry(Arc<Inner>);

struct Inner {
    /// The setting that names the program.
    key: &'static str,
    command: String,
    /// The program's own output, in RUN_DIR/logs.
    log: &'static str,
    programs: Programs,
    /// Answers that are there or under way, by step and digest of the line. Whoever brings a group again, after a call that took too long or from another
    /// worker, waits for the same answer.
    answers: Mutex<BTreeMap<(u64, [u8; 32]), Answer>>,
}

impl Inquiry {
    /// `seconds` for an answer. Nothing is started before the first line.
    pub fn new(key: &'static str, command: &str, seconds: f64, logs: &Path, log: &'static str) -> Self {
        let deadline = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        let programs = Programs::new(command, deadline, &logs.join(log));
        Self(Arc::new(Inner { key, command: command.to_owned(), log, programs, answers: Mutex::default() }))
    }

    /// What `read` makes of the program's answer to `line`.
    ///
    /// # Errors
    /// Why there is none, or why `read` does not take it, and what to do: the run cannot go on without.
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
            // Groups of earlier steps are not brought again.
            answers.retain(|(of, _), _| *of >= step);
            answers.entry(key).or_insert_with(|| self.begin(line)).clone()
        };
        let said = answer.wait_for(Option::is_some).await.ok().and_then(|said| said.clone());
        let said = said.unwrap_or_else(|| Err("ended abnormally; the coordinator's log says why".into()));
        said.and_then(|said| read(&said)).map_err(|why| self.0.complaint(about, &why))
    }

    /// Asks in a task of its own: a caller that gives up takes no answer with it.
    fn begin(&self, line: String) -> Answer {
        let (done, answer) = watch::channel(None);
        let inquiry = self.0.clone();
        tokio::spawn(async move {
            let said = inquiry.programs.ask(&line).await.map_err(|silent| inquiry.silence(&silent.to_string()));
            done.send_replace(Some(said));
        });
        answer
    }
}

impl Inner {
    /// Why it is silent, with the last thing that it said elsewhere.
    fn silence(&self, silent: &str) -> String {
        match self.programs.last_words() {
            words if words.is_empty() => silent.to_owned(),
            words => format!("{silent}; logs/{} ends with `{}`", self.log, printable(&words, SHOWN)),
        }
    }

    fn complaint(&self, about: About, why: &str) -> String {
        let (key, command) = (self.key, printable(&self.command, SHOWN));
        format!(
            "{key} `{command}` {why} ({about}): fix it, or name another with --set {key}=…; groups that were recorded are kept"
        )
    }
}
