//! Pauses a run after chosen steps. A tiny model's step takes milliseconds, so a test that only polled for one could
//! send its kill after the run's work is done.

use crate::{Cluster, repository, stdout};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// The pauses of one coordinator process, which counts its steps from 1. Keep it until that process has ended.
///
/// A paused coordinator has committed the step and written its metrics, but has not yet answered the learner.
pub struct Pauses {
    files: TempDir,
}

impl Pauses {
    /// Makes the run that `command` starts in `run_dir` pause after each of `steps`.
    pub fn new(command: &mut Command, run_dir: &Path, steps: &[usize]) -> Self {
        let files = tempfile::tempdir().expect("scratch is writable");
        let library = files.path().join("pauses.so");
        let source = repository().join("tests/src/pauses.c");
        stdout(Command::new("cc").args(["-Wall", "-Werror", "-shared", "-fPIC", "-o"]).arg(&library).arg(source));
        for step in steps {
            std::fs::write(files.path().join(format!("pause-{step}")), "").expect("scratch is writable");
        }

        command.env("LD_PRELOAD", library);
        command.env("PAUSE_DIR", files.path());
        command.env("PAUSE_FILE", run_dir.join("timing.jsonl"));
        Self { files }
    }

    /// Makes `command` pause before it first creates a file whose path contains `part`. That counts as step 1.
    pub fn before_creating(command: &mut Command, part: &str) -> Self {
        Self::new(command.env("PAUSE_PART", part), Path::new("no run"), &[1])
    }

    /// Waits until the run has paused after `step`.
    pub fn wait_for(&self, cluster: &Cluster, step: usize, within: Duration) {
        let reached = self.files.path().join(format!("reached-{step}"));
        cluster.wait_for(&format!("the pause after step {step}"), within, |_| reached.exists().then_some(()));
    }

    /// Lets the run continue past `step`.
    pub fn release(&self, step: usize) {
        std::fs::remove_file(self.files.path().join(format!("pause-{step}"))).expect("the step has a pause");
    }
}
