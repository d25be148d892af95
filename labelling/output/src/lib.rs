//! Output files of commands. They are validated before any work starts, replace only an earlier output of the
//! same kind, and are written atomically.
//!
//! In CSV, text that a spreadsheet would compute, such as `=1+1`, gets a leading apostrophe. In a workbook, each image
//! is a link unless its path has `#` or `%`. The answers are a drop-down menu if they have no commas and at most 255
//! characters in all. Label Studio cannot show lists, and takes `$` in a listed answer for a variable.

pub mod class_folders;
mod column;
pub mod documents;
mod inputs;
mod kind;
pub mod label_studio;
pub mod print;
pub mod sheet_aids;
pub mod table;
#[cfg(test)]
mod tests;
mod workbook;

pub use inputs::Inputs;
pub use kind::OutputKind;

use anyhow::{Context, bail, ensure};
use quorum_data::Dataset;
use quorum_store::rundir::reviewed::REVIEW;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};
use tempfile::NamedTempFile;

/// Linux's limit on consecutive symbolic links.
const MAX_LINKS: usize = 40;

pub struct Output {
    /// The path as the user gave it.
    path: PathBuf,
    target: Target,
    /// What it may replace, beside an empty file.
    replaces: Option<OutputKind>,
    mode: u32,
}

enum Target {
    /// The path with symbolic links resolved, so that writing does not replace a link.
    File(PathBuf),
    Stdout,
    /// A pipe, a device or an open descriptor.
    Stream,
}

impl Output {
    /// A file that may replace an earlier output of its `kind`.
    pub fn new(path: &Path, inputs: &Inputs, kind: OutputKind) -> anyhow::Result<Self> {
        inputs.protect(path)?;
        Self::open(path, Some(kind))
    }

    /// A file that must not overwrite existing content. Creates its parent directory.
    pub fn fresh(path: &Path, inputs: &Inputs) -> anyhow::Result<Self> {
        inputs.protect(path)?;
        path.parent().map_or(Ok(()), fs::create_dir_all).with_context(|| unwritable(path))?;
        Self::open(path, None)
    }

    fn open(path: &Path, replaces: Option<OutputKind>) -> anyhow::Result<Self> {
        let is_dir = path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/");
        ensure!(!is_dir, "cannot write {}: it is a directory; give a file name", path.display());
        let descriptor = ["/dev/stderr", "/dev/fd", "/proc/self/fd"].iter().any(|prefix| path.starts_with(prefix));
        let target = match fs::metadata(path) {
            Ok(_) if identity(path) == identity("/dev/stdout".as_ref()) => Target::Stdout,
            Ok(found) if descriptor || !found.is_file() => Target::Stream,
            _ => Target::File(resolved(path)),
        };
        let mode = fs::metadata(path).map_or(0o666, |old| old.mode() | 0o600);
        let output = Self { path: path.to_owned(), target, replaces, mode };
        output.check_free()?;
        output.draft().with_context(|| unwritable(path))?;
        Ok(output)
    }

    /// Limits the file's permissions to `mode` from the moment it is created.
    pub fn with_mode(self, mode: u32) -> Self {
        Self { mode, ..self }
    }

    /// Whether a second write would append to the first instead of replacing it.
    pub fn is_stream(&self) -> bool {
        !matches!(self.target, Target::File(_))
    }

    pub fn write(&self, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
        self.write_with(|draft| Ok(fs::write(draft, content)?))
    }

    /// Calls `fill` to write a temporary file, which becomes the output on success.
    pub fn write_with<T>(&self, fill: impl FnOnce(&Path) -> anyhow::Result<T>) -> anyhow::Result<T> {
        let failed = || unwritable(&self.path);
        let draft = self.draft().with_context(failed)?;
        let result = fill(draft.path()).with_context(failed)?;
        self.check_free()?;
        match self.publish(draft) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error).with_context(failed),
            _ => Ok(result),
        }
    }

    /// Prints a message about the output, on stderr if the output itself is stdout.
    pub fn announce(&self, text: &str) -> anyhow::Result<()> {
        match self.target {
            Target::Stdout => quorum_cluster::logging::notify(text),
            _ => print::show(&format!("{text}\n"))?,
        }
        Ok(())
    }

    fn check_free(&self) -> anyhow::Result<()> {
        let shown = self.path.display();
        let has_content = fs::metadata(&self.path).is_ok_and(|found| found.len() > 0);
        match (&self.target, self.replaces) {
            (_, None) if has_content => bail!("{shown} exists; move it aside, or choose another file"),
            (Target::File(file), Some(kind)) if has_content && !kind.matches(file) => {
                bail!("{shown} exists, and is not {}; move it aside, or choose another file", kind.describe())
            }
            _ => Ok(()),
        }
    }

    fn draft(&self) -> io::Result<NamedTempFile> {
        let Target::File(file) = &self.target else { return NamedTempFile::new() };
        let draft = tempfile::Builder::new()
            .permissions(Permissions::from_mode(self.mode))
            .tempfile_in(file.parent().unwrap_or(file));
        // The error would name the temporary file.
        draft.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("its directory does not exist"),
            kind => kind.into(),
        })
    }

    fn publish(&self, mut draft: NamedTempFile) -> io::Result<()> {
        match &self.target {
            Target::File(file) => {
                quorum_core::durable::commit(draft.path(), file).map(|()| draft.disable_cleanup(true))
            }
            Target::Stdout => io::copy(&mut draft, &mut io::stdout()).and_then(|_| io::stdout().flush()),
            Target::Stream => io::copy(&mut draft, &mut File::options().append(true).open(&self.path)?).map(drop),
        }
    }
}

/// Validates the path of a new directory, which the caller then writes atomically. Returns it with links resolved.
pub fn directory(path: &Path) -> anyhow::Result<PathBuf> {
    Inputs::default().protect(path)?;
    let target = resolved(path);
    let shown = path.display();
    if target.exists() {
        ensure!(!target.join(REVIEW).is_dir(), "{shown} is not empty and holds a review; choose another directory");
        let mut entries = fs::read_dir(&target).with_context(|| format!("{shown} exists; choose a new directory"))?;
        ensure!(entries.next().is_none(), "{shown} is not empty; choose another directory, or remove it");
    }
    let above = target.ancestors().skip(1).find(|dir| dir.exists()).unwrap_or(&target);
    tempfile::tempfile_in(above).with_context(|| unwritable(path))?;
    Ok(target)
}

/// Refuses data that cannot be written as `what`, which has exactly one image in each entry.
fn require_one_image(data: &Dataset, what: &str, count: fn(&[quorum_data::ImageBytes]) -> usize) -> anyhow::Result<()> {
    for record in data.input_rows().records() {
        let images = count(&record.images);
        ensure!(images == 1, "{what} need one image in each row, but row {} has {images}; write a table", record.row);
    }
    Ok(())
}

fn unwritable(path: &Path) -> String {
    format!("cannot write {}", path.display())
}

/// A file's device and inode. The file is not opened, because that would block on a pipe.
fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

/// The absolute path with links and `..` resolved, even if its last components do not exist yet.
fn resolved(path: &Path) -> PathBuf {
    let start = std::path::absolute(path).ok();
    let links = std::iter::successors(start, |link| Some(link.parent()?.join(fs::read_link(link).ok()?)));
    let mut real = PathBuf::new();
    for part in links.take(MAX_LINKS).last().unwrap_or_default().components() {
        match part {
            Component::ParentDir => _ = real.pop(),
            _ => real.push(part),
        }
        real = real.canonicalize().unwrap_or(real);
    }
    real
}
