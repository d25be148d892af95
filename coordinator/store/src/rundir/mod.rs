//! The run directory: its lock, its files and atomic writes to them.
//!
//! The manual lists the files that users read. These are the others.
//!
//! - `revisions.json`: What `label` and `review` wrote into the output, to tell your changes from it.
//! - `forgetting/`: The start model's responses in the check for forgetting, and each checkpoint's result. The mirror
//!   does not copy them.
//! - `voters/`, `replay/`: The runs in which local voters answer, and the start model for replay, until their answers
//!   are in the ledger.
//! - `trial.work/`: The request of a run whose settings are still being chosen, and the runs of its trial.
//! - `inherited.toml`: The settings that a run took over from the run that it goes on from.
//! - `prompt.json`: The start model's accuracy without and with the run's prompt. The mirror does not copy it.
//! - `earlier-rows.bin`: Hashes of the rows that the runs before this one have trained on. Nor does it copy these.
//! - `drift.jsonl`: The checks for drift that were made after the run had stopped. Nor does it copy these.
//! - `weights/`: Recent versions for the workers. The torch backend writes each as safetensors shards in
//!   `train.precision`.
//! - `endpoints.json`: The running coordinator's addresses, for `status` and `--coordinator-file`.
//! - `layout.json`: The workers, devices and servers that `resume` starts. Only its owner can read it, because
//!   `--engine-launch` may hold a key. The mirror does not copy it.
//! - `lock`, `owner.json`: The owning coordinator. Another machine can take over after 15 seconds without renewal.
//!
//! A checkpoint is written to a temporary directory, synced and renamed before the ledger refers to it, and is verified
//! before every use. Each learner rank writes its own optimiser shard, and any number of ranks can load them.
//! `metrics.jsonl` and `set-aside.jsonl` are regenerated on resume.
//!
//! The torch backend writes checkpoint format 2, in the background while training goes on: f32 weights as
//! `model-*.safetensors`, an EMA teacher as `teacher-*.safetensors`, and Adam's moments in the format of
//! `torch.distributed.checkpoint`.
//!
//! `weights_sha256` is the digest of the trainable parameters only. For several shards, it is the SHA-256 of their
//! data's digests in hex.

pub mod checkpoints;
pub mod compared;
pub mod compared_answers;
mod error;
mod files;
pub mod forgetting;
pub mod journal;
pub mod late_checks;
mod owner;
pub mod prompt_effect;
mod retention;
pub mod reviewed;
mod weights;

pub use error::RunDirError;
pub(crate) use files::replace_with;
pub use files::{
    CONFIG, ENDPOINTS, LEDGER, LOCK, REPORT, ROWS, START_MODEL, follow_start_model, is_untouched, replace,
};
pub use retention::Keep;

use crate::ledger::moments::reached;
use crate::ledger::{CheckpointRow, Ledger, StepRow};
use crate::rundir::error::io_error;
use crate::rundir::owner::{Denied, Owner, Ownership, Pace};
use quorum_cluster::private;
use quorum_votes::evaluate::Evaluation;
use serde_json::{Map, Value};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A locked run directory. Cheap to clone. The lock is released when the last clone is dropped or the process exits.
#[derive(Debug, Clone)]
pub struct RunDir {
    path: PathBuf,
    /// Must be dropped before the lock.
    owned: Arc<Ownership>,
    _lock: Arc<File>,
}

impl RunDir {
    /// Creates a run directory that other accounts cannot enter, cleaning up after any interrupted start.
    ///
    /// # Errors
    /// It holds a run already, is locked, or cannot be written.
    pub fn create(path: &Path) -> Result<Self, RunDirError> {
        private::create_dir(path).map_err(io_error(path, "make the run directory"))?;
        reached();
        let dir = Self::lock(path)?;
        if dir.ledger().exists() {
            if Ledger::begun(&dir.ledger())? {
                return Err(RunDirError::Taken(path.to_path_buf()));
            }
            Ledger::discard(&dir.ledger())?;
        }
        dir.folders()?;
        Ok(dir)
    }

    /// Whether the directory holds a run, rather than the remains of an interrupted start.
    ///
    /// # Errors
    /// The ledger cannot be read, or a well-known path is not a regular file.
    pub fn begun(path: &Path) -> Result<bool, RunDirError> {
        files::check(path)?;
        let ledger = path.join(LEDGER);
        Ok(ledger.is_file() && Ledger::begun(&ledger)?)
    }

    /// Checks that the well-known paths are regular files. Opening a named pipe would block forever.
    ///
    /// # Errors
    /// A path exists with another file type.
    pub fn check(path: &Path) -> Result<(), RunDirError> {
        files::check(path)
    }

    /// Opens the directory of a run that was begun.
    ///
    /// # Errors
    /// There is none, it is locked, or it cannot be written.
    pub fn open(path: &Path) -> Result<Self, RunDirError> {
        files::check(path)?;
        for missing in [LEDGER, CONFIG] {
            if !path.join(missing).is_file() {
                return Err(RunDirError::NoRun { path: path.to_path_buf(), missing });
            }
        }
        // Copying or unpacking a run may have opened it to other accounts.
        private::create_dir(path).map_err(io_error(path, "close to other accounts"))?;
        let dir = Self::lock(path)?;
        dir.folders()?;
        Ok(dir)
    }

    fn lock(path: &Path) -> Result<Self, RunDirError> {
        files::check(path)?;
        let file = path.join(LOCK);
        let mut lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(&file)
            .map_err(io_error(&file, "open"))?;
        if lock.try_lock().is_err() {
            let pid = fs::read_to_string(&file).unwrap_or_default().trim().to_owned();
            return Err(RunDirError::Locked { path: path.to_path_buf(), pid });
        }
        let written = lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id()));
        written.map_err(io_error(&file, "write"))?;
        reached();
        let owned = Ownership::take(path, Owner::own(), Pace::USUAL).map_err(|denied| match denied {
            Denied::Held(by) => RunDirError::Held { path: path.to_path_buf(), host: by.host, pid: by.pid },
            Denied::Io(file, source) => RunDirError::Io { path: file, action: "write", source },
        })?;
        reached();
        Ok(Self { path: path.to_path_buf(), owned: Arc::new(owned), _lock: Arc::new(lock) })
    }

    fn folders(&self) -> Result<(), RunDirError> {
        for name in ["checkpoints", "logs"] {
            let path = self.path.join(name);
            fs::create_dir_all(&path).map_err(io_error(&path, "make the directory"))?;
            reached();
        }
        Ok(())
    }

    /// Why this coordinator must stop, if another one has taken the directory over, or it is gone.
    pub fn lost(&self) -> Option<String> {
        self.owned.lost()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn ledger(&self) -> PathBuf {
        self.path.join(LEDGER)
    }

    /// Directory of a checkpoint.
    pub fn checkpoint(&self, name: &str) -> PathBuf {
        self.path.join("checkpoints").join(name)
    }

    pub fn logs(&self) -> PathBuf {
        self.path.join("logs")
    }

    /// Replaces a file, as `replace` does.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write(&self, name: &str, content: &str) -> Result<(), RunDirError> {
        replace(&self.path, name, content)
    }

    /// Removes a file; one that is not there is no error.
    pub fn remove(&self, name: &str) {
        if let Err(e) = fs::remove_file(self.path.join(name))
            && e.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!("cannot remove {name}: {e}");
        }
    }

    /// Adds a line to a file.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn append(&self, name: &str, line: &str) -> Result<(), RunDirError> {
        let path = self.path.join(name);
        // One write call, so that a reader sees whole lines.
        let added = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&path)
            .and_then(|mut f| f.write_all(format!("{line}\n").as_bytes()));
        added.map_err(io_error(&path, "write"))
    }

    /// Rewrites metrics.jsonl and timing.jsonl from the ledger.
    ///
    /// # Errors
    /// They cannot be written.
    pub fn rewrite_metrics(&self, steps: &[StepRow]) -> Result<(), RunDirError> {
        let lines = |get: fn(&StepRow) -> &str| String::from_iter(steps.iter().map(|step| format!("{}\n", get(step))));
        self.write("metrics.jsonl", &lines(|s| &s.metrics))?;
        self.write("timing.jsonl", &lines(|s| &s.timings))
    }

    /// Writes evaluations.jsonl, with one line of numbers for each step that was evaluated, if any is or was.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn rewrite_evaluation_metrics(
        &self,
        by_step: &std::collections::BTreeMap<u64, serde_json::Value>,
    ) -> Result<(), RunDirError> {
        let name = "evaluations.jsonl";
        if by_step.is_empty() && !self.path.join(name).exists() {
            return Ok(());
        }
        let mut lines = String::new();
        for (step, metrics) in by_step {
            let mut line = serde_json::Map::from_iter([("step".to_owned(), (*step).into())]);
            line.extend(flatten_evaluation(metrics));
            lines += &format!("{}\n", serde_json::Value::from(line));
        }
        self.write(name, &lines)
    }

    /// Per-question outcomes of an evaluation: eval-before.jsonl, eval-after.jsonl, or eval-N.jsonl between.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write_evaluation(&self, version: u64, steps: u64, evaluation: &Evaluation) -> Result<(), RunDirError> {
        let lines = evaluation.lines();
        if version == 0 {
            self.write("eval-before.jsonl", &lines)?;
        }
        if version == steps {
            self.write("eval-after.jsonl", &lines)?;
        }
        if version > 0 && version < steps {
            self.write(&format!("eval-{version}.jsonl"), &lines)?;
        }
        Ok(())
    }
}

/// The numbers of an evaluation's metrics, with each test set's accuracy as `greedy_by_set/NAME`.
pub(crate) fn flatten_evaluation(metrics: &Value) -> Map<String, Value> {
    let mut numbers = metrics.as_object().cloned().unwrap_or_default();
    numbers.retain(|_, value| value.is_number());
    if metrics["reward"].is_object() {
        numbers.insert("reward".to_owned(), metrics["reward"]["greedy"].clone());
        numbers.insert("reward_mean".to_owned(), metrics["reward"]["mean"].clone());
    }
    for set in metrics["sets"].as_array().into_iter().flatten() {
        numbers.insert(format!("greedy_by_set/{}", set["name"].as_str().unwrap_or_default()), set["greedy"].clone());
    }
    numbers
}

/// The steps whose checkpoints are still on disk.
pub fn list_saved_steps(run: &Path, rows: &[CheckpointRow]) -> Vec<u64> {
    rows.iter().filter(|row| run.join("checkpoints").join(&row.name).is_dir()).map(|row| row.steps).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Write;

    #[test]
    fn one_owner_at_a_time_and_no_run_is_overwritten() {
        let tmp = tempfile::tempdir().unwrap();
        let path = tmp.path().join("run");
        let dir = RunDir::create(&path).unwrap();
        let e = RunDir::create(&path).unwrap_err().to_string();
        assert!(e.contains("in use") && e.contains(&std::process::id().to_string()), "{e}");
        assert!(RunDir::open(&path).unwrap_err().to_string().contains("ledger.db is missing"));
        Ledger::create(&dir.ledger(), &[Write::Meta { key: "run_id", value: "r".into() }]).unwrap();
        drop(dir);
        let e = RunDir::create(&path).unwrap_err().to_string();
        assert!(e.contains("quorum resume"), "{e}");
        fs::write(path.join(CONFIG), b"").unwrap();
        RunDir::open(&path).unwrap();
    }
}
