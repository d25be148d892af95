//! Takes a blob's lock, which `huggingface_hub` respects too, and follows the download of the process that holds it.

use super::progress::Progress;
use std::fs::{self, File, Metadata, TryLockError};
use std::io;
use std::path::Path;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);

/// Locks the blob `id` of the repository in `root`, whose file is called `name`. The holder's progress counts as ours,
/// so the wait times out only if that stalls.
pub(super) async fn lock_blob(root: &Path, id: &str, name: &str, progress: &Progress) -> io::Result<File> {
    let locks = root.with_file_name(".locks").join(root.file_name().unwrap_or_default());
    fs::create_dir_all(&locks)?;
    let lock = File::options().create(true).append(true).open(locks.join(format!("{id}.lock")))?;
    // Any other error means a file system without locks.
    while matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        let partial = newest_partial(&root.join("blobs"), id);
        {
            let mut seen = progress.seen();
            seen.advance(name, partial.as_ref().map_or(0, Metadata::len));
            seen.awaited.insert(name.to_owned(), partial.and_then(|file| file.modified().ok()));
        }
        tokio::time::sleep(POLL).await;
    }
    progress.seen().awaited.remove(name);
    Ok(lock)
}

/// The file that the holder writes: `ID.incomplete`, or `ID.RANDOM.incomplete` in newer versions of `huggingface_hub`.
/// A killed download leaves its own behind.
fn newest_partial(blobs: &Path, id: &str) -> Option<Metadata> {
    let is_partial = |name: &str| name.starts_with(id) && name.ends_with(".incomplete");
    let entries = fs::read_dir(blobs).ok()?.flatten();
    let partials = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_partial));
    partials.filter_map(|entry| entry.metadata().ok()).max_by_key(|file| file.modified().ok())
}
