//! One cached stream, readable while it arrives. The last chunk is withheld until the digest is verified, so an honest
//! relay never serves a complete stream of wrong bytes.

use bytes::Bytes;
use quorum_cluster::weights::{PolicyVersion, Shards, Stream};
use quorum_core::config::Precision;
use quorum_core::digest::{policy_to_le, weight_size};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Maximum bytes per outgoing chunk.
pub const CHUNK: u64 = 1 << 20;
/// Streams up to this many bytes are buffered in memory while they arrive.
/// Larger ones go to a file, if a directory is configured.
pub const IN_MEMORY: u64 = 64 << 20;

enum Store {
    /// (offset, bytes), in arrival order.
    Chunks(Vec<(u64, Bytes)>),
    /// An unlinked file.
    File(File),
    /// Not buffered: readers wait for the finished weights.
    Unbuffered,
    Weights(Arc<PolicyVersion>, Precision),
    Shards(Shards),
}

impl Store {
    /// Returns the bytes from `from` to at most `until`; `None` if they cannot be read.
    fn read(&self, from: u64, until: u64) -> Option<Bytes> {
        match self {
            Self::Chunks(chunks) => {
                let i = chunks.partition_point(|(chunk_offset, _)| *chunk_offset <= from).checked_sub(1)?;
                let (chunk_offset, chunk) = chunks.get(i)?;
                let start = usize::try_from(from - chunk_offset).ok()?;
                let end = usize::try_from(until - chunk_offset).ok()?;
                (start < chunk.len()).then(|| chunk.slice(start..end.min(chunk.len())))
            }
            Self::File(file) => {
                let mut part = vec![0; usize::try_from(until - from).ok()?];
                file.read_exact_at(&mut part, from).ok()?;
                Some(part.into())
            }
            Self::Unbuffered => None,
            Self::Shards(shards) => shards.read(from, until).ok(),
            Self::Weights(weights, precision) => {
                // The range may begin or end inside a weight, so whole weights are encoded and then trimmed.
                let size = weight_size(*precision) as u64;
                let first = usize::try_from(from / size).ok()?;
                let end = usize::try_from(until.div_ceil(size)).ok()?;
                let bytes = Bytes::from(policy_to_le(weights.params.get(first..end)?, *precision));
                let skip = usize::try_from(from % size).ok()?;
                let length = usize::try_from(until - from).ok()?;
                Some(bytes.slice(skip..skip + length))
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Arriving,
    Complete,
    Failed,
}

struct Buffer {
    store: Store,
    received: u64,
    state: State,
}

/// The result of a read.
#[derive(Debug, PartialEq)]
pub enum Read {
    Data(Bytes),
    /// Nothing yet; this many bytes have arrived.
    Wait(u64),
    /// The stream will never complete.
    Gone,
}

/// One stream, shared between the transfer that fills it and its readers.
pub struct CachedStream {
    pub stream: Stream,
    pub total: u64,
    /// SHA-256 as the coordinator states it.
    pub digest: String,
    buffer: Mutex<Buffer>,
    changed: watch::Sender<()>,
}

impl CachedStream {
    /// Creates an empty entry for an incoming stream.
    ///
    /// # Errors
    /// The buffer file cannot be created.
    pub fn begin(stream: Stream, total: u64, digest: &str, dir: Option<&Path>) -> std::io::Result<Self> {
        let store = match dir {
            _ if total <= IN_MEMORY => Store::Chunks(Vec::new()),
            Some(dir) => Store::File(create_unlinked_file(dir)?),
            None => Store::Unbuffered,
        };
        Ok(Self::new(stream, total, digest, Buffer { store, received: 0, state: State::Arriving }))
    }

    /// Creates a complete entry from weights already in memory.
    pub fn from_weights(weights: Arc<PolicyVersion>, precision: Precision) -> Self {
        let total = (weights.params.len() * weight_size(precision)) as u64;
        let stream = Stream::Whole(weights.version);
        let digest = weights.digest.clone();
        let buffer = Buffer { store: Store::Weights(weights, precision), received: total, state: State::Complete };
        Self::new(stream, total, &digest, buffer)
    }

    fn new(stream: Stream, total: u64, digest: &str, buffer: Buffer) -> Self {
        let buffer = Mutex::new(buffer);
        let changed = watch::Sender::new(());
        Self { stream, total, digest: digest.to_owned(), buffer, changed }
    }

    fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a receiver that is notified of every later change.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Appends received bytes. A full disk fails the cached stream, but not the transfer.
    pub fn add(&self, part: &Bytes) {
        let mut buffer = self.buffer();
        let chunk_offset = buffer.received;
        let written = match &mut buffer.store {
            Store::Chunks(chunks) => {
                chunks.push((chunk_offset, part.clone()));
                Ok(())
            }
            Store::File(file) => file.write_all_at(part, chunk_offset),
            Store::Unbuffered | Store::Weights(..) | Store::Shards(_) => Ok(()),
        };
        buffer.received += part.len() as u64;
        if let Err(error) = written {
            tracing::warn!(%error, "what arrives cannot be kept for others");
            buffer.state = State::Failed;
        }
        drop(buffer);
        self.changed.send_replace(());
    }

    /// Marks the stream as verified, so all of it can be read. If `weights` is given, reads are served from it.
    pub fn complete(&self, weights: Option<(Arc<PolicyVersion>, Precision)>) {
        let mut buffer = self.buffer();
        if let Some((weights, precision)) = weights {
            buffer.store = Store::Weights(weights, precision);
            buffer.received = self.total;
            buffer.state = State::Complete;
        } else if buffer.state == State::Arriving {
            let buffered = !matches!(buffer.store, Store::Unbuffered);
            buffer.state = if buffered { State::Complete } else { State::Failed };
        }
        drop(buffer);
        self.changed.send_replace(());
    }

    /// Like `complete`, for a version stored in files.
    pub(super) fn complete_in_files(&self, shards: Shards) {
        *self.buffer() = Buffer { store: Store::Shards(shards), received: self.total, state: State::Complete };
        self.changed.send_replace(());
    }

    /// Marks an incomplete stream as failed, so that readers switch to another source.
    pub fn fail(&self) {
        let mut buffer = self.buffer();
        if buffer.state == State::Arriving {
            buffer.state = State::Failed;
        }
        drop(buffer);
        self.changed.send_replace(());
    }

    /// Reads at most one chunk at `offset`.
    pub fn read(&self, offset: u64) -> Read {
        let buffer = self.buffer();
        let readable = match (buffer.state, &buffer.store) {
            (State::Failed, _) => return Read::Gone,
            (State::Arriving, Store::Unbuffered) => 0,
            (State::Arriving, _) => buffer.received.min(self.total.saturating_sub(CHUNK)),
            (State::Complete, _) => self.total,
        };
        if offset >= readable {
            return Read::Wait(buffer.received);
        }
        let until = readable.min(offset + CHUNK);
        buffer.store.read(offset, until).map_or(Read::Gone, Read::Data)
    }
}

/// Creates an unlinked file, which is freed when its last handle closes.
fn create_unlinked_file(dir: &Path) -> std::io::Result<File> {
    let path = dir.join(format!(".quorum-relay-{}", std::process::id()));
    let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
    std::fs::remove_file(&path)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_core::digest::{f32_to_le, params_digest};

    fn read_all(cached: &CachedStream) -> Vec<u8> {
        let mut out = Vec::new();
        while let Read::Data(part) = cached.read(out.len() as u64) {
            out.extend_from_slice(&part);
        }
        out
    }

    #[test]
    fn the_end_is_held_back_until_the_whole_is_right() {
        let dir = tempfile::tempdir().unwrap();
        let bytes: Vec<u8> = (0..3 * CHUNK + 5).map(|i| (i % 251) as u8).collect();
        let chunks = |n: usize| bytes.chunks(n).map(Bytes::copy_from_slice).collect::<Vec<_>>();
        let file = |total| {
            let buffer = Buffer {
                store: Store::File(create_unlinked_file(dir.path()).unwrap()),
                received: 0,
                state: State::Arriving,
            };
            CachedStream::new(Stream::Frozen, total, "", buffer)
        };
        for n in [1000, 1 << 20, 5 << 20] {
            let total = bytes.len() as u64;
            for cached in [CachedStream::begin(Stream::Frozen, total, "", None).unwrap(), file(total)] {
                assert_eq!(cached.read(0), Read::Wait(0));
                chunks(n).iter().for_each(|part| cached.add(part));
                assert!(read_all(&cached) == bytes[..bytes.len() - CHUNK as usize], "chunks of {n}");
                cached.complete(None);
                assert!(read_all(&cached) == bytes);
                cached.fail();
                assert!(read_all(&cached) == bytes, "what is whole stays so");
            }
            let failed = CachedStream::begin(Stream::Frozen, total, "", None).unwrap();
            failed.fail();
            assert_eq!(failed.read(0), Read::Gone);
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "no file has a name");
    }

    #[test]
    fn large_versions_without_a_directory_wait_for_their_weights() {
        let params: Vec<f32> = (0..700_001).map(|i| i as f32).collect();
        let weights = Arc::new(PolicyVersion { version: 2, digest: params_digest(&params), params: params.into() });
        let total = weights.params.len() as u64 * 4;
        let buffer = Buffer { store: Store::Unbuffered, received: 0, state: State::Arriving };
        let cached = CachedStream::new(Stream::Whole(2), total, "", buffer);
        cached.add(&Bytes::from(vec![0; 2 << 20]));
        assert_eq!(cached.read(0), Read::Wait(2 << 20));
        cached.complete(Some((weights.clone(), Precision::F32)));
        assert!(read_all(&cached) == f32_to_le(&weights.params));
        let Read::Data(odd) = CachedStream::from_weights(weights.clone(), Precision::F32).read(3) else {
            panic!("it is whole")
        };
        assert!(odd == f32_to_le(&weights.params)[3..3 + CHUNK as usize]);
    }
}
