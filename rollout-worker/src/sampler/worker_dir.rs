//! A private directory that lasts as long as its worker. If that is killed, the next worker removes it.

use crate::options::host;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Lock file that the owning worker holds while it is alive.
pub(super) const LOCK_FILE: &str = "owner";

/// It has the first free number, so that the next run's model gets the same path, by
/// which vLLM finds what it has compiled.
pub(super) struct WorkerDir {
    pub dir: PathBuf,
    _lock: File,
}

impl WorkerDir {
    pub fn create(root: &Path, prefix: &str) -> std::io::Result<Self> {
        fs::create_dir_all(root)?;
        remove_abandoned(root, prefix);
        let name = |n: u32| root.join(format!("{prefix}{}-{n}", host()));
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
            // A server still uses a file. Restore the lock file so that the next worker cleans up.
            let _ = File::create(self.dir.join(LOCK_FILE));
        }
    }
}

/// Removes directories left by killed workers, recognized by their free locks.
fn remove_abandoned(root: &Path, prefix: &str) {
    let Ok(entries) = fs::read_dir(root) else { return };
    for entry in entries.flatten() {
        if !entry.file_name().to_string_lossy().starts_with(prefix) {
            continue;
        }
        let Ok(lock) = File::open(entry.path().join(LOCK_FILE)) else { continue };
        // If the lock has lost its name, another worker has removed the directory, and may have taken its place.
        if lock.try_lock().is_ok() && lock.metadata().is_ok_and(|file| file.nlink() > 0) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}
