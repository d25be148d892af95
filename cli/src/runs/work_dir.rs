//! Locks the directory in which a command keeps unfinished work, and removes it afterwards.

use anyhow::{Context, ensure};
use quorum_cluster::logging::notify;
use std::fs::{self, File, TryLockError};
use std::path::Path;

/// Creates `dir` as a private folder, and locks the file `name` in it; `None` if another process holds the lock.
pub(crate) fn lock(dir: &Path, name: &str) -> std::io::Result<Option<File>> {
    quorum_cluster::private::create_dir(dir)?;
    let file = File::create(dir.join(name))?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        _ => Ok(Some(file)),
    }
}

/// Creates and locks the work directory of `command`. It is deleted afterwards, so it must not contain user files:
/// without the command's lock file, it may hold only entries that `is_own` recognises.
pub(crate) fn claim(work: &Path, command: &str, is_own: fn(&Path) -> bool) -> anyhow::Result<File> {
    let lock_name = format!("{command}.lock");
    let shown = work.display();
    if !work.join(&lock_name).exists()
        && let Ok(mut entries) = fs::read_dir(work)
    {
        let are_all_own = entries.all(|entry| entry.is_ok_and(|entry| is_own(&entry.path())));
        ensure!(are_all_own, "{shown} is needed for unfinished work but holds other files; choose another --to");
    }

    lock(work, &lock_name)
        .with_context(|| format!("cannot write to {shown}"))?
        .with_context(|| format!("another `quorum {command}` is using {shown}; wait for it, or choose another --to"))
}

/// Unlocks a work directory, and removes it unless the command can resume from it.
pub(crate) fn release(lock: File, work: &Path, resumable: bool) {
    drop(lock);
    if resumable {
        notify(&format!("the answers so far are kept in {}; the command that started them resumes", work.display()));
    } else {
        remove_work(work);
    }
}

/// Removes a work directory. A failure is only a warning.
pub(crate) fn remove_work(work: &Path) {
    if let Err(error) = fs::remove_dir_all(work) {
        tracing::warn!("cannot remove {}: {error}", work.display());
    }
}
