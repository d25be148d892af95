//! `MANIFEST.json`, which lists the size and digest of every file of a checkpoint.
//! The ledger holds the manifest's digest.

use super::{MANIFEST, damage_error, io_error};
use crate::error::CheckpointError;
use quorum_core::digest::{Sha256, sha256_hex};
use quorum_core::parallel::parallel;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::Path;

/// How many files are hashed at once.
const READERS: usize = 4;

/// Size and digest of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    sha256: String,
    pub bytes: u64,
}

/// Entries by file name.
pub(crate) type Files = BTreeMap<String, Entry>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub files: Files,
}

impl Manifest {
    /// Reads the manifest in `dir`, and checks that it has the SHA-256 that the ledger recorded.
    pub fn read(dir: &Path, expected_sha256: &str) -> Result<Self, CheckpointError> {
        let path = dir.join(MANIFEST);
        let text = fs::read(&path).map_err(io_error(&path, "read it"))?;
        let found = sha256_hex(&text);
        if found != expected_sha256 {
            return Err(damage_error(
                dir,
                format!("{MANIFEST} has SHA-256 {found}, the ledger says {expected_sha256}"),
            ));
        }
        serde_json::from_slice(&text).map_err(|e| damage_error(dir, format!("{MANIFEST}: {e}")))
    }

    /// Checks that each of `files` in `dir` is listed, with its actual size and digest.
    pub fn verify(&self, dir: &Path, files: &[&str]) -> Result<(), CheckpointError> {
        if let Some(file) = files.iter().find(|file| !self.files.contains_key(**file)) {
            return Err(damage_error(dir, format!("{MANIFEST} lacks {file}")));
        }
        for (&file, found) in files.iter().zip(measure_files(dir, files)?) {
            let expected = &self.files[file];
            if found.bytes != expected.bytes {
                let reason = format!("{file} has {} bytes, {MANIFEST} says {}", found.bytes, expected.bytes);
                return Err(damage_error(dir, reason));
            }
            if found.sha256 != expected.sha256 {
                let reason = format!("{file} has SHA-256 {}, {MANIFEST} says {}", found.sha256, expected.sha256);
                return Err(damage_error(dir, reason));
            }
        }
        Ok(())
    }
}

/// Measures `files` of `dir` in parallel, and returns their entries in the same order.
pub(super) fn measure_files(dir: &Path, files: &[&str]) -> Result<Vec<Entry>, CheckpointError> {
    let on_panic = |message: String| damage_error(dir, format!("reading it ended abnormally: {message}"));
    parallel(READERS, files.len(), on_panic, |index| measure(&dir.join(files[index])))
}

/// Reads a file to find its size and digest.
pub(super) fn measure(path: &Path) -> Result<Entry, CheckpointError> {
    let mut file = File::open(path).map_err(io_error(path, "open it"))?;
    let mut hash = Sha256::new();
    let mut buffer = vec![0u8; 1 << 20];
    let mut bytes = 0u64;
    loop {
        let count = file.read(&mut buffer).map_err(io_error(path, "read it"))?;
        if count == 0 {
            return Ok(Entry { sha256: hash.finish_hex(), bytes });
        }
        hash.update(&buffer[..count]);
        bytes += count as u64;
    }
}
