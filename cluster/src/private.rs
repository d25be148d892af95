//! Folders that other accounts cannot enter. They protect all files inside, whichever program writes those.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

const GROUP_BITS: u32 = 0o070;
const GROUP_WRITES: u32 = 0o020;
const OTHER_BITS: u32 = 0o007;
const SETGID: u32 = 0o2000;
const STICKY: u32 = 0o1000;

/// Creates a folder for a run or for unfinished work, or closes one that exists. Missing parents get the usual mode.
///
/// Only a group that the folder is shared with keeps its access. That is so if the folder has the setgid bit, which it
/// inherits from its parent, or if it exists already and the group may write to it.
///
/// # Errors
/// The folder cannot be created.
pub fn create_dir(path: &Path) -> io::Result<()> {
    let existed = path.is_dir();
    if !existed {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        DirBuilder::new().recursive(true).mode(0o770).create(path)?;
    }

    let mode = path.metadata()?.permissions().mode() & 0o7777;
    let is_shared = mode & SETGID != 0 || (existed && mode & GROUP_WRITES != 0);
    let closed = if is_shared { mode & !OTHER_BITS } else { mode & !(OTHER_BITS | GROUP_BITS) };
    if closed == mode {
        return Ok(());
    }
    // Other programs depend on a folder such as /tmp. Another account's folder, or one on FAT, cannot be changed.
    if mode & STICKY != 0 || fs::set_permissions(path, Permissions::from_mode(closed)).is_err() {
        tracing::warn!("{} cannot be closed to other accounts; to keep it private, use a new folder", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn only_a_group_that_shares_the_folder_keeps_its_access() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("parent/run");
        create_dir(&dir).unwrap();
        assert_eq!(read_mode(&dir), 0o700);

        for (before, after) in [(0o755, 0o700), (0o775, 0o770), (0o2755, 0o2750), (0o1777, 0o1777)] {
            fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
            create_dir(&dir).unwrap();
            assert_eq!(read_mode(&dir), after, "{before:o}");
        }
    }
}
