//! A check's result, and how checks run: in parallel, until a common deadline.

use quorum_cluster::process::ask;
use quorum_server::launcher::{CHECK, executable};
use std::process::Command;
use std::time::Instant;

/// A check's result: details on success, or the problem and its fix.
pub(super) type Finding = Result<String, String>;

#[derive(serde::Serialize)]
pub(super) struct Check {
    pub name: String,
    /// "ok", "failed" or "skipped".
    pub status: &'static str,
    pub detail: String,
}

impl Check {
    pub fn new(name: &str, finding: Finding) -> Self {
        let status = if finding.is_ok() { "ok" } else { "failed" };
        Self { name: name.to_owned(), status, detail: finding.unwrap_or_else(|wrong| wrong).trim().to_owned() }
    }

    pub fn skipped(name: &str, why: &str) -> Self {
        Self { name: name.to_owned(), status: "skipped", detail: why.to_owned() }
    }

    pub fn failed(&self) -> bool {
        self.status == "failed"
    }
}

/// Runs programs until a common deadline.
#[derive(Clone, Copy)]
pub(super) struct Deadline(pub Instant);

impl Deadline {
    pub fn ask(self, command: &mut Command) -> Finding {
        let late = |output| {
            if Instant::now() < self.0 {
                output
            } else {
                "it did not finish in time; allow more with --seconds".to_owned()
            }
        };
        ask(command, self.0.saturating_duration_since(Instant::now())).map_err(late)
    }

    /// Whether the learner can compute on `device`.
    pub fn computes(self, backend: &str, device: &str) -> Finding {
        self.ask(Command::new(executable("learner").map_err(|e| e.to_string())?).args(CHECK).args([
            device,
            "--backend",
            backend,
        ]))
    }
}

/// Applies `one` to all items in parallel, one thread each.
pub(super) fn together<T: Sync, R: Send>(items: &[T], one: impl Fn(&T) -> R + Sync) -> Vec<R> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = items.iter().map(|item| scope.spawn(|| one(item))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}
