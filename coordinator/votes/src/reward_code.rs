//! A run's own copies of its reward functions' source files, so that an edit does not change a run that has begun.
//! `reward_code.py` makes and imports them. A function that has failed is given up, since its fix must take effect.

use quorum_core::{RunConfig, durable};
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
        Self::in_run(config.run.dir.as_ref())
    }

    pub fn in_run(run_dir: &Path) -> Self {
        Self(run_dir.join(FOLDER))
    }

    /// Gives a new run the copies of an earlier one, unless its functions have failed.
    ///
    /// # Errors
    /// A file cannot be copied.
    pub fn inherit(earlier_dir: &Path, run_dir: &Path) -> std::io::Result<()> {
        let earlier = Self::in_run(earlier_dir);
        if earlier.has_failed() {
            return Ok(());
        }
        for file in earlier.list_copies() {
            let target = run_dir.join(FOLDER).join(&file);
            fs::create_dir_all(durable::parent(&target))?;
            durable::write(&target, &fs::read(earlier.0.join(&file))?)?;
        }
        Ok(())
    }

    /// The beginning of a digest of all source files that the run in `run_dir` keeps, whatever their folders were.
    pub fn identify(run_dir: &Path) -> Option<String> {
        let code = Self::in_run(run_dir);
        let mut digests = Vec::new();
        for file in code.list_copies() {
            let mut hasher = blake3::Hasher::new();
            hasher.update(file.file_name()?.as_encoded_bytes()).update(&fs::read(code.0.join(&file)).ok()?);
            digests.push(*hasher.finalize().as_bytes());
        }
        digests.sort_unstable();
        (!digests.is_empty()).then(|| format!("{:.8}", blake3::hash(digests.as_flattened()).to_hex()))
    }

    /// The paths of the copies within the folder.
    fn list_copies(&self) -> Vec<PathBuf> {
        let mut copies = Vec::new();
        let mut pending = vec![PathBuf::new()];
        while let Some(folder) = pending.pop() {
            for entry in fs::read_dir(self.0.join(&folder)).into_iter().flatten().flatten() {
                let path = folder.join(entry.file_name());
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    pending.push(path);
                } else if path.extension() == Some("py".as_ref()) {
                    copies.push(path);
                }
            }
        }
        copies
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
        let to_original = |copy: &PathBuf| Path::new("/").join(copy);
        let has_changed = |copy: &&PathBuf| fs::read(self.0.join(copy)).ok() != fs::read(to_original(copy)).ok();
        self.list_copies().iter().filter(has_changed).map(to_original).collect()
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
