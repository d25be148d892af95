//! The bundled general questions about generated images, embedded in the executable and unpacked into the cache.

use crate::bundled::private_temp_dir;
use quorum_core::config::CacheSection;
use quorum_core::durable;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// A data set in Parquet.
pub struct Questions(&'static [u8]);

/// The questions with known answers that the check for forgetting asks.
pub const CHECK: Questions = Questions(include_bytes!("../../assets/general/check.parquet"));
/// The questions of the replay source `bundled`. Stored runs name its images by their hashes, so none may be changed
/// or removed.
pub const REPLAY: Questions = Questions(include_bytes!("../../assets/general/replay.parquet"));

impl Questions {
    /// The path of an intact copy: in the cache, or else among the temporary files.
    ///
    /// # Errors
    /// Neither can be written.
    pub fn unpack(&self, cache: &CacheSection) -> io::Result<PathBuf> {
        let cached = cache.root().and_then(|root| self.write_into(&root).ok());
        cached.map_or_else(|| self.write_into(&private_temp_dir()?), Ok)
    }

    fn write_into(&self, root: &Path) -> io::Result<PathBuf> {
        let dir = std::path::absolute(root)?.join("general");
        let path = dir.join(format!("{:.16}.parquet", blake3::hash(self.0).to_hex().as_str()));
        if !std::fs::read(&path).is_ok_and(|found| found == self.0) {
            std::fs::create_dir_all(&dir)?;
            durable::write_via(&durable::temporary_beside(&path)?, &path, |file| file.write_all(self.0))?;
        }
        Ok(path)
    }
}
