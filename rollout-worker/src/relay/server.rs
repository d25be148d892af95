//! The Relay service: serves cached streams, even while they are still arriving.
//! Clients trust only the coordinator's digest, not the relay's.

use super::cache::RelayCache;
use super::stream::{CachedStream, Read};
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, try_unfold};
use quorum_cluster::weights::Stream;
use quorum_core::metric;
use quorum_proto::v1;
use quorum_proto::v1::relay_server::Relay;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

type Chunks = BoxStream<'static, Result<v1::WeightChunk, Status>>;

/// Interval of the HTTP/2 pings that detect dead downstream workers.
pub(super) const KEEPALIVE: Duration = Duration::from_secs(10);
/// Keepalives sent to a downstream worker per relay timeout.
const KEEPALIVES_PER_TIMEOUT: u32 = 5;

#[derive(Clone)]
pub(super) struct RelayService {
    pub(super) cache: RelayCache,
    pub(super) readers: Arc<AtomicUsize>,
}

/// A downstream worker's position in a stream.
struct Reader {
    cache: RelayCache,
    stream: Stream,
    cached: Option<Arc<CachedStream>>,
    offset: u64,
    began: Instant,
    _slot: ReaderSlot,
}

/// Decrements the number of readers on drop.
struct ReaderSlot(Arc<AtomicUsize>);

impl Drop for ReaderSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl RelayService {
    fn open(&self, caller: Option<&v1::Caller>, stream: Stream, offset: u64) -> Result<Response<Chunks>, Status> {
        let run = self.cache.run_id();
        if caller.is_none_or(|c| c.run_id != run) {
            return Err(Status::permission_denied(format!("this relay serves run {run}")));
        }

        let slot = ReaderSlot(self.readers.clone());
        // A downstream worker that has switched sources may not have disconnected yet.
        let max_readers = 2 * self.cache.fanout();
        if self.readers.fetch_add(1, Ordering::Relaxed) >= max_readers {
            return Err(Status::resource_exhausted(format!("this relay serves {max_readers} others already")));
        }

        let began = Instant::now();
        let reader = Reader { cache: self.cache.clone(), stream, cached: None, offset, began, _slot: slot };
        let chunks = try_unfold(reader, |mut reader| async move {
            let next = reader.next_chunk().await?;
            Ok(next.map(|chunk| (chunk, reader)))
        });
        Ok(Response::new(chunks.boxed()))
    }
}

impl Reader {
    /// Returns the next chunk or keepalive, or `None` at the end of the stream.
    async fn next_chunk(&mut self) -> Result<Option<v1::WeightChunk>, Status> {
        let timeout = self.cache.timeout();
        let keepalive_at = Instant::now() + timeout / KEEPALIVES_PER_TIMEOUT;
        let Some(cached) = self.wait_for_stream(timeout, keepalive_at).await? else {
            let keepalive = build_chunk(self.stream, "", 0, 0, Bytes::new());
            return Ok(Some(keepalive));
        };
        if self.offset >= cached.total {
            return Ok(None);
        }

        loop {
            let mut changes = cached.changes();
            match cached.read(self.offset) {
                Read::Data(data) => {
                    let sent = build_chunk(self.stream, &cached.digest, self.offset, cached.total, data);
                    self.offset += sent.data.len() as u64;
                    metric::WEIGHT_SYNC_BYTES.with(["relay"]).increment(sent.data.len() as u64);
                    return Ok(Some(sent));
                }
                Read::Gone => return Err(Status::aborted("this relay's own source failed")),
                Read::Wait(received) => {
                    if tokio::time::timeout_at(keepalive_at, changes.changed()).await.is_err() {
                        let keepalive = build_chunk(self.stream, &cached.digest, received, cached.total, Bytes::new());
                        return Ok(Some(keepalive));
                    }
                }
            }
        }
    }

    /// Waits until this worker has begun to fetch the stream. Returns `None` if a keepalive is due first.
    async fn wait_for_stream(
        &mut self,
        timeout: Duration,
        keepalive_at: Instant,
    ) -> Result<Option<Arc<CachedStream>>, Status> {
        loop {
            let mut changes = self.cache.changes();
            if self.cached.is_none() {
                self.cached = self.cache.get(self.stream);
            }
            if let Some(cached) = &self.cached {
                return Ok(Some(cached.clone()));
            }
            if self.began.elapsed() > timeout {
                return Err(Status::not_found("this relay was never asked to fetch that"));
            }
            if tokio::time::timeout_at(keepalive_at, changes.changed()).await.is_err() {
                return Ok(None);
            }
        }
    }
}

fn build_chunk(stream: Stream, digest: &str, offset: u64, total: u64, data: Bytes) -> v1::WeightChunk {
    let version = stream.version().unwrap_or(0);
    let chunk_digest = Bytes::copy_from_slice(blake3::hash(&data).as_bytes());
    v1::WeightChunk { version, offset, total, data, chunk_digest, weights_digest: digest.to_owned() }
}

#[tonic::async_trait]
impl Relay for RelayService {
    type FetchWeightsStream = Chunks;

    async fn fetch_weights(&self, request: Request<v1::FetchWeightsRequest>) -> Result<Response<Chunks>, Status> {
        let request = request.into_inner();
        let stream = match request.base_version {
            _ if request.teacher => Stream::Teacher(request.version),
            None => Stream::Whole(request.version),
            Some(base) => Stream::Delta(base, request.version),
        };
        self.open(request.caller.as_ref(), stream, request.offset)
    }

    type FetchFrozenStream = Chunks;

    async fn fetch_frozen(&self, request: Request<v1::FetchFrozenRequest>) -> Result<Response<Chunks>, Status> {
        let request = request.into_inner();
        self.open(request.caller.as_ref(), Stream::Frozen, request.offset)
    }
}
