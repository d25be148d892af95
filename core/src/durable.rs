//! Atomic, durable writes: a file or directory appears complete or not at all, and survives a power cut once the call
//! returns.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Replaces the file at `path` with `bytes`.
///
/// # Errors
/// As [`write_via`].
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_with(path, |file| file.write_all(bytes))
}

/// Replaces the file at `path` with what `fill` writes.
///
/// # Errors
/// As [`write_via`].
pub fn write_with<E: From<io::Error>>(path: &Path, fill: impl FnOnce(&mut File) -> Result<(), E>) -> Result<(), E> {
    write_via(&temporary_beside(path)?, path, fill)
}

/// As [`write_with`], under a given temporary name.
/// A sole writer that always uses the same one leaves at most one file behind when it is killed.
///
/// # Errors
/// `fill` or the file system fails. The temporary file is removed.
pub fn write_via<E: From<io::Error>>(
    temporary: &Path,
    path: &Path,
    fill: impl FnOnce(&mut File) -> Result<(), E>,
) -> Result<(), E> {
    let mut file = File::create(temporary)?;
    let written = fill(&mut file).and_then(|()| Ok(file.sync_all().and_then(|()| rename(temporary, path))?));
    written.inspect_err(|_| _ = fs::remove_file(temporary))
}

/// A hidden name beside `path` that no other thread or process of this machine uses.
///
/// # Errors
/// `path` has no file name.
pub fn temporary_beside(path: &Path) -> io::Result<PathBuf> {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let nameless = || io::Error::new(ErrorKind::InvalidInput, "the path has no last part; give a name");
    let mut hidden = std::ffi::OsString::from(".");
    hidden.push(path.file_name().ok_or_else(nameless)?);
    hidden.push(format!(".tmp-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed)));
    Ok(path.with_file_name(hidden))
}

/// Syncs a finished file, or a directory of synced files, and gives it its final name.
///
/// # Errors
/// The file system fails.
pub fn commit(temporary: &Path, path: &Path) -> io::Result<()> {
    File::open(temporary)?.sync_all()?;
    rename(temporary, path)
}

/// Renames a file or directory that is already synced, and syncs its new name.
///
/// # Errors
/// The file system fails.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_directory(parent(to))
}

/// Syncs the names in a directory, unless it is write-only or its file system cannot do that.
///
/// # Errors
/// The file system fails.
pub fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir).and_then(|dir| dir.sync_all()).or_else(|error| match error.kind() {
        ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(error),
    })
}

/// The directory that holds `path`.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_leaves_the_old_file_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        write(&path, b"old").unwrap();
        let torn = |file: &mut File| file.write_all(b"ne").and(Err(io::Error::other("the disk is full")));
        assert_eq!(write_with(&path, torn).unwrap_err().to_string(), "the disk is full");
        assert_eq!(fs::read(&path).unwrap(), b"old");
        write(&path, b"new").unwrap();
        assert_eq!((fs::read(&path).unwrap(), fs::read_dir(&dir).unwrap().count()), (b"new".to_vec(), 1));
    }
}
