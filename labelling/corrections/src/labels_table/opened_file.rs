//! A file that was read, and is replaced only if nobody has saved it since.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub(super) struct OpenedFile {
    path: PathBuf,
    digest: blake3::Hash,
    /// Whether its bytes show an encoding that has all letters. Plain ASCII does not.
    pub is_unicode: bool,
    is_ascii: bool,
}

impl OpenedFile {
    pub fn read(path: &Path) -> io::Result<(Self, Vec<u8>)> {
        let bytes = fs::read(path)?;
        let is_marked = encoding_rs::Encoding::for_bom(&bytes).is_some();
        let is_unicode = is_marked || !bytes.is_ascii() && str::from_utf8(&bytes).is_ok();
        Ok((Self { path: path.into(), is_unicode, is_ascii: bytes.is_ascii(), digest: blake3::hash(&bytes) }, bytes))
    }

    pub fn warn_of_encoding(&self) -> Option<String> {
        (!self.is_unicode && !self.is_ascii).then(|| {
            format!(
                "warning: {} is not UTF-8, so its encoding is guessed; if letters look wrong, correct them and save it \
                 as UTF-8",
                quorum_core::shell::path(&self.path)
            )
        })
    }

    /// Replaces it atomically and durably.
    pub fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let target = self.path.canonicalize()?;
        quorum_core::durable::write_with(&target, |draft| {
            draft.set_permissions(target.metadata()?.permissions())?;
            draft.write_all(bytes)?;
            // The slow part comes first, so that the check is as late as it can be.
            draft.sync_all()?;
            if blake3::hash(&fs::read(&target)?) != self.digest {
                return Err(io::Error::other("another program has just saved it; try again"));
            }
            Ok(())
        })
    }
}
