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

    /// Does nothing if it holds these bytes already.
    pub fn replace_keeping_copy(&self, bytes: &[u8], copies: &Path) -> io::Result<()> {
        if blake3::hash(bytes) == self.digest {
            return Ok(());
        }
        let name = self.path.file_name().unwrap_or_default().display();
        fs::create_dir_all(copies)?;
        let copy = copies.join(format!("{:.8}-{name}", self.digest.to_hex().as_str()));
        quorum_core::durable::write_with(&copy, |draft| io::copy(&mut fs::File::open(&self.path)?, draft).map(drop))?;
        self.replace(bytes)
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
