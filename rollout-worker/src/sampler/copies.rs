//! On-disk copies of weight versions. This worker's servers share one copy per version, which lasts while any of them
//! uses it.

use super::worker_dir::WorkerDir;
use anyhow::Context;
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Name prefix of the directories that workers create.
const DIR_PREFIX: &str = "quorum-engine-";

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
            None => WorkerDir::create(&self.root, DIR_PREFIX).with_context(|| self.root.display().to_string())?,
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

#[cfg(test)]
mod tests {
    use super::super::worker_dir::LOCK_FILE;
    use super::*;
    use crate::options::host;
    use std::fs::File;
    use std::os::unix::fs::PermissionsExt;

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
