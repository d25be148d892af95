//! On-disk copies of weight versions. This worker's servers share one copy per version, which lasts while any of them
//! uses it.

use crate::options::host;
use anyhow::Context;
use std::collections::HashMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Name prefix of the directories that workers create.
const OURS: &str = "quorum-engine-";
/// Lock file that the owning worker holds while it is alive.
const LOCK: &str = "owner";

/// The files of one version, removed on drop.
pub struct Copy {
    dir: PathBuf,
    /// Numbered parent directory, because a version may be rewritten while its previous copy is being removed.
    around: PathBuf,
}

impl Copy {
    /// Returns the directory, which is named after the version's digest.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Drop for Copy {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.around);
    }
}

/// All copies of one session of a worker.
pub struct Copies {
    root: PathBuf,
    inside: Mutex<Inside>,
}

#[derive(Default)]
struct Inside {
    home: Option<Home>,
    /// By digest.
    there: HashMap<String, Weak<Copy>>,
    next: u64,
}

/// This worker's private directory, unique even if the parent directory is shared.
struct Home {
    dir: PathBuf,
    _lock: File,
}

impl Home {
    fn make(root: &Path) -> std::io::Result<Self> {
        fs::create_dir_all(root)?;
        sweep(root);
        let name = |n: u32| root.join(format!("{OURS}{}-{}-{n}", host(), std::process::id()));
        let mut n = 0;
        let dir = loop {
            match fs::create_dir(name(n)) {
                Ok(()) => break name(n),
                Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => n += 1,
                Err(e) => return Err(e),
            }
        };
        let lock = File::create(dir.join(LOCK))?;
        lock.lock()?;
        Ok(Self { dir, _lock: lock })
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.dir.join(LOCK));
        if fs::remove_dir(&self.dir).is_err() {
            // A server still uses a copy. Restore the lock file so that the next worker cleans up.
            let _ = File::create(self.dir.join(LOCK));
        }
    }
}

impl Copies {
    /// Copies will be stored under `dir`. Nothing is written yet.
    pub fn new(dir: &Path) -> Self {
        Self { root: dir.to_owned(), inside: Mutex::default() }
    }

    /// Returns the version's copy, calling `write` to create it unless it already exists. Concurrent callers wait.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn of(&self, digest: &str, write: impl FnOnce(&Path) -> anyhow::Result<()>) -> anyhow::Result<Arc<Copy>> {
        let mut inside = self.inside.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(copy) = inside.there.get(digest).and_then(Weak::upgrade) {
            return Ok(copy);
        }
        inside.there.retain(|_, copy| copy.strong_count() > 0);
        let home = match inside.home.take() {
            Some(home) => home,
            None => Home::make(&self.root).with_context(|| self.root.display().to_string())?,
        };
        let around = home.dir.join(inside.next.to_string());
        inside.home = Some(home);
        inside.next += 1;
        // Dropping this removes the directory if writing fails.
        let copy = Arc::new(Copy { dir: around.join(digest), around });
        fs::create_dir_all(&copy.around).with_context(|| copy.around.display().to_string())?;
        write(copy.dir())?;
        inside.there.insert(digest.to_owned(), Arc::downgrade(&copy));
        Ok(copy)
    }
}

/// Removes directories left by killed workers, recognized by their free locks.
fn sweep(root: &Path) {
    for left in fs::read_dir(root).into_iter().flatten().flatten() {
        let free = || File::open(left.path().join(LOCK)).is_ok_and(|lock| lock.try_lock().is_ok());
        if left.file_name().to_string_lossy().starts_with(OURS) && free() {
            let _ = fs::remove_dir_all(left.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_share_a_copy_that_goes_with_the_last_of_them() {
        let root = tempfile::tempdir().unwrap();
        let left = root.path().join(format!("{OURS}gone-1-0"));
        fs::create_dir_all(left.join("0/old")).unwrap();
        File::create(left.join(LOCK)).unwrap();
        let copies = Copies::new(root.path());
        let other = Copies::new(root.path());
        let write = |dir: &Path| Ok(fs::create_dir(dir)?);
        let one = copies.of("a", write).unwrap();
        assert!(!left.exists(), "its owner is dead");
        let theirs = other.of("a", write).unwrap();
        let two = copies.of("a", |_| panic!("it is there")).unwrap();
        drop(one);
        assert!(two.dir().is_dir() && two.dir().ends_with("a") && theirs.dir().is_dir(), "nobody's is swept who lives");
        let dir = two.dir().to_owned();
        drop(two);
        assert!(!dir.exists());
        let mut half = PathBuf::new();
        let failed = copies.of("a", |dir| {
            half = dir.to_owned();
            write(dir)?;
            anyhow::bail!("no room")
        });
        assert!(failed.is_err_and(|e| e.to_string() == "no room") && !half.exists(), "a half is not left");
        copies.of("a", write).unwrap();
        drop((theirs, copies, other));
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
