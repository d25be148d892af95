//! On-disk copies of weight versions. This worker's servers share one copy per version, which lasts while any of them
//! uses it.

use crate::options::host;
use anyhow::Context;
use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Name prefix of the directories that workers create.
const DIR_PREFIX: &str = "quorum-engine-";
/// Lock file that the owning worker holds while it is alive.
const LOCK_FILE: &str = "owner";

/// The files of one version, removed on drop.
pub struct WeightsCopy {
    dir: PathBuf,
    /// Numbered parent directory, because a version may be rewritten while its previous copy is being removed.
    parent: PathBuf,
}

impl WeightsCopy {
    /// Returns the directory, which is named after the version's digest.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Drop for WeightsCopy {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.parent);
    }
}

/// All copies of one session of a worker.
pub struct Copies {
    root: PathBuf,
    state: Mutex<CopiesState>,
}

#[derive(Default)]
struct CopiesState {
    worker_dir: Option<WorkerDir>,
    by_digest: HashMap<String, Weak<WeightsCopy>>,
    next_number: u64,
}

/// This worker's private directory. It has the first free number, so that the next run's model gets the same path, by
/// which vLLM finds what it has compiled.
struct WorkerDir {
    dir: PathBuf,
    _lock: File,
}

impl WorkerDir {
    fn create(root: &Path) -> std::io::Result<Self> {
        fs::create_dir_all(root)?;
        remove_abandoned(root);
        let name = |n: u32| root.join(format!("{DIR_PREFIX}{}-{n}", host()));
        // A server under another account reads the copies through an `--engine-dir` that has the setgid bit.
        let is_shared = root != std::env::temp_dir() && root.metadata()?.permissions().mode() & 0o2000 != 0;
        let mode = if is_shared { 0o750 } else { 0o700 };
        let mut n = 0;
        let dir = loop {
            match DirBuilder::new().mode(mode).create(name(n)) {
                Ok(()) => break name(n),
                Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => n += 1,
                Err(e) => return Err(e),
            }
        };
        // A free lock under its final name would look abandoned.
        let draft = dir.join("draft");
        let lock = File::create(&draft)?;
        lock.lock()?;
        fs::rename(draft, dir.join(LOCK_FILE))?;
        Ok(Self { dir, _lock: lock })
    }
}

impl Drop for WorkerDir {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.dir.join(LOCK_FILE));
        if fs::remove_dir(&self.dir).is_err() {
            // A server still uses a copy. Restore the lock file so that the next worker cleans up.
            let _ = File::create(self.dir.join(LOCK_FILE));
        }
    }
}

impl Copies {
    /// Copies will be stored under `dir`. Nothing is written yet.
    pub fn new(dir: &Path) -> Self {
        Self { root: dir.to_owned(), state: Mutex::default() }
    }

    /// Returns the version's copy, calling `write` to create it unless it already exists. Concurrent callers wait.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn get_or_write(
        &self,
        digest: &str,
        write: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<Arc<WeightsCopy>> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(copy) = state.by_digest.get(digest).and_then(Weak::upgrade) {
            return Ok(copy);
        }
        state.by_digest.retain(|_, copy| copy.strong_count() > 0);

        let worker_dir = match state.worker_dir.take() {
            Some(worker_dir) => worker_dir,
            None => WorkerDir::create(&self.root).with_context(|| self.root.display().to_string())?,
        };
        let parent = worker_dir.dir.join(state.next_number.to_string());
        state.worker_dir = Some(worker_dir);
        state.next_number += 1;

        // Dropping this removes the directory if writing fails.
        let copy = Arc::new(WeightsCopy { dir: parent.join(digest), parent });
        fs::create_dir_all(&copy.parent).with_context(|| copy.parent.display().to_string())?;
        write(copy.dir())?;
        state.by_digest.insert(digest.to_owned(), Arc::downgrade(&copy));
        Ok(copy)
    }
}

/// Removes directories left by killed workers, recognized by their free locks.
fn remove_abandoned(root: &Path) {
    let Ok(entries) = fs::read_dir(root) else { return };
    for entry in entries.flatten() {
        if !entry.file_name().to_string_lossy().starts_with(DIR_PREFIX) {
            continue;
        }
        let Ok(lock) = File::open(entry.path().join(LOCK_FILE)) else { continue };
        // If the lock has lost its name, another worker has removed the directory, and may have taken its place.
        if lock.try_lock().is_ok() && lock.metadata().is_ok_and(|file| file.nlink() > 0) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_worker_gives_a_model_the_same_path() {
        let root = tempfile::tempdir().unwrap();
        let locate = || Copies::new(root.path()).get_or_write("a", |_| Ok(())).unwrap().dir().to_owned();
        let expected = root.path().join(format!("{DIR_PREFIX}{}-0/0/a", host()));
        assert_eq!([locate(), locate()], [expected.clone(), expected]);
    }

    #[test]
    fn servers_share_a_copy_that_goes_with_the_last_of_them() {
        let root = tempfile::tempdir().unwrap();
        let left = root.path().join(format!("{DIR_PREFIX}gone-1-0"));
        fs::create_dir_all(left.join("0/old")).unwrap();
        File::create(left.join(LOCK_FILE)).unwrap();
        let copies = Copies::new(root.path());
        let other = Copies::new(root.path());
        let write = |dir: &Path| Ok(fs::create_dir(dir)?);
        let one = copies.get_or_write("a", write).unwrap();
        assert!(!left.exists(), "its owner is dead");
        let worker_dir = one.dir().ancestors().nth(2).unwrap();
        assert_eq!(worker_dir.metadata().unwrap().permissions().mode() & 0o777, 0o700);
        let theirs = other.get_or_write("a", write).unwrap();
        let two = copies.get_or_write("a", |_| panic!("it is there")).unwrap();
        drop(one);
        assert!(two.dir().is_dir(), "nobody's is swept who lives");
        assert!(two.dir().ends_with("a"), "nobody's is swept who lives");
        assert!(theirs.dir().is_dir(), "nobody's is swept who lives");
        let dir = two.dir().to_owned();
        drop(two);
        assert!(!dir.exists());
        let mut half = PathBuf::new();
        let failed = copies.get_or_write("a", |dir| {
            half = dir.to_owned();
            write(dir)?;
            anyhow::bail!("no room")
        });
        assert!(failed.is_err_and(|e| e.to_string() == "no room"), "a half is not left");
        assert!(!half.exists(), "a half is not left");
        copies.get_or_write("a", write).unwrap();
        drop((theirs, copies, other));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
