//! A run directory's well-known files. They must be regular files, and must not disappear while a coordinator runs.

use super::error::{RunDirError, io_error};
use crate::ledger::moments::reached;
use std::fs::{self, FileType};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// Addresses and process id of the coordinator, while one runs.
pub const ENDPOINTS: &str = "endpoints.json";
/// The ledger.
pub const LEDGER: &str = "ledger.db";
/// The rows that the run accepted, without their images.
pub const ROWS: &str = "rows.zip";
/// The whole configuration of the run.
pub const CONFIG: &str = "config.resolved.toml";
/// The folder with the start model of a run that goes on from another run, or from an adapter.
pub const START_MODEL: &str = "start-model";
/// The final report, written when the run finishes.
pub const REPORT: &str = "report.json";
/// Held by the coordinator that drives the run.
pub const LOCK: &str = "lock";
/// Names the coordinator that drives the run.
pub(crate) const OWNER: &str = "owner.json";

/// Points a stored `model.path` at the run's own start model, which has moved or been copied with the run.
pub fn follow_start_model(dir: &Path, model_path: &mut String) {
    let own = dir.join(START_MODEL);
    if Path::new(model_path).ends_with(START_MODEL)
        && own.is_dir()
        && let Ok(own) = std::path::absolute(own)
    {
        *model_path = own.display().to_string();
    }
}

/// Replaces a file of a run directory atomically and durably.
pub fn replace(dir: &Path, name: &str, content: &str) -> Result<(), RunDirError> {
    replace_with(dir, name, |file| file.write_all(content.as_bytes()))
}

/// As [`replace`], for content that `fill` writes piece by piece.
pub(crate) fn replace_with(
    dir: &Path,
    name: &str,
    fill: impl FnOnce(&mut fs::File) -> std::io::Result<()>,
) -> Result<(), RunDirError> {
    let path = dir.join(name);
    let temporary = dir.join(format!(".{name}.tmp"));
    let written = quorum_core::durable::write_via(&temporary, &path, |file| fill(file).map(|()| reached()));
    reached();
    written.map_err(io_error(&path, "write"))
}

/// Whether nobody has written, renamed or replaced `path` since the ledger in `dir` was written.
pub fn is_untouched(dir: &Path, path: &Path) -> bool {
    let Ok(written) = dir.join(LEDGER).metadata().and_then(|ledger| ledger.modified()) else { return false };
    // Unlike the time of modification, that of the last change of status cannot be set back by a copy.
    let changed = |file: std::fs::Metadata| {
        UNIX_EPOCH + Duration::new(file.ctime().unsigned_abs(), file.ctime_nsec().try_into().unwrap_or(0))
    };
    [path.metadata(), path.symlink_metadata()].into_iter().all(|file| file.is_ok_and(|f| changed(f) <= written))
}

/// Fails if a well-known path exists but is not a regular file, or if `dir` is a checkpoint of a run.
pub(super) fn check(dir: &Path) -> Result<(), RunDirError> {
    if let Some(run) = find_run_of_checkpoint(dir) {
        return Err(RunDirError::Checkpoint { path: dir.to_path_buf(), run: run.to_path_buf() });
    }
    for name in [LEDGER, LOCK, OWNER, CONFIG, ENDPOINTS] {
        let path = dir.join(name);
        if let Some(found) = fs::metadata(&path).ok().and_then(|m| strange(m.file_type())) {
            return Err(RunDirError::NoFile { path, found });
        }
    }
    Ok(())
}

/// The run directory that has `dir` among its checkpoints, unless `dir` holds a run itself.
fn find_run_of_checkpoint(dir: &Path) -> Option<&Path> {
    let checkpoints = dir.parent().filter(|parent| parent.ends_with("checkpoints"))?;
    let run = checkpoints.parent()?;
    let run = if run.as_os_str().is_empty() { Path::new(".") } else { run };
    (run.join(LEDGER).is_file() && !dir.join(LEDGER).exists()).then_some(run)
}

/// Describes the file type, unless it is a regular file.
fn strange(kind: FileType) -> Option<&'static str> {
    match kind {
        kind if kind.is_file() => None,
        kind if kind.is_dir() => Some("a directory"),
        kind if kind.is_fifo() => Some("a named pipe"),
        kind if kind.is_socket() => Some("a socket"),
        _ => Some("a device"),
    }
}

/// Detects when a running coordinator's files disappear.
#[derive(Debug, Default)]
pub(crate) struct Presence {
    seen: Vec<&'static str>,
}

impl Presence {
    /// The first previously seen file that is now missing.
    pub fn missing(&mut self, dir: &Path) -> Option<&'static str> {
        for name in [LOCK, LEDGER] {
            let known = self.seen.contains(&name);
            match fs::metadata(dir.join(name)) {
                Ok(_) if !known => self.seen.push(name),
                // Other errors may be transient, as on network file systems.
                Err(e) if known && e.kind() == ErrorKind::NotFound => return Some(name),
                _ => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rundir::RunDir;

    #[test]
    fn what_is_no_file_is_refused_by_name_and_at_once() {
        let tmp = tempfile::tempdir().unwrap();
        for name in [LEDGER, LOCK, OWNER, CONFIG, ENDPOINTS] {
            let dir = tmp.path().join(name);
            fs::create_dir(&dir).unwrap();
            let path = std::ffi::CString::new(dir.join(name).to_str().unwrap()).unwrap();
            // SAFETY: a valid C string.
            assert_eq!(unsafe { libc::mkfifo(path.as_ptr(), 0o600) }, 0);
            for opened in [RunDir::create(&dir), RunDir::open(&dir)] {
                let e = opened.unwrap_err().to_string();
                assert!(e.contains(&format!("{name} is a named pipe")), "{e}");
            }
            fs::remove_file(dir.join(name)).unwrap();
            fs::create_dir(dir.join(name)).unwrap();
            let e = RunDir::begun(&dir).unwrap_err().to_string();
            assert!(e.contains(&format!("{name} is a directory")), "{e}");
        }
    }
}
