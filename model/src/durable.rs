//! Durable writes of a model's files and directories, with errors that name the path.

use crate::error::ModelError;
use quorum_core::durable::{self, parent};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

/// Replaces the file at `path` with what `fill` writes.
pub(crate) fn write_file(
    path: &Path,
    fill: impl FnOnce(&mut dyn Write) -> Result<(), WriteError>,
) -> Result<(), ModelError> {
    let written = durable::write_with(path, |file| {
        let mut out = BufWriter::with_capacity(1 << 20, file);
        fill(&mut out)?;
        Ok(out.flush()?)
    });
    written.map_err(|error: WriteError| error.at(path))
}

/// Makes the directory `path` with what `fill` writes into it. It must not exist, or be empty.
pub(crate) fn write_directory(
    path: &Path,
    fill: impl FnOnce(&Path) -> Result<(), ModelError>,
) -> Result<(), ModelError> {
    if std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()) {
        let source = std::io::Error::new(
            std::io::ErrorKind::AlreadyExists,
            "the directory is not empty; choose another or remove it",
        );
        return Err(ModelError::io(path, "save a checkpoint there", source));
    }
    std::fs::create_dir_all(parent(path)).map_err(|e| ModelError::io(parent(path), "create the directory", e))?;
    remove_abandoned_drafts(path);
    let temporary = durable::temporary_beside(path).map_err(|e| ModelError::io(path, "write", e))?;
    std::fs::create_dir(&temporary).map_err(|e| ModelError::io(&temporary, "create the directory", e))?;
    // The lock ends with this process, and so tells others whether the draft is still being written.
    let _lock = File::open(&temporary).inspect(|draft| _ = draft.try_lock());
    let result = fill(&temporary)
        .and_then(|()| durable::commit(&temporary, path).map_err(|e| ModelError::io(path, "rename into place", e)));
    if result.is_err() {
        let _ = std::fs::remove_dir_all(&temporary);
    }
    result
}

/// Removes the drafts of the directory `path` that killed processes have left. Each can be as large as a model.
fn remove_abandoned_drafts(path: &Path) {
    for draft in list_drafts(path, "") {
        if File::open(&draft).is_ok_and(|draft| draft.try_lock().is_ok()) {
            let _ = std::fs::remove_dir_all(&draft);
        }
    }
}

/// Removes this process's drafts of the directory `path`, when it gives up without waiting for their writer.
pub fn remove_own_drafts(path: &Path) {
    for draft in list_drafts(path, &format!("{}-", std::process::id())) {
        // Under another name, it can get no further files.
        let doomed = draft.with_added_extension("old");
        let _ = std::fs::rename(&draft, &doomed).and_then(|()| std::fs::remove_dir_all(&doomed));
    }
}

/// The names are those of [`durable::temporary_beside`], whose numbers begin with `process`.
fn list_drafts(path: &Path, process: &str) -> Vec<PathBuf> {
    let beginning = format!(".{}.tmp-{process}", path.file_name().unwrap_or_default().display());
    let entries = std::fs::read_dir(parent(path)).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&beginning))
        .map(|entry| entry.path())
        .collect()
}

/// Why filling a file failed.
#[derive(Debug)]
pub(crate) enum WriteError {
    Io(std::io::Error),
    Content(String),
}

impl From<std::io::Error> for WriteError {
    fn from(e: std::io::Error) -> Self {
        Self::Io(e)
    }
}

impl WriteError {
    fn at(self, path: &Path) -> ModelError {
        match self {
            Self::Io(e) => ModelError::io(path, "write", e),
            Self::Content(problem) => ModelError::weights(path, problem),
        }
    }
}
