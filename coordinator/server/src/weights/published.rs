//! A policy version as it is served.

use bytes::Bytes;
use quorum_cluster::weights::Shards;
use quorum_proto::v1::WeightChunk;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

/// Bytes of a chunk that is sent.
pub(super) const CHUNK: usize = 1 << 20;

/// Where the bytes of a version are.
#[derive(Debug, Clone)]
pub enum Body {
    Memory(Bytes),
    /// A file that no directory names any more, and its length: the disk space goes with the last handle, whatever ends the process.
    File(Arc<File>, usize),
    /// Files that the learner wrote into the run directory.
    Shards(Arc<Shards>),
}

impl Body {
    /// Bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::File(_, len) => *len,
            Self::Shards(shards) => shards.total() as usize,
        }
    }

    /// A part of the bytes; none if the file cannot be read.
    pub fn part(&self, from: usize, until: usize) -> Option<Bytes> {
        let read = match self {
            Self::Memory(bytes) => Ok(bytes.slice(from..until)),
            Self::File(file, _) => {
                let mut part = vec![0; until - from];
                file.read_exact_at(&mut part, from as u64).map(|()| part.into())
            }
            Self::Shards(shards) => shards.read(from as u64, until as u64),
        };
        read.map_err(|error| tracing::error!(%error, "a published version cannot be read again")).ok()
    }

    /// Its files, if it was published as such.
    pub fn shards(&self) -> Option<&Shards> {
        if let Self::Shards(shards) = self { Some(shards) } else { None }
    }
}

/// A verified version.
#[derive(Debug, Clone)]
pub struct Published {
    pub version: u64,
    /// SHA-256 of `body`.
    pub digest: String,
    /// The trainable slab, little-endian.
    pub body: Body,
}

impl Published {
    /// The version that a learner wrote as files. It hashed them as it wrote, so they are not read here.
    ///
    /// # Errors
    /// They are not there, or do not hold `bytes`.
    pub fn in_files(run_dir: &Path, version: u64, digest: &str, bytes: u64) -> Result<Self, String> {
        if !quorum_core::digest::is_sha256(digest) {
            return Err(format!("version {version} was announced with a digest that is no SHA-256 in hex"));
        }
        let dir = Shards::place(run_dir, version, digest);
        let shards = Shards::open(&dir, bytes).map_err(|e| {
            format!("{}: {e}; the coordinator and all learner ranks must share the run directory", dir.display())
        })?;
        Ok(Self { version, digest: digest.to_owned(), body: Body::Shards(shards.into()) })
    }

    /// The chunk that begins at `offset`; `None` at the end.
    pub fn chunk(&self, offset: usize) -> Option<WeightChunk> {
        let end = self.body.size().min(offset.checked_add(CHUNK)?);
        if offset >= end {
            return None;
        }
        let data = self.body.part(offset, end)?;
        Some(WeightChunk {
            version: self.version,
            offset: offset as u64,
            total: self.body.size() as u64,
            chunk_digest: Bytes::copy_from_slice(blake3::hash(&data).as_bytes()),
            data,
            weights_digest: self.digest.clone(),
        })
    }
}
