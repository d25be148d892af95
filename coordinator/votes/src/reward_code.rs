//! A run's own copies of its reward functions' source files, so that an edit does not change a run that has begun.
//! `reward_code.py` makes and imports them. A function that has failed is given up, since its fix must take effect.

use quorum_core::RunConfig;
use std::fs;
use std::path::{Path, PathBuf};

/// In the run directory. Each copy lies below it under the absolute path of its original.
const FOLDER: &str = "reward-code";
/// In that folder, once the functions have stopped the run.
const FAILED: &str = ".failed";

#[derive(Clone)]
pub struct RewardCode(PathBuf);

impl RewardCode {
    pub fn from_config(config: &RunConfig) -> Self {
        Self(Path::new(&config.run.dir).join(FOLDER))
    }

    /// Gives a new run the copies of an earlier one, unless its functions have failed.
    ///
    /// # Errors
    /// A file cannot be copied.
    pub fn inherit(earlier_dir: &Path, run_dir: &Path) -> std::io::Result<()> {
        let earlier = Self(earlier_dir.join(FOLDER));
        let mut pending = Vec::from_iter((earlier.0.is_dir() && !earlier.has_failed()).then(PathBuf::new));
        while let Some(folder) = pending.pop() {
            let target = run_dir.join(FOLDER).join(&folder);
            fs::create_dir_all(&target)?;
            for entry in fs::read_dir(earlier.0.join(&folder))? {
                let entry = entry?;
                if entry.file_type()?.is_dir() {
                    pending.push(folder.join(entry.file_name()));
                } else {
                    quorum_core::durable::write(&target.join(entry.file_name()), &fs::read(entry.path())?)?;
                }
            }
        }
        Ok(())
    }

    /// The beginning of the digest of the copy that the run in `run_dir` has of a file.
    pub fn identify(run_dir: &Path, original: &Path) -> Option<String> {
        let source = fs::read(run_dir.join(FOLDER).join(original.strip_prefix("/").ok()?)).ok()?;
        Some(format!("{:.8}", blake3::hash(&source).to_hex()))
    }

    /// Removes the copies from a directory whose run has not begun.
    pub fn remove(run_dir: &Path) {
        let _ = fs::remove_dir_all(run_dir.join(FOLDER));
    }

    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Whether a resumed run uses its copy of this file.
    pub fn keeps(&self, original: &Path) -> bool {
        let copy = original.strip_prefix("/").map(|below_root| self.0.join(below_root));
        !self.has_failed() && copy.is_ok_and(|copy| copy.is_file())
    }

    /// The originals that differ from their copies.
    pub fn list_changed(&self) -> Vec<PathBuf> {
        let mut changed = Vec::new();
        let mut pending = vec![(self.0.clone(), PathBuf::from("/"))];
        while let Some((copy, original)) = pending.pop() {
            for entry in fs::read_dir(&copy).into_iter().flatten().flatten() {
                let original = original.join(entry.file_name());
                let is_source = original.extension() == Some("py".as_ref());
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    pending.push((entry.path(), original));
                } else if is_source && fs::read(entry.path()).ok() != fs::read(&original).ok() {
                    changed.push(original);
                }
            }
        }
        changed
    }

    /// Discards the copies of functions that have failed, and returns the absolute path of the folder.
    pub(crate) fn open(&self) -> PathBuf {
        if self.has_failed()
            && let Err(error) = fs::remove_dir_all(&self.0)
        {
            tracing::warn!("cannot remove {}: {error}", self.0.display());
        }
        std::path::absolute(&self.0).unwrap_or_else(|_| self.0.clone())
    }

    /// Makes the next resume read the user's files again.
    pub(crate) fn mark_failed(&self) {
        if let Err(error) = fs::write(self.0.join(FAILED), "") {
            tracing::debug!("cannot write to {}: {error}", self.0.display());
        }
    }

    fn has_failed(&self) -> bool {
        self.0.join(FAILED).exists()
    }
}
