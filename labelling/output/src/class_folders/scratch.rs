//! The hidden folder in which class folders are drafted, and the removal of those that killed commands left.

use quorum_cluster::logging::notify;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// The file that a command keeps locked while it writes its draft.
const LOCK: &str = "quorum.lock";
const DRAFT: &str = "draft";

/// A folder beside the destination, which is removed when this is dropped.
pub(super) struct Scratch {
    /// Closed before the folder is removed, since NFS cannot remove an open file.
    _lock: File,
    folder: TempDir,
}

impl Scratch {
    /// Creates one in `parent`, and removes the abandoned ones of the same `destination`, which is a file name.
    pub fn create(parent: &Path, destination: &str) -> io::Result<Self> {
        let prefix = format!(".{destination}.partial-");
        remove_abandoned(parent, &prefix);

        let folder = tempfile::Builder::new().prefix(&prefix).tempdir_in(parent)?;
        // The file gets its name once it is locked, so that no other command ever finds it free.
        let unnamed = folder.path().join("new");
        let lock = File::create(&unnamed)?;
        // Without locks the draft is written all the same, but nobody can tell later that it is abandoned.
        if lock.try_lock().is_ok() {
            fs::rename(unnamed, folder.path().join(LOCK))?;
        }
        Ok(Self { _lock: lock, folder })
    }

    /// Where the draft belongs. It is a sub-folder, because only its owner may read the temporary folder itself.
    pub fn locate_draft(&self) -> PathBuf {
        self.folder.path().join(DRAFT)
    }
}

/// Removes the folders with this prefix that have a lock file which nobody holds. Links are not followed.
fn remove_abandoned(parent: &Path, prefix: &str) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.flatten() {
        let is_folder = entry.file_type().is_ok_and(|file_type| file_type.is_dir());
        if !is_folder || !entry.file_name().to_string_lossy().starts_with(prefix) {
            continue;
        }
        let folder = entry.path();
        let lock = File::options().write(true).open(folder.join(LOCK));
        let is_abandoned = lock.is_ok_and(|lock| lock.try_lock().is_ok());
        if is_abandoned && let Err(error) = remove_scratch(&folder) {
            notify(&format!("warning: cannot remove the unfinished export {}: {error}", folder.display()));
        }
    }
}

/// The lock file goes last, so that an interrupted removal is taken up again.
fn remove_scratch(folder: &Path) -> io::Result<()> {
    let draft = folder.join(DRAFT);
    if draft.exists() {
        fs::remove_dir_all(draft)?;
    }
    fs::remove_dir_all(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Leaves a draft as a killed command does.
    fn abandon(scratch: Scratch) -> PathBuf {
        fs::create_dir(scratch.locate_draft()).unwrap();
        fs::write(scratch.locate_draft().join("copy.png"), "").unwrap();
        scratch.folder.keep()
    }

    #[test]
    fn only_abandoned_drafts_of_the_same_destination_are_removed() {
        let home = tempfile::tempdir().unwrap();
        let parent = home.path();
        let running = Scratch::create(parent, "sorted").unwrap();
        let killed = abandon(Scratch::create(parent, "sorted").unwrap());
        let of_another = abandon(Scratch::create(parent, "other").unwrap());
        let users = parent.join(".sorted.partial-mine");
        fs::create_dir_all(users.join(DRAFT)).unwrap();
        std::os::unix::fs::symlink(&of_another, parent.join(".sorted.partial-link")).unwrap();

        Scratch::create(parent, "sorted").unwrap();
        assert!(!killed.exists());
        assert!(running.folder.path().exists());
        assert!(of_another.join("draft/copy.png").exists());
        assert!(users.join(DRAFT).exists());
    }
}
