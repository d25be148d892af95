//! Lists every file below a directory: those that may be read, and the others, each with its reason.

use super::account::LeftOut;
use super::kinds::{Input, find_kind, is_unsupported_image};
use super::picture;
use super::stored::read_file;
use crate::error::DataError;
use crate::pages::DocumentFormat;
use std::collections::HashSet;
use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

/// Directories below the given one that are read.
const DEPTH: usize = 4;

/// Folders in which a NAS or an operating system keeps thumbnails, deleted files and snapshots.
const SYSTEM_FOLDERS: [&str; 9] = [
    "@eaDir",
    "#recycle",
    "#snapshot",
    "@Recycle",
    "@Recently-Snapshot",
    "__MACOSX",
    "$RECYCLE.BIN",
    "System Volume Information",
    "lost+found",
];

pub(super) fn is_system_folder(name: &str) -> bool {
    SYSTEM_FOLDERS.iter().any(|folder| folder.eq_ignore_ascii_case(name))
}

/// The names of the folders in `dir` that may hold data, sorted.
pub(super) fn sub_folders(dir: &Path) -> Vec<String> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    let is_folder = |entry: &DirEntry| entry.file_type().is_ok_and(|t| !t.is_file()) && entry.path().is_dir();
    let folders = fs::read_dir(dir).into_iter().flatten().flatten().filter(is_folder);
    let mut names = Vec::from_iter(folders.filter_map(|entry| entry.file_name().into_string().ok()));
    names.retain(|name| !name.starts_with('.') && !is_system_folder(name));
    names.sort();
    names
}

#[derive(Default)]
pub(super) struct Walk {
    pub files: Vec<Input>,
    pub rest: Vec<(PathBuf, LeftOut)>,
    /// Where links have led: each directory is entered once, so that no circle is walked.
    seen: HashSet<PathBuf>,
}

impl Walk {
    pub fn scan(dir: &Path) -> Result<Self, DataError> {
        let mut walk = Self::default();
        walk.enter(dir, DEPTH).map_err(|e| DataError::io(dir, e))?;
        Ok(walk)
    }

    fn enter(&mut self, dir: &Path, depth: usize) -> io::Result<()> {
        if !self.seen.insert(dir.canonicalize()?) {
            self.rest.push((dir.to_owned(), LeftOut::FolderLink));
            return Ok(());
        }
        for entry in entries(dir)? {
            let path = entry.path();
            let name = entry.file_name();
            let is_dir = path.is_dir();
            let name = name.to_string_lossy();
            if name.starts_with('.') {
                self.leave_out(&entry, LeftOut::Hidden);
            } else if is_dir && is_system_folder(&name) {
                self.leave_out(&entry, LeftOut::System);
            } else if is_dir && depth == 0 {
                self.leave_out(&entry, LeftOut::TooDeep);
            } else if is_dir {
                match self.enter(&path, depth - 1) {
                    Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
                        self.rest.push((path, LeftOut::Unreadable))
                    }
                    entered => entered?,
                }
            } else if let Some(kind) = find_kind(&path).filter(|_| path.is_file()) {
                self.files.push(Input { path, kind });
            } else {
                let reason = why_unread(&path);
                self.rest.push((path, reason));
            }
        }
        Ok(())
    }

    /// Leaves out a file, or all files in a folder. Links are not followed.
    fn leave_out(&mut self, entry: &DirEntry, reason: LeftOut) {
        let is_folder = |entry: &DirEntry| entry.file_type().is_ok_and(|t| t.is_dir());
        let mut open = vec![(entry.path(), is_folder(entry))];
        while let Some((path, folder)) = open.pop() {
            match folder.then(|| entries(&path)) {
                Some(Ok(inside)) => open.extend(inside.iter().rev().map(|entry| (entry.path(), is_folder(entry)))),
                _ => self.rest.push((path, reason)),
            }
        }
    }
}

/// A directory comes before links to it, so that its files have their own names.
fn entries(dir: &Path) -> io::Result<Vec<DirEntry>> {
    let mut entries = fs::read_dir(dir)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_cached_key(|e| (e.file_type().is_ok_and(|t| t.is_symlink()), e.file_name()));
    Ok(entries)
}

fn why_unread(path: &Path) -> LeftOut {
    // Text may begin with the two letters that mark a bitmap.
    let is_image = |start: Vec<u8>| picture::is_image(&start) && (!start.starts_with(b"BM") || start.contains(&0));
    let is_other_image =
        |start: &[u8]| DocumentFormat::detect(start).is_some() || start.get(4..12) == Some(b"ftypavif");
    if !path.exists() {
        LeftOut::BrokenLink
    } else if is_unsupported_image(path) || read_file(path, 16).is_ok_and(|s| is_other_image(&s) || is_image(s)) {
        LeftOut::UnsupportedImage
    } else {
        LeftOut::Other
    }
}
